//! Helpers for the type `ConformanceTyped`, and scenarios for initial state, unchanged state and unknown fields.

use callboard_proto::{
    host::v1::{Turn, TurnResult, TurnRun, turn_run},
    types::v1::{ActorId, Payload},
};
use serde_json::{Value, json};

use super::{
    Scenario,
    check::{Check, Failure, same},
    fixture::Fixture,
    session::{Session, actor, reply, run, state, turn},
};

/// The type's name.
pub(super) const TYPED: &str = "ConformanceTyped";
/// The content type of the state that this type writes.
const CONTENT_TYPE: &str = "application/json; version=2";

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["state", Host, TypedState:
    "the first writable turn stores the initial state, even if it changes nothing" => initial,
    "an unchanged state is not written, regardless of how it was encoded" => unchanged,
    "unknown fields are preserved at any depth" => unknown_fields,
    "unknown fields stay with their element when a list shrinks" => shorter_list,
];

/// Builds a JSON state payload with the given version. Version 0 omits the version parameter.
pub(super) fn stored(version: u32, text: &str) -> Payload {
    let parameter = if version == 0 { String::new() } else { format!("; version={version}") };
    Payload {
        content_type: format!("application/json{parameter}"),
        type_url: String::new(),
        data: text.to_owned().into(),
    }
}

/// Builds a run for the typed actor with this key.
pub(super) fn typed(
    key: &str,
    state: Option<Payload>,
    turns: impl IntoIterator<Item = Turn>,
) -> TurnRun {
    TurnRun {
        actor: Some(ActorId { r#type: TYPED.to_owned(), ..actor(key) }),
        state: state.map(turn_run::State::StateFull),
        ..run(key, None, turns)
    }
}

/// Runs one turn of a typed actor and returns its result.
///
/// # Errors
/// Fails on timeout.
pub(super) async fn run_typed_turn(
    session: &mut Session,
    state: Option<Payload>,
    turn: Turn,
) -> Result<TurnResult, Failure> {
    let turn_id = turn.turn_id;
    session.run(typed(&format!("typed-{turn_id}"), state, [turn])).await;
    session.result(turn_id).await
}

/// Returns the state that a typed actor's turn wrote, without null fields.
///
/// # Errors
/// Fails if the state is not JSON of version 2.
pub(super) fn typed_state(result: &TurnResult) -> Result<Option<Value>, Failure> {
    let Some(payload) = &result.state else { return Ok(None) };
    let what = format!("the state of turn {}", result.turn_id);
    same(&format!("{what}: content type"), payload.content_type.as_str(), CONTENT_TYPE)?;
    let value = serde_json::from_slice(&payload.data)
        .map_err(|error| Failure::of(&format!("{what}: not JSON ({:?})", payload.data), error))?;
    Ok(Some(without_nulls(value)))
}

/// Removes null fields recursively, because an SDK may either write or omit them.
pub(super) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (name, without_nulls(value)))
            .collect(),
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

async fn initial(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let read = session.run_turn("a", None, turn(1, "read", &json!({}))).await?;
    same("the state of a read-only turn", state(&read)?, None)?;
    let turns = [turn(2, "none", &json!({})), turn(3, "none", &json!({}))];
    session.run(run("b", None, turns)).await;
    let first = session.result(2).await?;
    same("the state of the first turn", state(&first)?, Some(json!({"total": 0})))?;
    same("the state of the second turn", state(&session.result(3).await?)?, None)?;
    let result = run_typed_turn(session, None, turn(4, "edit", &json!({}))).await?;
    let expected = json!({"count": 0, "home": {"city": ""}, "lines": []});
    same("the initial state of the typed actor", typed_state(&result)?, Some(expected))
}

async fn unchanged(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    // Whitespace, escapes, field order, set order and number formats differ from the SDK's own output, but the values
    // are equal.
    let usual = r#"{"whole": 9007199254740993, "real": 1.0e-1, "price": 12345678901234567890.125,
        "at": "2026-12-18T09:30:00.123Z", "day": "2026-12-18", "clock": "09:30:00", "span": "PT1H30M",
        "id": "0193a0c4-0000-7000-8000-000000000001", "bytes": "AP\/+Pg==", "colour": "RED",
        "marks": ["e", "b", "d", "a", "c"], "names": {"7": "seven"}, "days": {"2026-12-18": 3}, "some": 7}"#;
    let text = format!(
        r#" {{"usual": {usual}, "lines": [ ], "new": null, "home": {{"city": "K\u00f6ln"}}, "count": 1}}"#
    );
    for (id, state) in [(1, text.as_str()), (2, r#"{"count":1,"home":{"city":""},"lines":[]}"#)] {
        let result =
            run_typed_turn(session, Some(stored(2, state)), turn(id, "edit", &json!({}))).await?;
        same("the reply", without_nulls(reply(&result)?), json!({"count": 1}))?;
        let wrote = result.state.as_ref().map(|state| String::from_utf8_lossy(&state.data));
        same("the state of a turn that changed nothing", wrote, None)?;
    }
    Ok(())
}

async fn unknown_fields(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let mut expected = json!({
        "count": 1, "new": [{"deep": true}], "home": {"city": "a", "zip": {"code": "0"}},
        "lines": [{"name": "first", "price": 5}, {"name": "second", "price": 6}],
    });
    let turns = [
        turn(1, "edit", &json!({"add": 1})),
        turn(2, "edit", &json!({"city": "b"})),
        turn(3, "edit", &json!({"any": 1})),
    ];
    session.run(typed("k", Some(stored(2, &expected.to_string())), turns)).await;
    expected["count"] = json!(2);
    same(
        "after a change to a sibling field",
        typed_state(&session.result(1).await?)?,
        Some(&expected).cloned(),
    )?;
    expected["home"]["city"] = json!("b");
    same(
        "after a change in a nested object",
        typed_state(&session.result(2).await?)?,
        Some(&expected).cloned(),
    )?;
    expected["any"] = json!(1);
    same("after adding a field", typed_state(&session.result(3).await?)?, Some(expected))?;
    let total = json!({"total": 1, "new": {"a": 1}});
    let result = session.run_turn("k", Some(&total), turn(4, "add", &json!({"amount": 1}))).await?;
    same("in the small type", state(&result)?, Some(json!({"total": 2, "new": {"a": 1}})))
}

async fn shorter_list(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let lines =
        json!([{"name": "first", "price": 5}, {"name": "second", "price": 6}, {"name": "third"}]);
    let before = json!({"count": 1, "home": {"city": ""}, "lines": lines});
    let edit = turn(1, "edit", &json!({"drop_line": true}));
    let result =
        run_typed_turn(&mut host.session, Some(stored(2, &before.to_string())), edit).await?;
    let after = typed_state(&result)?.unwrap_or_default();
    same("the lines", &after["lines"], &json!([{"name": "second", "price": 6}, {"name": "third"}]))
}
