//! Tests actor timers in a worker.

use callboard_types::settings;

use super::*;
use crate::workers::Message;

const ACTORS: usize = 200;

fn ticking(idle_timeout_ms: u64) -> TypeDefinition {
    let mut definition = counter(Durability::Volatile);
    definition.idle_timeout_ms = idle_timeout_ms;
    definition.settings.timers =
        vec![settings::Timer { action: "add".to_owned(), interval_ms: 10 }];
    definition
}

impl Harness {
    /// Activates actors with `get` calls, which need no host.
    fn wake(&mut self, actors: usize) {
        let calls = (0..actors).map(|number| {
            let mut routed = self.routed("", "get", ReplyTo::Discard, |_| ());
            routed.key = format!("actor-{number}");
            routed.key_hash = key_hash(&routed.key);
            routed
        });
        let calls = Message::Calls(calls.collect());
        self.round(vec![calls]);
    }

    /// Completes every turn sent to the host, including turns dispatched as a result. Returns the number of turns.
    fn answer_everything(&mut self) -> usize {
        let mut answered = 0;
        loop {
            let mut results = Vec::new();
            while let Some(frame) = self.frame() {
                let Frame::Run(run) = frame else { continue };
                let reply = |turn: Turn| {
                    let end =
                        TurnCompletion { outcome: Some(Ok(Payload::default())), ..no_change() };
                    (turn.turn_id, end)
                };
                results.extend(run.turns.into_iter().map(reply));
            }
            if results.is_empty() {
                return answered;
            }
            answered += results.len();
            self.session.release(u32::try_from(results.len()).expect("few"));
            let session = Arc::clone(&self.session);
            self.round(vec![Message::Results { session, results }]);
        }
    }
}

fn no_change() -> TurnCompletion {
    TurnCompletion::default()
}

#[tokio::test]
async fn timers_of_many_actors_fire_at_their_rate_in_bounded_memory() {
    let mut harness = Harness::serving(ticking(60_000));
    harness.wake(ACTORS);
    let mut fired = 0;
    let mut most = 0;
    for _ in 0..50 {
        harness.advance(10);
        fired += harness.answer_everything();
        most = most.max(harness.worker.executor.timer_count());
    }
    assert_eq!(fired, 50 * ACTORS);
    assert!(most <= 3 * ACTORS, "{most} wake-ups for {ACTORS} actors");
}

#[tokio::test]
async fn idle_actors_with_timers_are_deactivated_and_their_timers_stop() {
    let mut harness = Harness::serving(ticking(200));
    harness.wake(ACTORS);
    let mut fired = 0;
    for _ in 0..100 {
        harness.advance(10);
        fired += harness.answer_everything();
    }
    assert!((15 * ACTORS..=21 * ACTORS).contains(&fired), "{fired}");
    assert_eq!(harness.worker.executor.table.len(), 0);
    harness.advance(30_000);
    assert_eq!(
        harness.worker.executor.timer_count(),
        0,
        "the deadline timers of their first calls are removed too"
    );
}

#[tokio::test]
async fn no_timer_fires_while_the_shard_is_to_move_or_the_node_drains() {
    let mut harness = Harness::serving(ticking(60_000));
    harness.wake(1);
    let mut running = harness.call("1", "add");
    let turn = harness.run().await.remove(0);
    harness.begin_move(1);
    for _ in 0..5 {
        harness.advance(10);
        assert_eq!(harness.answer_everything(), 0);
    }
    harness.answer(&turn, "one");
    harness.outcome(&mut running).await.expect("a running turn may complete");

    let mut harness = Harness::serving(ticking(60_000));
    harness.wake(1);
    harness.advance(10);
    assert_eq!(harness.answer_everything(), 1);
    let (to, drained) = oneshot::channel();
    harness.round(vec![Message::Drain(to)]);
    for _ in 0..20 {
        harness.advance(10);
        assert_eq!(harness.answer_everything(), 0);
    }
    drained.await.expect("timers do not keep the node from stopping");
}

#[tokio::test]
async fn no_timer_fires_while_the_lease_has_lapsed() {
    let mut harness = Harness::serving(ticking(60_000));
    let lease = Lease::lapsed();
    lease.extend_to(harness.now.plus_millis(25));
    harness.worker.executor.cx.round.set_lease(lease.clone());
    harness.wake(1);
    let mut fired = Vec::new();
    for step in 0..6 {
        harness.advance(10);
        if step == 3 {
            lease.extend_to(harness.now.plus_millis(1_000));
        }
        fired.push(harness.answer_everything());
    }
    assert_eq!(fired, [1, 1, 0, 0, 1, 1]);
}
