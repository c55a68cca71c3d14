//! Tests streaming actions in cases that depend on the clock, the lease or the order of events.

use callboard_types::host_settings::{ActionSettings, HostSettings};

use super::*;
use crate::{
    budget::Part,
    call::{Messages, Yielded},
};

const WINDOW: usize = limits::TURN_WINDOW_BYTES as usize;
const TIMEOUT_MS: u64 = limits::TURN_TIMEOUT_DEFAULT_MS;

struct Reading {
    messages: Messages,
    end: mpsc::Receiver<Vec<StreamAnswer>>,
}

impl Reading {
    fn error(&mut self) -> ErrorKind {
        kind(self.end.try_recv().expect("ended").remove(0).outcome)
    }
}

impl Stage {
    fn streaming(memory: u64) -> Self {
        let mut definition = counter(Durability::Durable);
        definition.actions.insert("list".into(), Action::default());
        let mut stage = Self::over(Doors::new(), memory, definition.clone());
        stage.agree(ShardOwner::new(ME, Epoch(1)));
        let mut settings = HostSettings::default();
        let list = ActionSettings { streaming: true, ..ActionSettings::default() };
        settings.actions.insert("list".into(), list);
        let (definition, settings) = (Arc::new(definition), Arc::new(settings));
        let types = vec![Offered { type_id: 0, definition, settings }];
        stage.round(vec![Message::Offered { session: Arc::clone(&stage.session), types }]);
        stage
    }

    /// Calls the streaming action. Every call uses the same request id.
    fn list(&mut self, sink: u64) -> Reading {
        let (to, messages, end) =
            ReplyTo::reader(sink, self.worker.executor.cx.budget.clone(), Default::default());
        let deadline = self.now.plus_millis(10 * TIMEOUT_MS);
        let routed = self.routed("listing", "list", to, |call| call.deadline = deadline);
        self.round(vec![Message::Calls(vec![routed])]);
        Reading { messages, end }
    }

    fn yields(&mut self, turn: &Turn, bytes: usize) {
        let payload = Payload { data: vec![0; bytes].into(), ..Payload::default() };
        let messages = vec![Yielded::new(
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
    let mut stage = Stage::streaming(u64::MAX);
    let mut reading = stage.list(1);
    let turn = stage.run().await.remove(0);
    for bytes in [1, 1, WINDOW] {
        stage.pass(TIMEOUT_MS - 1);
        stage.yields(&turn, bytes);
    }
    stage.pass(3 * TIMEOUT_MS);
    stage.round(vec![Message::Read { turn_id: turn.turn_id, bytes: 1_000 }]);
    assert!(matches!(stage.frame(), Some(Frame::Window(window)) if window.bytes == 1_000));
    stage.pass(TIMEOUT_MS - 1);
    assert_eq!(stage.frame(), None);
    stage.pass(1);
    stage.cancels();
    assert_eq!((reading.error(), stage.frame()), (ErrorKind::StreamInterrupted, None));
}

#[tokio::test]
async fn the_deadline_ends_a_stream_that_is_held_back_and_a_deaf_host_does_not_keep_the_actor() {
    let mut stage = Stage::streaming(u64::MAX);
    let mut reading = stage.list(1);
    let turn = stage.run().await.remove(0);
    stage.yields(&turn, WINDOW);
    stage.pass(10 * TIMEOUT_MS);
    assert_eq!(reading.error(), ErrorKind::DeadlineExceeded);
    stage.cancels();
    stage.pass(TIMEOUT_MS);
    stage.cancels();
    let _next = stage.call("1", "add");
    assert_eq!(stage.run().await[0].action, "add");
}

#[tokio::test]
async fn a_stream_runs_alone_and_only_on_committed_state() {
    let mut stage = Stage::streaming(u64::MAX);
    let (mut before, _reading, _after) =
        (stage.call("1", "add"), stage.list(1), stage.call("2", "add"));
    let turns = stage.run().await;
    assert_eq!(turns.len(), 1);
    stage.answer(&turns[0], "one");
    let turns = stage.run().await;
    assert!(before.try_recv().expect("committed by now").is_ok());
    assert_eq!((turns.len(), turns[0].action.as_str()), (1, "list"));
}

#[tokio::test]
async fn no_message_leaves_without_the_lease_and_none_after_one_was_withheld() {
    let mut stage = Stage::streaming(u64::MAX);
    let mut reading = stage.list(1);
    let turn = stage.run().await.remove(0);
    stage.lease.revoke();
    stage.yields(&turn, 1);
    stage.lease.extend_to(Tick::NEVER);
    stage.yields(&turn, 1);
    stage.answer(&turn, "one");
    assert_eq!((reading.messages.len(), reading.error()), (0, ErrorKind::LeaseLost));
    let mut state = stage.call("1", "get");
    assert_eq!(stage.outcome(&mut state).await.expect("read").revision.0, 0);
}

#[tokio::test]
async fn small_messages_weigh_until_they_are_read_and_a_full_memory_ends_the_stream() {
    let mut stage = Stage::streaming(100_000);
    let mut reading = stage.list(1);
    let turn = stage.run().await.remove(0);
    (0..150).for_each(|_| stage.yields(&turn, 1_000));
    assert_eq!(reading.error(), ErrorKind::StreamInterrupted);
    assert!((50_000..100_000).contains(&stage.worker.executor.cx.budget.of(Part::Replies)));
    drop(reading);
    assert_eq!(stage.worker.executor.cx.budget.of(Part::Replies), 0);
}

#[tokio::test]
async fn a_retry_that_overtakes_the_loss_of_the_first_reader_streams_from_the_start() {
    let mut stage = Stage::streaming(u64::MAX);
    let first = stage.list(1);
    let turn = stage.run().await.remove(0);
    let second = stage.list(2);
    stage.yields(&turn, WINDOW);
    drop(first);
    stage.round(vec![Message::CallersGone]);
    stage.cancels();
    let end = TurnEnd { outcome: None, ..TurnEnd::failed(lease_lost()) };
    let session = Arc::clone(&stage.session);
    stage.round(vec![Message::Results { session, results: vec![(turn.turn_id, end)] }]);
    let again = stage.run().await.remove(0);
    stage.yields(&again, 1);
    assert_eq!(second.messages.len(), 1);
}
