//! Scenarios with many concurrent turns. Results must be batched and complete, and are ordered only per actor.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{TurnRun, node_frame};
use serde_json::json;

use super::{
    Scenario,
    check::{Check, ensure, same},
    fixture::Fixture,
    session::{Session, reply, run, turn},
};

const ACTORS: u64 = 100;
const TURNS_OF_ACTOR: u64 = 10;
/// The maximum number of gRPC messages in which the host may send its results: one message for every five results. A
/// host that flushes once per event-loop tick needs far fewer.
const MESSAGES_MAX: usize = (ACTORS * TURNS_OF_ACTOR / 5) as usize;

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["batches", Host, Core:
    "results of 1,000 turns of 100 actors are batched and ordered per actor" grpc => thousand,
    "many single-turn messages are all answered" => single,
    "runs of the maximum size are accepted" => largest,
];

fn runs() -> Vec<TurnRun> {
    let ids = |actor: u64| (0..TURNS_OF_ACTOR).map(move |n| 1 + actor * TURNS_OF_ACTOR + n);
    (0..ACTORS)
        .map(|actor| {
            let turns = ids(actor).map(|id| turn(id, "add", &json!({"amount": 1})));
            run(&format!("actor-{actor}"), Some(&json!({"total": actor * 1000})), turns)
        })
        .collect()
}

/// Receives and checks the results of all turns in `runs()`.
async fn collect(session: &mut Session) -> Check {
    let mut done: BTreeMap<u64, u64> = BTreeMap::new();
    for _ in 0..ACTORS * TURNS_OF_ACTOR {
        let result = session.any_result().await?;
        let actor = (result.turn_id - 1) / TURNS_OF_ACTOR;
        let count = done.entry(actor).or_default();
        same("turns of one actor come in order", result.turn_id, 1 + actor * 10 + *count)?;
        *count += 1;
        same("the reply", reply(&result)?, json!({"total": actor * 1000 + *count}))?;
    }
    session.ping().await?;
    ensure(session.left_over().is_empty(), format!("too many frames: {:?}", session.left_over()))
}

async fn thousand(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let (hello, _) = host.session.handshake().await?;
    let session = &mut host.session;
    // Warm up, because the first turn of a process is slow in every runtime.
    session.check_works(5000).await?;
    let before = session.messages;
    let wave = (u64::from(hello.credits) / TURNS_OF_ACTOR).clamp(1, ACTORS) as usize;
    let all = runs();
    if wave == all.len() {
        session.send(all.into_iter().map(node_frame::Frame::Run)).await;
        collect(session).await?;
    } else {
        // Like a node, stay within the host's credits.
        for wave in all.chunks(wave) {
            session.send(wave.iter().cloned().map(node_frame::Frame::Run)).await;
            for turn in wave.iter().flat_map(|run| &run.turns) {
                session.result(turn.turn_id).await?;
            }
        }
    }
    let messages = session.messages - before;
    let text = format!("{messages} messages for 1,000 results; expected at most {MESSAGES_MAX}");
    ensure(messages <= MESSAGES_MAX, text)
}

async fn single(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for id in 1..=200 {
        let state = json!({"total": id});
        session.run(run(&format!("k{id}"), Some(&state), [turn(id, "read", &json!({}))])).await;
    }
    for id in 1..=200 {
        let result = session.result(id).await?;
        same("the reply", reply(&result)?, json!({"total": id}))?;
    }
    Ok(())
}

async fn largest(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let padding = "x".repeat(900 << 10);
    let mut turns: Vec<_> = (1..=64).map(|id| turn(id, "add", &json!({"amount": 1}))).collect();
    turns.push(turn(65, "add", &json!({"amount": 1, "padding": padding})));
    session.run(run("k", None, turns)).await;
    for id in 1..=65 {
        same("the reply", reply(&session.result(id).await?)?, json!({"total": id}))?;
    }
    Ok(())
}
