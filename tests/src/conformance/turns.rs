//! Scenarios for a single turn: replies, state, errors, tags and context.

use callboard_proto::{
    host::v1::turn_result,
    types::v1::{ActorId, Payload},
};
use serde_json::json;

use super::{
    Scenario,
    check::{Check, ensure, same},
    fixture::Fixture,
    session::{EPOCH, actor, error, reply, run, state, turn},
    typed::{TYPED, stored, typed},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["turns", Host, Core:
    "the first turn of an actor starts from the initial state" => initial,
    "turns of a run execute in order, each on the previous turn's state" => order,
    "an unchanged state is left out of the result" => unchanged,
    "an actor error is returned unmodified and does not change the state" => actor_error,
    "an unexpected exception is INTERNAL, omits its stack and does not change the state" => crash,
    "each turn with an unknown action or type is rejected" => unknown,
    "an undecodable argument is refused and the action does not run" => bad_argument,
    "a read-only turn never changes the state" => read_only,
    "a state change in a read-only action is discarded and logged" [TypedState] => dropped,
    "an absent value is a payload without a content type" => no_value,
    "a missing argument is treated as an absent value" => missing_argument,
    "tags are sent only when they change" => tags,
    "an error does not change the tags" => tags_after_error,
    "the context exposes the fields of the call" => context,
    "a key can contain any text" => keys,
];

async fn initial(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let result = session.run_turn("k", None, turn(1, "add", &json!({"amount": 5}))).await?;
    same("the reply", reply(&result)?, json!({"total": 5}))?;
    same("the state", state(&result)?, Some(json!({"total": 5})))?;
    let result = session.run_turn("other", None, turn(2, "read", &json!({}))).await?;
    same("the reply of another actor", reply(&result)?, json!({"total": 0}))
}

async fn order(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = (1..=20).map(|id| turn(id, "add", &json!({"amount": id})));
    session.run(run("k", Some(&json!({"total": 100})), turns)).await;
    let mut total = 100;
    for id in 1..=20 {
        let result = session.any_result().await?;
        total += id;
        same("results come in the order of the turns", result.turn_id, id)?;
        same("the reply", reply(&result)?, json!({"total": total}))?;
        same("the state", state(&result)?, Some(json!({"total": total})))?;
    }
    Ok(())
}

async fn unchanged(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let before = json!({"total": 9});
    let turns = [
        turn(1, "add", &json!({"amount": 0})),
        turn(2, "none", &json!({})),
        turn(3, "context", &json!({})),
    ];
    session.run(run("k", Some(&before), turns)).await;
    for id in 1..=3 {
        let result = session.result(id).await?;
        same(&format!("the state of turn {id}"), state(&result)?, None)?;
    }
    Ok(())
}

async fn actor_error(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let argument = json!({"reason": "TOO_MUCH", "message": "no more than \"ten\" – ever"});
    let turns = [
        turn(1, "add", &json!({"amount": 1})),
        turn(2, "fail", &argument),
        turn(3, "add", &json!({"amount": 1})),
    ];
    session.run(run("k", Some(&json!({"total": 10})), turns)).await;
    same("before the error", reply(&session.result(1).await?)?, json!({"total": 11}))?;
    let result = session.result(2).await?;
    let failure = error(&result)?;
    same("code", failure.code, 9)?;
    same("reason", failure.reason.as_str(), "TOO_MUCH")?;
    same("message", failure.message.as_str(), "no more than \"ten\" – ever")?;
    same("from_actor", failure.from_actor, true)?;
    let after = session.result(3).await?;
    same("after the error", reply(&after)?, json!({"total": 12}))?;
    same("the state after the error", state(&after)?, Some(json!({"total": 12})))
}

async fn crash(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [turn(1, "crash", &json!({})), turn(2, "add", &json!({"amount": 1}))];
    session.run(run("k", Some(&json!({"total": 10})), turns)).await;
    let result = session.result(1).await?;
    let failure = error(&result)?;
    same("code", failure.code, 13)?;
    same("reason", failure.reason.as_str(), "ACTION_ERROR")?;
    same("from_actor", failure.from_actor, true)?;
    for mark in ["\n", ".py", ".ts", ".js", ".java", "Traceback"] {
        let message = &failure.message;
        ensure(!message.contains(mark), format!("the message shows a stack: {message:?}"))?;
    }
    same("after the crash", reply(&session.result(2).await?)?, json!({"total": 11}))?;
    fixture.log().wait_for("boom").await
}

async fn unknown(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "no_such_action", &json!({})),
        turn(2, "Add", &json!({"amount": 1})),
        turn(3, "toString", &json!({})),
        turn(4, "__init__", &json!({})),
        turn(5, "constructor", &json!({})),
        turn(6, "add", &json!({"amount": 1})),
    ];
    session.run(run("k", Some(&json!({"total": 1})), turns)).await;
    for id in 1..=5 {
        let result = session.result(id).await?;
        same("code", error(&result)?.code, 5)?;
        same("reason", error(&result)?.reason.as_str(), "UNKNOWN_ACTION")?;
    }
    same("the known action", reply(&session.result(6).await?)?, json!({"total": 2}))?;
    let mut other = run("k", None, [turn(7, "add", &json!({})), turn(8, "read", &json!({}))]);
    other.actor = Some(ActorId { r#type: "Unheard".to_owned(), ..actor("k") });
    session.run(other).await;
    for id in 7..=8 {
        let result = session.result(id).await?;
        same("code", error(&result)?.code, 5)?;
        same("reason", error(&result)?.reason.as_str(), "UNKNOWN_ACTION")?;
    }
    Ok(())
}

async fn bad_argument(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let payload = |content_type: &str, data: &'static [u8]| Payload {
        content_type: content_type.to_owned(),
        type_url: String::new(),
        data: data.into(),
    };
    let mut turns = Vec::new();
    for (id, argument) in [
        (1, payload("application/json", b"{\"amount\": ")),
        (2, payload("application/json", b"\xff\xfe\x00")),
        (3, payload("application/protobuf", b"\x08\x01")),
        (4, payload("image/png", b"\x89PNG")),
    ] {
        let mut bad = turn(id, "add", &json!({}));
        bad.payload = Some(argument);
        turns.push(bad);
    }
    turns.push(turn(5, "read", &json!({})));
    session.run(run("k", Some(&json!({"total": 1})), turns)).await;
    for id in 1..=4 {
        let result = session.result(id).await?;
        let failure = error(&result)?;
        same(&format!("code of turn {id}"), failure.code, 3)?;
        same("reason", failure.reason.as_str(), "INVALID_ARGUMENT_PAYLOAD")?;
        same("from_actor", failure.from_actor, false)?;
    }
    same("the state afterwards", reply(&session.result(5).await?)?, json!({"total": 1}))
}

