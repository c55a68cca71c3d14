//! Tests streaming actions in cases that depend on the clock, the lease or the order of events.

use callboard_types::host_settings::{ActionSettings, HostSettings};

use super::*;
use crate::{
    budget::MemoryCategory,
    call::{Messages, StreamedMessage},
};

const WINDOW: usize = limits::TURN_WINDOW_BYTES as usize;
const TIMEOUT_MS: u64 = limits::TURN_TIMEOUT_DEFAULT_MS;

struct StreamReader {
    messages: Messages,
    end: mpsc::Receiver<Vec<StreamOutcome>>,
}

impl StreamReader {
    fn error(&mut self) -> ErrorKind {
        kind(self.end.try_recv().expect("ended").remove(0).outcome)
    }
}

impl Harness {
    fn streaming(memory: u64) -> Self {
        let mut definition = counter(Durability::Durable);
        definition.actions.insert("list".into(), Action::default());
        let mut harness = Self::with_store(GatedStore::new(), memory, definition.clone());
        harness.set_owner(ShardOwner::new(ME, Epoch(1)));
        let mut settings = HostSettings::default();
        let list = ActionSettings { streaming: true, ..ActionSettings::default() };
        settings.actions.insert("list".into(), list);
        let definition = Arc::new(definition);
        let settings = Arc::new(settings);
        let types = vec![Offered { type_id: 0, definition, settings }];
        harness.round(vec![Message::Offered { session: Arc::clone(&harness.session), types }]);
        harness
    }

    /// Calls the streaming action. Every call uses the same request id.
    fn list(&mut self, sink: u64) -> StreamReader {
        let (to, messages, end) =
            ReplyTo::reader(sink, self.worker.executor.cx.budget.clone(), Default::default());
        let deadline = self.now.plus_millis(10 * TIMEOUT_MS);
        let routed = self.routed("listing", "list", to, |call| call.deadline = deadline);
        self.round(vec![Message::Calls(vec![routed])]);
        StreamReader { messages, end }
    }

    fn yields(&mut self, turn: &Turn, bytes: usize) {
        let payload = Payload { data: vec![0; bytes].into(), ..Payload::default() };
        let messages = vec![StreamedMessage::new(
            turn.turn_id,
            payload,
            Metadata::new(),
            &self.worker.executor.cx.budget,
        )];
        self.round(vec![Message::Yielded { session: Arc::clone(&self.session), messages }]);
    }

    #[track_caller]
    fn cancels(&mut self) {
        assert!(matches!(self.frame(), Some(Frame::Cancel(_))));
    }
}

#[tokio::test]
async fn the_turn_timeout_counts_only_while_the_host_could_send_and_does_not() {
    let mut harness = Harness::streaming(u64::MAX);
    let mut reading = harness.list(1);
    let turn = harness.run().await.remove(0);
    for bytes in [1, 1, WINDOW] {
        harness.advance(TIMEOUT_MS - 1);
        harness.yields(&turn, bytes);
    }
    harness.advance(3 * TIMEOUT_MS);
    harness.round(vec![Message::Read { turn_id: turn.turn_id, bytes: 1_000 }]);
    assert!(matches!(harness.frame(), Some(Frame::Window(window)) if window.bytes == 1_000));
    harness.advance(TIMEOUT_MS - 1);
    assert_eq!(harness.frame(), None);
    harness.advance(1);
    harness.cancels();
    assert_eq!((reading.error(), harness.frame()), (ErrorKind::StreamInterrupted, None));
}

#[tokio::test]
async fn the_deadline_ends_a_blocked_stream_and_an_unresponsive_host_does_not_block_the_actor() {
    let mut harness = Harness::streaming(u64::MAX);
    let mut reading = harness.list(1);
    let turn = harness.run().await.remove(0);
    harness.yields(&turn, WINDOW);
    harness.advance(10 * TIMEOUT_MS);
    assert_eq!(reading.error(), ErrorKind::DeadlineExceeded);
    harness.cancels();
    harness.advance(TIMEOUT_MS);
    harness.cancels();
    let _next = harness.call("1", "add");
    assert_eq!(harness.run().await[0].action, "add");
}

#[tokio::test]
async fn a_stream_runs_alone_and_only_on_committed_state() {
    let mut harness = Harness::streaming(u64::MAX);
    let mut before = harness.call("1", "add");
    let _reading = harness.list(1);
    let _after = harness.call("2", "add");
    let turns = harness.run().await;
    assert_eq!(turns.len(), 1);
    harness.answer(&turns[0], "one");
    let turns = harness.run().await;
    assert!(before.try_recv().expect("committed by now").is_ok());
    assert_eq!((turns.len(), turns[0].action.as_str()), (1, "list"));
}

#[tokio::test]
async fn no_message_leaves_without_the_lease_and_none_after_one_was_withheld() {
    let mut harness = Harness::streaming(u64::MAX);
    let mut reading = harness.list(1);
    let turn = harness.run().await.remove(0);
    harness.lease.revoke();
    harness.yields(&turn, 1);
    harness.lease.extend_to(Tick::NEVER);
    harness.yields(&turn, 1);
    harness.answer(&turn, "one");
    assert_eq!((reading.messages.len(), reading.error()), (0, ErrorKind::LeaseLost));
    let mut state = harness.call("1", "get");
    assert_eq!(harness.outcome(&mut state).await.expect("read").revision.0, 0);
}

#[tokio::test]
async fn unread_messages_count_against_the_memory_budget_and_a_full_budget_ends_the_stream() {
    let mut harness = Harness::streaming(100_000);
    let mut reading = harness.list(1);
    let turn = harness.run().await.remove(0);
    (0..150).for_each(|_| harness.yields(&turn, 1_000));
    assert_eq!(reading.error(), ErrorKind::StreamInterrupted);
    assert!(
        (50_000..100_000)
            .contains(&harness.worker.executor.cx.budget.used_by(MemoryCategory::Replies))
    );
    drop(reading);
    assert_eq!(harness.worker.executor.cx.budget.used_by(MemoryCategory::Replies), 0);
}

#[tokio::test]
async fn a_retry_that_overtakes_the_loss_of_the_first_reader_streams_from_the_start() {
    let mut harness = Harness::streaming(u64::MAX);
    let first = harness.list(1);
    let turn = harness.run().await.remove(0);
    let second = harness.list(2);
    harness.yields(&turn, WINDOW);
    drop(first);
    harness.round(vec![Message::CallersGone]);
    harness.cancels();
    let end = TurnCompletion { outcome: None, ..TurnCompletion::failed(lease_lost()) };
    let session = Arc::clone(&harness.session);
    harness.round(vec![Message::Results { session, results: vec![(turn.turn_id, end)] }]);
    let again = harness.run().await.remove(0);
    harness.yields(&again, 1);
    assert_eq!(second.messages.len(), 1);
}
