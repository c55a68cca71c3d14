//! Tests of when batched confirmations are sent, and that none is lost.

use super::*;

fn confirmed(id: &str) -> Confirmation {
    Confirmation { request_id: id.into(), restamped: false }
}

impl Fixture {
    fn gather(&mut self, target: &str, id: &str) {
        self.machine.batch_confirmation(actor(target), confirmed(id), self.now);
    }

    /// Takes the confirmations that are sent now, as (target key, request ids).
    fn sent_confirmations(&mut self) -> Vec<(String, Vec<String>)> {
        self.machine.poll(self.now, &mut self.fx);
        let mut sent_confirmations = Vec::new();
        for effect in self.fx.drain(..) {
            let Effect::SendConfirmations { target, confirmed } = effect else { continue };
            let ids = confirmed.into_iter().map(|one| one.request_id).collect();
            sent_confirmations.push((target.key.to_string(), ids));
        }
        sent_confirmations
    }
}

#[test]
fn confirmations_within_a_short_time_share_one_call() {
    let mut stage = Fixture::new();
    stage.gather("x", "1");
    stage.gather("y", "2");
    stage.advance(CONFIRM_BATCH_DELAY_MS - 1);
    stage.gather("x", "3");
    assert!(stage.sent_confirmations().is_empty(), "the batch waits for more confirmations");
    let wake = stage.machine.next_wake(stage.now);
    assert_eq!(
        wake,
        stage.now.tick.plus_millis(1),
        "a wake-up is requested for the end of the wait"
    );
    stage.advance(1);
    let all =
        [("x".to_owned(), vec!["1".to_owned(), "3".to_owned()]), ("y".into(), vec!["2".into()])];
    assert_eq!(stage.sent_confirmations(), all);
    stage.advance(CONFIRM_BATCH_DELAY_MS);
    assert!(stage.sent_confirmations().is_empty(), "each confirmation is sent once");
    assert_eq!(stage.machine.next_wake(stage.now), Tick::NEVER);
}

#[test]
fn full_batch_is_sent_at_once_while_others_wait() {
    let mut stage = Fixture::new();
    stage.gather("y", "first");
    (0..CONFIRM_BATCH_MAX).for_each(|n| stage.gather("x", &n.to_string()));
    assert!(stage.machine.next_wake(stage.now) <= stage.now.tick);
    let sent_confirmations = stage.sent_confirmations();
    assert_eq!(
        (sent_confirmations.len(), sent_confirmations[0].0.as_str(), sent_confirmations[0].1.len()),
        (1, "x", CONFIRM_BATCH_MAX)
    );
    stage.advance(CONFIRM_BATCH_DELAY_MS);
    assert_eq!(stage.sent_confirmations(), [("y".to_owned(), vec!["first".to_owned()])]);
}

#[test]
fn pending_confirmations_are_bounded() {
    let mut stage = Fixture::new();
    (1..CONFIRMS_PENDING_MAX).for_each(|n| stage.gather(&n.to_string(), "r"));
    assert!(stage.sent_confirmations().is_empty());
    stage.gather("one more", "r");
    assert_eq!(stage.sent_confirmations().len(), CONFIRMS_PENDING_MAX);
    assert!(stage.sent_confirmations().is_empty());
}

#[test]
fn a_stopping_node_sends_all_pending_confirmations() {
    let mut stage = Fixture::new();
    stage.gather("x", "1");
    assert!(stage.machine.is_busy(), "the node must not stop before it has confirmed to x");
    stage.machine.shut_down();
    assert_eq!(stage.sent_confirmations(), [("x".to_owned(), vec!["1".to_owned()])]);
    assert!(!stage.machine.is_busy());
    stage.gather("x", "2");
    assert_eq!(
        stage.sent_confirmations().len(),
        1,
        "a confirmation added during shutdown is sent at once"
    );
}

#[test]
fn confirmation_is_sent_even_after_the_shard_is_closed() {
    let mut stage = Fixture::new();
    stage.gather("x", "1");
    stage.machine.close(SHARD);
    stage.machine.pause(true);
    stage.advance(CONFIRM_BATCH_DELAY_MS);
    assert_eq!(stage.sent_confirmations(), [("x".to_owned(), vec!["1".to_owned()])]);
}