async fn read_only(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "read", &json!({})),
        turn(2, "mutate_read", &json!({})),
        turn(3, "add", &json!({"amount": 1})),
    ];
    session.run(run("k", Some(&json!({"total": 7})), turns)).await;
    let read = session.result(1).await?;
    same("the reply", reply(&read)?, json!({"total": 7}))?;
    same("the state of a read-only turn", state(&read)?, None)?;
    let result = session.result(2).await?;
    ensure(
        matches!(result.outcome, Some(turn_result::Outcome::Reply(_))),
        format!("mutate_read: {:?}", result.outcome),
    )?;
    same("the state of a read-only turn that mutates", state(&result)?, None)?;
    same("the next turn's total", reply(&session.result(3).await?)?, json!({"total": 8}))
}

async fn dropped(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let state = r#"{"count":1,"home":{"city":""},"lines":[],"any":[7]}"#;
    let turns = [turn(1, "meddle", &json!({})), turn(2, "look", &json!({}))];
    host.session.run(typed("meddled", Some(stored(2, state)), turns)).await;
    let meddled = host.session.result(1).await?;
    same("the reply", reply(&meddled)?, json!(2))?;
    same("the state", meddled.state, None)?;
    same(
        "the state that the next turn sees",
        reply(&host.session.result(2).await?)?,
        json!({"count": 1, "any": [7]}),
    )?;
    fixture.log().wait_for_all(&[TYPED, "meddled", "meddle", "state.any"]).await
}

