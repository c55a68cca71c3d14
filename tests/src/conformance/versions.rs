//! Scenarios for state versions: registering and writing them, migrating older states, and rejecting newer ones.

use callboard_proto::{
    host::v1::{TurnResult, TurnRun, turn_result},
    types::v1::{ActorId, Payload},
};
use prost::Message;
use serde_json::json;

use super::{
    Scenario,
    check::{Check, ensure, same},
    fixture::Fixture,
    session::{Session, actor, error, reply, run, state, turn},
    settings::definition,
    typed::{TYPED, run_typed_turn, stored, typed, typed_state, without_nulls},
};

/// The type whose state changed from JSON to protobuf.
pub(super) const MOVED: &str = "ConformanceMoved";

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["versions", Host, TypedState:
    "Register includes the state version, retries, timeouts and outcome retention" => registration,
    "a state of an older version is migrated before the action sees it" => migrated,
    "a migrated state is written only by a turn that changes something" => migrated_unchanged,
    "a state that was JSON becomes a protobuf message" grpc => moved,
    "an unreadable state is rejected, and the host logs the actor" => unreadable,
    "`$check` reads the state and does nothing else" => check,
    "parameters of a content type are ignored" [Core] => parameters,
];

async fn registration(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (_, register) = host.session.handshake().await?;
    let typed = definition(&register, TYPED)?;
    same("state_version", typed.state_version, 2)?;
    same("outcomes_ms", typed.outcomes_ms, 86_400_000)?;
    same("turn_timeout_ms of the type", typed.turn_timeout_ms, 0)?;
    let mut actions: Vec<&str> = typed.actions.iter().map(|a| a.name.as_str()).collect();
    actions.sort_unstable();
    let expected = ["again", "beat", "differ", "edit", "leave", "look", "meddle", "spoil", "usual"];
    same("actions", actions, expected)?;
    for action in &typed.actions {
        let name = &action.name;
        let limit = if name == "beat" { 300_000 } else { 0 };
        same(&format!("turn_timeout_ms of {name}"), action.turn_timeout_ms, limit)?;
        let policy = action.retry.as_ref().map(|retry| {
            (retry.attempts_max, retry.pause_ms, retry.pause_max_ms, retry.reasons.join(","))
        });
        let expected = (name == "again").then(|| (5, 2_000, 30_000, "BUSY".to_owned()));
        same(&format!("retry policy of {name}"), policy, expected)?;
    }
    let plain = definition(&register, "Conformance")?;
    same("a type without a version", (plain.state_version, plain.outcomes_ms), (0, 0))
}

