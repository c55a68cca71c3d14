//! Scenarios for error attribution: a declared error, a crash in the action, or a turn that the host could not run.

use callboard_proto::types::v1::{ActorId, CallError, Retry};
use serde_json::json;

use super::{
    Scenario,
    check::{Check, same},
    fixture::Fixture,
    session::{actor, error, reply, run, turn},
    typed::{stored, typed, without_nulls},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["blame", Host, Core:
    "only an error that the action does not declare is a crash" => crashed,
    "an action can request a retry and set its delay" [TypedState] => again,
    "a turn that the host cannot run is not an actor error, and the host logs the actor" => not_run,
];

fn facts(error: &CallError) -> (bool, bool, Retry) {
    (error.from_actor, error.crashed, error.retry())
}

async fn crashed(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let result = session.run_turn("k", None, turn(1, "crash", &json!({}))).await?;
    let expected = (true, true, Retry::Never);
    same("from_actor, crashed and retry of a crash", facts(error(&result)?), expected)?;
    let fail = turn(2, "fail", &json!({"reason": "NO", "message": "no"}));
    let result = session.run_turn("k", None, fail).await?;
    let expected = (true, false, Retry::Never);
    same("from_actor, crashed and retry of a declared error", facts(error(&result)?), expected)
}

async fn again(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let turns = [
        turn(1, "again", &json!({"reason": "BUSY", "pause_ms": 1500})),
        turn(2, "again", &json!({"reason": "LATER"})),
        turn(3, "edit", &json!({"add": 1})),
    ];
    let state = stored(2, r#"{"count":1,"home":{"city":""},"lines":[]}"#);
    session.run(typed("k", Some(state), turns)).await;
    for (id, reason, pause) in [(1, "BUSY", 1500), (2, "LATER", 0)] {
        let result = session.result(id).await?;
        let failure = error(&result)?;
        same("code and reason", (failure.code, failure.reason.as_str()), (14, reason))?;
        let expected = (true, false, Retry::Safe);
        same("from_actor, crashed and retry", facts(failure), expected)?;
        same("retry_after_ms", failure.retry_after_ms, pause)?;
    }
    let after = without_nulls(reply(&session.result(3).await?)?);
    same("the state afterwards", after, json!({"count": 2}))
}

async fn not_run(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let mut bad = turn(3, "add", &json!({}));
    bad.payload = Some(stored(0, r#"{"amount": "#));
    let cases = [
        ("Conformance", turn(1, "gone", &json!({})), 5, "UNKNOWN_ACTION"),
        ("Unheard", turn(2, "add", &json!({})), 5, "UNKNOWN_ACTION"),
        ("Conformance", bad, 3, "INVALID_ARGUMENT_PAYLOAD"),
    ];
    for (name, mut turn, code, reason) in cases {
        let id = turn.turn_id;
        let action = turn.action.clone();
        let key = format!("not-run-{id}");
        turn.attempt = 4711;
        let mut turns = run(&key, None, [turn]);
        turns.actor = Some(ActorId { r#type: name.to_owned(), ..actor(&key) });
        session.run(turns).await;
        let result = session.result(id).await?;
        let failure = error(&result)?;
        same("code and reason", (failure.code, failure.reason.as_str()), (code, reason))?;
        same("from_actor and crashed", (failure.from_actor, failure.crashed), (false, false))?;
        fixture.log().wait_for_all(&[name, &key, &action, "4711"]).await?;
    }
    let result = session.run_turn("next", None, turn(9, "add", &json!({"amount": 1}))).await?;
    same("the next turn", reply(&result)?, json!({"total": 1}))
}