async fn no_value(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let result = session.run_turn("k", None, turn(1, "none", &json!({}))).await?;
    match result.outcome {
        Some(turn_result::Outcome::Reply(payload)) => {
            same("content_type of no value", payload.content_type.as_str(), "")?;
            same("bytes of no value", payload.data.len(), 0)
        }
        other => ensure(false, format!("none: {other:?}")),
    }
}

async fn missing_argument(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let mut bare = turn(1, "read", &json!({}));
    bare.payload = None;
    let mut empty = turn(2, "read", &json!({}));
    empty.payload = Some(Payload::default());
    session.run(run("k", Some(&json!({"total": 2})), [bare, empty])).await;
    for id in 1..=2 {
        same("the reply", reply(&session.result(id).await?)?, json!({"total": 2}))?;
    }
    Ok(())
}

async fn tags(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "tag", &json!({"name": "colour", "value": "red"})),
        turn(2, "tags", &json!({})),
        turn(3, "tag", &json!({"name": "colour", "value": "red"})),
        turn(4, "tag", &json!({"name": "kept", "value": ""})),
        turn(5, "tags", &json!({})),
    ];
    let mut tagged = run("k", Some(&json!({"total": 1})), turns);
    tagged.tags.insert("kept".to_owned(), "yes".to_owned());
    session.run(tagged).await;
    let first = session.result(1).await?;
    let mut values: Vec<_> = first.tags.clone().unwrap_or_default().values.into_iter().collect();
    values.sort();
    let expected = [("colour", "red"), ("kept", "yes")].map(|(a, b)| (a.to_owned(), b.to_owned()));
    same("the tags after the first turn", values, expected)?;
    same("the state", state(&first)?, None)?;
    let second = session.result(2).await?;
    same("the next turn sees", reply(&second)?, json!({"colour": "red", "kept": "yes"}))?;
    same("tags of a turn that only reads", second.tags, None)?;
    same("tags that were set to their current values", session.result(3).await?.tags, None)?;
    let fourth = session.result(4).await?.tags.unwrap_or_default();
    same("after removal", fourth.values.contains_key("kept"), false)?;
    same("the last turn sees", reply(&session.result(5).await?)?, json!({"colour": "red"}))
}

async fn tags_after_error(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "tag", &json!({"name": "a", "value": "1"})),
        turn(2, "crash", &json!({})),
        turn(3, "tags", &json!({})),
    ];
    session.run(run("k", None, turns)).await;
    session.result(1).await?;
    error(&session.result(2).await?)?;
    same("tags after a crash", reply(&session.result(3).await?)?, json!({"a": "1"}))
}

async fn context(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let caller = ActorId { r#type: "Caller".to_owned(), ..actor("caller-key") };
    let mut called = turn(1, "context", &json!({}));
    called.request_id = "the-request".to_owned();
    called.attempt = 3;
    called.caller = Some(caller);
    called.metadata.insert("traceparent".to_owned(), "00-ab-cd-01".to_owned());
    called.metadata.insert("leer".to_owned(), String::new());
    called.revision = 12;
    called.created_at_ms = 1_764_000_000_123;
    let plain = turn(2, "context", &json!({}));
    session.run(run("the key", None, [called, plain])).await;
    let expected = json!({
        "request_id": "the-request",
        "attempt": 3,
        "key": "the key",
        "caller": {"system": "default", "type": "Caller", "key": "caller-key"},
        "metadata": {"traceparent": "00-ab-cd-01", "leer": ""},
        "epoch": EPOCH,
        "revision": 12,
        "created_at_ms": 1_764_000_000_123_i64,
    });
    same("the context", reply(&session.result(1).await?)?, expected)?;
    let second = reply(&session.result(2).await?)?;
    same("the caller of a call from outside", &second["caller"], &json!(null))?;
    same("the metadata of another call", &second["metadata"], &json!({}))
}

async fn keys(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let long = "k".repeat(512);
    for (id, key) in (1..).zip(["é", "e\u{301}", "a/b?c=d", " ", "__proto__", "日本", &long]) {
        let result = session.run_turn(key, None, turn(id, "context", &json!({}))).await?;
        same("the key", reply(&result)?["key"].as_str(), Some(key))?;
    }
    Ok(())
}