async fn migrated(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for (version, member) in [(0, "total"), (1, "sum")] {
        let old = format!(r#"{{"{member}":41,"lines":[{{"name":"a","kept":1}}],"kept":2}}"#);
        let edit = turn(1 + u64::from(version), "edit", &json!({"add": 1}));
        let result = run_typed_turn(session, Some(stored(version, &old)), edit).await?;
        same("the reply", without_nulls(reply(&result)?), json!({"count": 42}))?;
        let lines = json!([{"name": "a", "kept": 1}]);
        let expected = json!({"count": 42, "home": {"city": ""}, "lines": lines, "kept": 2});
        same(&format!("the state from version {version}"), typed_state(&result)?, Some(expected))?;
    }
    Ok(())
}

async fn migrated_unchanged(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "look", &json!({})),
        turn(2, "edit", &json!({})),
        turn(3, "edit", &json!({"city": "a"})),
        turn(4, "look", &json!({})),
    ];
    session.run(typed("k", Some(stored(0, r#"{"total":3}"#)), turns)).await;
    for id in 1..=4 {
        let result = session.result(id).await?;
        same("the reply", without_nulls(reply(&result)?), json!({"count": 3}))?;
        let written = json!({"count": 3, "home": {"city": "a"}, "lines": []});
        let expected = (id == 3).then_some(written);
        same(&format!("the state of turn {id}"), typed_state(&result)?, expected)?;
    }
    Ok(())
}

async fn moved(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (_, register) = host.session.handshake().await?;
    let definition = definition(&register, MOVED)?;
    let registration = (definition.state_type.as_str(), definition.state_version);
    same("state_type and state_version", registration, ("google.protobuf.Int64Value", 1))?;
    let mut state = stored(0, r#"{"total":41}"#);
    for (id, total) in [(1, 42), (2, 43)] {
        let turns =
            [turn(id, "add", &json!({"amount": 0})), turn(id + 10, "add", &json!({"amount": 1}))];
        let key = format!("moved-{id}");
        let actor = ActorId { r#type: MOVED.to_owned(), ..actor(&key) };
        host.session.run(TurnRun { actor: Some(actor), ..typed(&key, Some(state), turns) }).await;
        same("a turn that changes nothing", host.session.result(id).await?.state, None)?;
        let result = host.session.result(id + 10).await?;
        same("the reply", reply(&result)?, json!({"total": total}))?;
        let written = result.state.unwrap_or_default();
        let form = (written.content_type.as_str(), written.type_url.as_str());
        same("the form", form, ("application/protobuf; version=1", "google.protobuf.Int64Value"))?;
        same("the message", i64::decode(written.data.as_ref()).ok(), Some(total))?;
        state = written;
    }
    Ok(())
}

/// Returns four states that the program must reject: a truncated state, a state with another content type, a state that
/// `migrate` rejects, and a state with a future version.
fn bad_states() -> [(&'static str, Payload); 4] {
    let protobuf = Payload { content_type: "application/protobuf".to_owned(), ..stored(0, "") };
    [
        ("truncated JSON", stored(2, r#"{"count": "#)),
        ("protobuf", protobuf),
        ("a state that migrate rejects", stored(1, r#"{"total": 1}"#)),
        ("a later version", stored(3, r#"{"count":1,"home":{"city":""},"lines":[]}"#)),
    ]
}

fn is_unreadable(what: &str, result: &TurnResult) -> Check {
    let failure = error(result)?;
    let facts = (failure.code, failure.reason.as_str(), failure.from_actor, failure.crashed);
    let expected = (13, "STATE_UNREADABLE", false, false);
    same(&format!("code, reason, from_actor and crashed with {what}"), facts, expected)
}

async fn unreadable(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for (id, (what, state)) in (1..).zip(bad_states()) {
        let key = format!("unreadable-{id}");
        let mut edit = turn(id, "edit", &json!({"add": 1}));
        edit.attempt = 4711;
        session.run(typed(&key, Some(state), [edit])).await;
        is_unreadable(what, &session.result(id).await?)?;
        fixture.log().wait_for_all(&[TYPED, &key, "edit", "4711"]).await?;
    }
    // A type without a state version must reject a versioned state.
    let mut later = run("k", None, [turn(9, "add", &json!({"amount": 1}))]);
    later.state = typed("k", Some(stored(1, r#"{"total":1}"#)), []).state;
    session.run(later).await;
    is_unreadable("a version where the type has none", &session.result(9).await?)
}

/// Runs a `$check` turn as a node would send it.
async fn run_check(
    session: &mut Session,
    id: u64,
    state: Payload,
) -> Result<TurnResult, super::check::Failure> {
    let mut check = turn(id, "$check", &json!({}));
    check.payload = None;
    run_typed_turn(session, Some(state), check).await
}

async fn check(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let good =
        [stored(2, r#"{"count":1,"home":{"city":""},"lines":[]}"#), stored(0, r#"{"total":1}"#)];
    for (id, state) in (1..).zip(good) {
        let result = run_check(session, id, state).await?;
        let nothing = matches!(&result.outcome, Some(turn_result::Outcome::Reply(r)) if r.content_type.is_empty());
        ensure(nothing, format!("a valid state should return no value: {:?}", result.outcome))?;
        same("the written state", result.state, None)?;
    }
    for (id, (what, state)) in (10..).zip(bad_states()) {
        is_unreadable(what, &run_check(session, id, state).await?)?;
    }
    Ok(())
}

async fn parameters(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let with = |text: &str| Payload {
        content_type: "application/json; charset=utf-8".to_owned(),
        ..stored(0, text)
    };
    let mut add = turn(1, "add", &json!({}));
    add.payload = Some(with(r#"{"amount":1}"#));
    let mut turns = run("k", None, [add]);
    turns.state = typed("k", Some(with(r#"{"total":1}"#)), []).state;
    host.session.run(turns).await;
    let result = host.session.result(1).await?;
    same("the reply", reply(&result)?, json!({"total": 2}))?;
    same("the state", state(&result)?, Some(json!({"total": 2})))
}
