//! Scenarios for conditional turns, with which a node sends several tells of one sender in one run.

use callboard_proto::host::v1::{Turn, TurnRun, turn_result::Outcome};
use serde_json::json;

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    fixture::Fixture,
    session::{Session, reply, run, turn},
    typed::TYPED,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["conditional turns", Host, Core:
    "a conditional turn runs only after a reply, and later turns still run" => after_failure,
    "a conditional turn is skipped when its run has taken too long" => after_delay,
    "a conditional turn is skipped after a deletion" [TypedState] => after_deletion,
];

/// A limit that no scenario reaches.
const AMPLE_MS: u32 = 600_000;

fn add(turn_id: u64, start_within_ms: u32) -> Turn {
    Turn { start_within_ms, ..turn(turn_id, "add", &json!({"amount": 1})) }
}

/// Sends a run, and returns the ids of the turns that the host has skipped.
async fn skipped(session: &mut Session, run: TurnRun, results: usize) -> Result<Vec<u64>, Failure> {
    session.run(run).await;
    let mut ids = Vec::new();
    for _ in 0..results {
        let result = session.any_result().await?;
        ids.extend(matches!(result.outcome, Some(Outcome::Cancelled(_))).then_some(result.turn_id));
    }
    Ok(ids)
}

async fn after_failure(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let session = &mut host.session;
    ensure(session.handshake().await?.0.conditional_turns, "Hello.conditional_turns is not set")?;
    let crash = turn(3, "crash", &json!({}));
    let turns = [
        add(1, 0),
        add(2, AMPLE_MS),
        crash,
        add(4, AMPLE_MS),
        add(5, AMPLE_MS),
        add(6, 0),
        add(7, AMPLE_MS),
    ];
    same("the skipped turns", skipped(session, run("k", None, turns), 6).await?, vec![4, 5])?;
    same("the last reply", reply(&session.result(7).await?)?, json!({"total": 4}))
}

async fn after_delay(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let turns =
        [turn(1, "block", &json!({"ms": 100})), add(2, AMPLE_MS), add(3, 50), add(4, AMPLE_MS)];
    same(
        "the skipped turns",
        skipped(&mut host.session, run("k", None, turns), 4).await?,
        vec![3, 4],
    )
}

async fn after_deletion(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let leave = |id, start_within_ms| Turn {
        start_within_ms,
        payload: None,
        ..turn(id, "leave", &json!({}))
    };
    let mut run = run("k", None, [leave(1, 0), leave(2, AMPLE_MS)]);
    run.actor.get_or_insert_default().r#type = TYPED.into();
    same("the skipped turns", skipped(&mut host.session, run, 2).await?, vec![2])
}
