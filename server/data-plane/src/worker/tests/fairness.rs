//! Tests that interactive calls go before a backlog, and that the backlog still makes progress.

use super::*;

impl Harness {
    /// Creates a backlog of one call for each of `actors` volatile actors, and sets the credit of the future host.
    fn with_backlog(actors: usize, credits: u32) -> Self {
        let mut harness = Self::new(counter(Durability::Volatile));
        harness.set_owner(ShardOwner::new(ME, Epoch(1)));
        for actor in 0..actors {
            harness.call_actor(&format!("job-{actor}"), &format!("job-{actor}"), true);
        }
        (0..2).for_each(|_| harness.advance(TICK_MS));
        harness.session.set_credits(credits);
        harness
    }

    fn call_actor(
        &mut self,
        key: &str,
        id: &str,
        asynchronous: bool,
    ) -> oneshot::Receiver<Outcome> {
        let (to, waiter) = oneshot::channel();
        let routed =
            self.routed(id, "add", ReplyTo::Unary(to), |call| call.asynchronous = asynchronous);
        self.round(vec![Message::Calls(vec![RoutedCall {
            key: key.to_owned(),
            key_hash: key_hash(key),
            ..routed
        }])]);
        waiter
    }

    /// Returns the turns that were sent to the host since the last check.
    fn sent_turns(&mut self) -> Vec<Turn> {
        let turns = |frame| if let Frame::Run(run) = frame { run.turns } else { Vec::new() };
        std::iter::from_fn(|| self.frame()).flat_map(turns).collect()
    }

    /// Connects a host that has one credit, and returns the request ids of its first turns.
    fn first_turns(&mut self, count: usize) -> Vec<String> {
        self.offer();
        let next = |_| {
            let [turn] = &self.sent_turns()[..] else { panic!("expected one turn") };
            self.advance(TICK_MS);
            self.answer(turn, "one");
            turn.request_id.clone()
        };
        (0..count).map(next).collect()
    }
}

#[tokio::test]
async fn an_interactive_call_overtakes_other_actors_but_not_its_own_mailbox() {
    let mut harness = Harness::with_backlog(100, 1);
    let _waiter = harness.call_actor("job-70", "user", false);
    assert_eq!(harness.first_turns(2), ["job-70", "user"]);
}

#[tokio::test]
async fn a_backlog_gets_a_share_of_a_host_that_callers_saturate() {
    let mut harness = Harness::with_backlog(100, 1);
    let _waiters: Vec<_> =
        (0..100).map(|at| harness.call_actor(&at.to_string(), "user", false)).collect();
    assert_eq!(harness.first_turns(50).iter().filter(|id| *id != "user").count(), 10);
}

#[tokio::test]
async fn long_jobs_leave_credit_for_an_interactive_call() {
    let mut harness = Harness::with_backlog(100, 32);
    harness.offer();
    harness.advance(TICK_MS);
    assert_eq!(harness.sent_turns().len(), 30);
    let _waiter = harness.call_actor("other", "user", false);
    assert_eq!(harness.sent_turns()[0].request_id, "user");
}

#[tokio::test]
async fn a_backlog_is_paced_only_while_clients_make_interactive_calls() {
    let mut harness = Harness::with_backlog(500, 1_000);
    let _waiter = harness.call_actor("other", "user", false);
    harness.offer();
    let first = harness.sent_turns();
    assert_eq!((first[0].request_id.as_str(), first.len()), ("user", 17));
    harness.answer(&first[1], "one");
    assert_eq!(harness.sent_turns().len(), 1);
    assert!(harness.worker.next_wake() <= harness.now.plus_millis(5));
    harness.advance(5);
    assert_eq!(harness.sent_turns().len(), 16, "slow actions do not hold back the others");
    harness.advance(1_000);
    assert_eq!(harness.sent_turns().len(), 500 - 33);
}

#[tokio::test]
async fn new_one_way_calls_raise_the_pace() {
    let mut harness = Harness::with_backlog(0, 1_000);
    let _waiter = harness.call_actor("other", "user", false);
    (0..400).for_each(|at| drop(harness.call_actor(&at.to_string(), "job", true)));
    harness.offer();
    assert!(harness.sent_turns().len() > 100);
}

#[tokio::test]
async fn an_interactive_call_keeps_its_priority_when_its_host_disconnects() {
    let mut harness = Harness::with_backlog(100, 2);
    let _waiter = harness.call_actor("job-70", "user", false);
    for _ in 0..2 {
        harness.offer();
        let ids: Vec<_> = harness.sent_turns().into_iter().map(|turn| turn.request_id).collect();
        assert_eq!(ids, ["job-70", "user"]);
        harness.round(vec![Message::SessionClosed(harness.session.id)]);
        harness.session.release(2);
    }
}
