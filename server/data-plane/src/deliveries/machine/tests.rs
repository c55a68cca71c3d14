//! Tests of the delivery machine's ordering, limits and retries, and their shared fixture.

mod back_pressure;
mod confirmations;
mod crashes;
mod waiting;
mod windows;

use callboard_types::ErrorKind;

use super::*;
use crate::{
    call::{Metadata, Payload, Reply, id_hash},
    deliveries::{BroadcastItem, CallItem, Item, result::UNKNOWN_TARGET_TIMEOUT_MS},
};

const SHARD: TypeShard = (1, 0);
const WALL: Millis = Millis(1_700_000_000_000);

fn actor(key: &str) -> ActorId {
    ActorId::parse("default", "Counter", key).expect("a valid name")
}

fn call(target: &str, id: &str) -> Item {
    Item::Call(Box::new(CallItem {
        target: actor(target),
        action: "add".into(),
        argument: Payload::default(),
        request_id: id.into(),
        created_at: WALL,
        metadata: Metadata::new(),
        hops: Vec::new(),
        chain: Vec::new(),
    }))
}

fn at_once(item: Item) -> Output {
    Output { due_at: Millis(0), item }
}

fn ok() -> Outcome {
    Ok(Reply::default())
}

fn error(kind: ErrorKind) -> Outcome {
    Err(CallError::new(kind, "no"))
}

/// A test fixture: a delivery machine with a manual clock and the effects that it has produced.
struct Fixture {
    machine: Deliveries,
    now: Now,
    fx: Vec<Effect>,
    /// The window that every target supports.
    window: usize,
}

impl Fixture {
    /// Creates a fixture with one open, empty shard.
    fn new() -> Self {
        let mut stage = Self {
            machine: Deliveries::default(),
            now: Now { tick: Tick(1_000_000), wall: WALL, offset_ms: 0 },
            fx: Vec::new(),
            window: 0,
        };
        stage.open();
        let number = stage.reads()[0];
        stage.read(Page { number, ..Page::default() });
        stage
    }

    fn open(&mut self) {
        let names = ("default".into(), "Counter".into());
        self.machine.open(SHARD, Epoch(1), names, self.now, &mut self.fx);
    }

    fn read(&mut self, page: Page) {
        self.machine.read(SHARD, page, self.now, &mut self.fx);
    }

    /// Takes the pending page reads and returns their pass numbers.
    fn reads(&mut self) -> Vec<u64> {
        let read = |effect: &Effect| match effect {
            Effect::Read { number, .. } => Some(*number),
            _ => None,
        };
        let reads = self.fx.iter().filter_map(read).collect();
        self.fx.retain(|effect| read(effect).is_none());
        reads
    }

    fn fresh(&mut self, source: &str, first: Option<u64>, items: Vec<Item>) {
        let outputs = items.into_iter().map(at_once).collect();
        self.machine.add_outputs(SHARD, &actor(source), first, outputs, self.now);
    }

    fn advance(&mut self, millis: u64) {
        self.now.tick = self.now.tick.plus_millis(millis);
        self.now.wall = self.now.wall.plus(i64::try_from(millis).expect("small"));
    }

    /// Starts the due attempts and returns them as (ticket, request id).
    fn sent(&mut self) -> Vec<(u64, String)> {
        self.machine.poll(self.now, &mut self.fx);
        let mut sent = Vec::new();
        self.fx.retain(|effect| match effect {
            Effect::Send { ticket } => {
                sent.push(*ticket);
                false
            }
            _ => true,
        });
        sent.iter().for_each(|ticket| self.machine.allow_window(*ticket, self.window));
        let id = |ticket: u64| {
            let flight = self.machine.attempt(ticket, self.now).expect("it is under way");
            (ticket, flight.item.id().to_owned())
        };
        sent.into_iter().map(id).collect()
    }

    fn ids(&mut self) -> Vec<String> {
        self.sent().into_iter().map(|(_, id)| id).collect()
    }

    fn answer(&mut self, ticket: u64, outcome: &Outcome) {
        self.machine.on_result(ticket, outcome, self.now, &mut self.fx);
    }

    /// Takes the pending row deletions, as (ticket, sequence number, dead-letter error).
    fn ends(&mut self) -> Vec<(u64, u64, Option<ErrorKind>)> {
        let end = |effect: &Effect| match effect {
            Effect::DeleteRow { ticket, sequence, dead, .. } => {
                Some((*ticket, *sequence, dead.as_ref().map(|dead| dead.error.kind)))
            }
            _ => None,
        };
        let ends = self.fx.iter().filter_map(end).collect();
        self.fx.retain(|effect| end(effect).is_none());
        ends
    }

    fn done(&mut self, ticket: u64) {
        self.machine.on_row_deleted(ticket, Some(()), self.now, &mut self.fx);
    }
}

#[test]
fn the_next_row_of_a_pair_waits_for_the_one_before_and_other_pairs_do_not() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1"), call("x", "2"), call("y", "3")]);
    stage.fresh("b", Some(4), vec![call("x", "4")]);
    let sent = stage.sent();
    let ids: Vec<&str> = sent.iter().map(|(_, id)| id.as_str()).collect();
    assert_eq!(ids, ["1", "3", "4"]);
    stage.answer(sent[0].0, &error(ErrorKind::MailboxFull));
    assert!(stage.sent().is_empty(), "the first one is to be tried again");
    stage.advance(30);
    let again = stage.sent();
    assert_eq!(again[0].1, "1");
    stage.answer(again[0].0, &ok());
    assert_eq!(stage.ids(), ["2"], "it need not wait for its predecessor's row to be gone");
}

#[test]
fn a_pipe_whose_action_crashed_is_retried_only_if_the_target_did_not_store_the_error() {
    let crash = callboard_transport::status::from_proto(callboard_proto::types::v1::CallError {
        from_actor: true,
        crashed: true,
        ..Default::default()
    });
    let temporary = crash.clone().with(callboard_types::error::MARK_TRY_AGAIN, "");
    for (error, attempts) in [(crash, 0), (temporary, 1)] {
        let Item::Call(mut piped) = call("x", "1") else { panic!("a call") };
        piped.hops.push(crate::call::Hop { actor: actor("a"), action: "debit".into() });
        let mut stage = Fixture::new();
        stage.fresh("a", Some(1), vec![Item::Call(piped)]);
        let sent = stage.sent();
        stage.answer(sent[0].0, &Err(error));
        stage.advance(60_000);
        assert_eq!(stage.sent().len(), attempts);
    }
}

#[test]
fn a_timer_that_is_replaced_during_an_attempt_is_not_retried() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("a", "1"), call("a", "2")]);
    let sent = stage.sent();
    let drop_timer = |stage: &mut Fixture, id: &str, sequence| {
        let row = (sequence, |other: &str| other == id);
        stage.machine.drop_timer(SHARD, &actor("a"), row, stage.now, &mut stage.fx);
    };
    drop_timer(&mut stage, "1", 1);
    stage.answer(sent[0].0, &error(ErrorKind::InvalidArgumentPayload));
    assert!(matches!(stage.ends()[..], [(_, 1, None)]));
    let sent = stage.sent();
    drop_timer(&mut stage, "another call", 2);
    stage.answer(sent[0].0, &error(ErrorKind::InvalidArgumentPayload));
    assert!(stage.ends().is_empty(), "the next row is retried as usual");
}

#[test]
fn only_a_call_whose_action_failed_can_be_cancelled_before_its_retry() {
    let Item::Call(mut piped) = call("x", "1") else { panic!("a call") };
    piped.hops.push(crate::call::Hop { actor: actor("a"), action: "debit".into() });
    for (item, kind, is_cancelled) in [
        (call("x", "1"), ErrorKind::InvalidArgumentPayload, true),
        (call("x", "1"), ErrorKind::OutcomeUnknown, false),
        (Item::Call(piped), ErrorKind::InvalidArgumentPayload, false),
    ] {
        let mut stage = Fixture::new();
        stage.fresh("a", Some(1), vec![item]);
        let sent = stage.sent();
        assert_eq!(stage.machine.cancel_retry(SHARD, 1, stage.now, &mut stage.fx), None);
        stage.answer(sent[0].0, &error(kind));
        let ticket = stage.machine.cancel_retry(SHARD, 1, stage.now, &mut stage.fx);
        assert_eq!(ticket.is_some(), is_cancelled);
        assert_eq!(stage.ends().pop(), ticket.map(|(ticket, _)| (ticket, 1, None)));
        stage.advance(60_000);
        assert_eq!(stage.sent().is_empty(), is_cancelled);
    }
}

#[test]
fn delivery_is_confirmed_only_after_its_row_is_deleted() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1")]);
    let sent = stage.sent();
    stage.answer(sent[0].0, &ok());
    let [(ticket, 1, None)] = stage.ends()[..] else { panic!("one row ended") };
    assert!(stage.sent().is_empty() && stage.fx.is_empty());
    stage.machine.on_row_deleted(ticket, None, stage.now, &mut stage.fx);
    let again = stage.ends();
    assert_eq!(again.len(), 1, "a deletion with an unknown result is written again");
    stage.done(again[0].0);
    match &stage.fx[..] {
        [Effect::Confirm { target, confirmed }] => {
            assert_eq!((target, confirmed.request_id.as_str()), (&actor("x"), "1"));
            assert!(!confirmed.restamped);
        }
        other => panic!("expected a confirmation: {other:?}"),
    }
}

#[test]
fn dead_letter_is_not_confirmed_to_its_target() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1")]);
    let sent = stage.sent();
    stage.answer(sent[0].0, &error(ErrorKind::TurnCrashedHost));
    let [(ticket, 1, Some(_))] = stage.ends()[..] else { panic!("expected a dead letter") };
    stage.done(ticket);
    assert!(stage.sent().is_empty() && stage.fx.is_empty(), "a retry must still find it");
}

#[test]
fn undeliverable_row_becomes_a_dead_letter_and_does_not_block_its_queue() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1"), call("x", "2")]);
    let sent = stage.sent();
    stage.answer(sent[0].0, &error(ErrorKind::InvalidArgument));
    assert_eq!(stage.ends()[0].2, Some(ErrorKind::InvalidArgument));
    assert_eq!(stage.ids(), ["2"]);
    stage.machine.reload(SHARD, stage.now, &mut stage.fx);
    let number = stage.reads()[0];
    let junk = StoredRow {
        key: "a".into(),
        sequence: 9,
        due_at: Millis(0),
        item: bytes::Bytes::from_static(b"\x63junk"),
    };
    stage.read(Page { number, rows: vec![junk], ..Page::default() });
    assert_eq!(stage.ends()[0].1, 9, "a row that cannot be read is a dead letter");
}

#[test]
fn an_unknown_type_is_tried_while_views_may_lag_and_no_host_for_days() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1"), call("y", "2")]);
    let mut died = None;
    for _ in 0..1_000 {
        for (ticket, id) in stage.sent() {
            let kind = if id == "1" { ErrorKind::UnknownType } else { ErrorKind::NoHost };
            stage.answer(ticket, &error(kind));
        }
        if let Some((_, 1, kind)) = stage.ends().first() {
            died = Some((*kind, stage.now.tick));
        }
        stage.advance(20);
    }
    let (kind, at) = died.expect("it was given up");
    assert_eq!(kind, Some(ErrorKind::UnknownType));
    assert!(at >= Tick(1_000_000).plus_millis(UNKNOWN_TARGET_TIMEOUT_MS));
    let days = u64::try_from(limits::DELIVERY_AGE_MAX_MS).expect("positive");
    stage.advance(days);
    let sent = stage.sent();
    let late = stage.machine.attempt(sent[0].0, stage.now).expect("under way");
    assert_eq!(late.created_at, stage.now.wall, "an old row's attempts carry their own time");
    stage.answer(sent[0].0, &error(ErrorKind::NoHost));
    assert_eq!(stage.ends()[0].2, Some(ErrorKind::NoHost), "after three days it is given up");
}

#[test]
fn delayed_outputs_wait_in_the_store_or_in_memory_without_blocking_others() {
    let mut stage = Fixture::new();
    let later = |id: &str| Output { due_at: WALL.plus(500), item: call("x", id) };
    let outputs = vec![later("1"), at_once(call("x", "2"))];
    stage.machine.add_outputs(SHARD, &actor("a"), Some(1), outputs, stage.now);
    let outputs = vec![later("3"), at_once(call("x", "4"))];
    stage.machine.add_outputs(SHARD, &actor("v"), None, outputs, stage.now);
    assert_eq!(stage.ids(), ["2", "4"]);
    assert!(stage.machine.next_wake(stage.now) <= stage.now.tick.plus_millis(500));
    stage.advance(499);
    assert!(stage.ids().is_empty() && stage.reads().is_empty());
    stage.advance(1);
    stage.sent();
    let number = stage.reads()[0];
    let row = |sequence, due_at, id| {
        let item = call("x", id).encode();
        StoredRow { key: "a".into(), sequence, due_at, item }
    };
    let rows = vec![row(2, Millis(0), "2"), row(1, WALL.plus(500), "1")];
    stage.read(Page { number, rows, ..Page::default() });
    let flying: Vec<String> = stage.ids();
    assert!(flying.is_empty(), "earlier rows of the same queues are in flight: {flying:?}");
}

#[test]
fn an_empty_shard_delivers_its_first_row_without_a_scan() {
    let mut stage = Fixture::new();
    stage.machine.open_empty(SHARD, Epoch(2), ("default".into(), "Counter".into()));
    stage.fresh("a", Some(1), vec![call("x", "first")]);
    assert_eq!(stage.ids(), ["first"]);
    assert!(stage.reads().is_empty());
}

#[test]
fn a_row_that_a_scan_reads_before_its_commit_is_reported_is_sent_once() {
    let mut stage = Fixture::new();
    stage.machine.reload(SHARD, stage.now, &mut stage.fx);
    let number = stage.reads()[0];
    let item = call("x", "1").encode();
    let rows = vec![StoredRow { key: "a".into(), sequence: 1, due_at: Millis(0), item }];
    stage.read(Page { number, rows, ..Page::default() });
    stage.fresh("a", Some(1), vec![call("x", "1"), call("x", "2")]);
    let sent = stage.sent();
    stage.answer(sent[0].0, &ok());
    assert_eq!(stage.ids(), ["2"]);
}

#[test]
fn memory_is_bounded_and_what_does_not_fit_is_read_later_in_order() {
    let mut stage = Fixture::new();
    let count = u64::try_from(QUEUE_ROWS_MAX).expect("small") + 10;
    for sequence in 1..=count {
        stage.fresh("a", Some(sequence), vec![call("x", &sequence.to_string())]);
    }
    let mut delivered = Vec::new();
    for _ in 0..3 * count {
        for (ticket, id) in stage.sent() {
            delivered.push(id.parse::<u64>().expect("a number"));
            stage.answer(ticket, &ok());
        }
        for (ticket, ..) in stage.ends() {
            stage.done(ticket);
        }
        for number in stage.reads() {
            let done = u64::try_from(delivered.len()).expect("few");
            let rows = (done + 1..=count).map(|sequence| StoredRow {
                key: "a".into(),
                sequence,
                due_at: Millis(0),
                item: call("x", &sequence.to_string()).encode(),
            });
            stage.read(Page { number, rows: rows.collect(), ..Page::default() });
        }
        stage.advance(10);
    }
    assert!(delivered.iter().copied().eq(1..=count), "{delivered:?}");
}

#[test]
fn paused_queues_are_evicted_for_new_rows_and_read_again() {
    let mut stage = Fixture::new();
    let count = u64::try_from(ROWS_HELD_MAX).expect("fits") + 1;
    for sequence in 1..count {
        let id = sequence.to_string();
        stage.fresh("a", Some(sequence), vec![call(&format!("t{id}"), &id)]);
        for (ticket, _) in stage.sent() {
            stage.answer(ticket, &error(ErrorKind::NoHost));
        }
    }
    assert_eq!(stage.machine.stored.rows, ROWS_HELD_MAX);
    stage.fresh("a", Some(count), vec![call("new", "new")]);
    assert_eq!(stage.ids(), ["new"], "a queue that waits for a host was evicted");
    assert_eq!(stage.machine.stored.rows, ROWS_HELD_MAX);
    stage.advance(60_000);
    stage.sent();
    assert_eq!(stage.reads().len(), 1, "the evicted queue is read again");
}

#[test]
fn closing_a_shard_drops_its_rows_and_ignores_attempts_in_flight() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1"), call("x", "2"), call("y", "3")]);
    stage.fresh("v", None, vec![call("x", "memory")]);
    let sent = stage.sent();
    stage.answer(sent[1].0, &ok());
    stage.machine.close(SHARD);
    stage.answer(sent[0].0, &ok());
    let (ticket, ..) = stage.ends()[0];
    stage.done(ticket);
    assert!(stage.sent().is_empty() && stage.ends().is_empty() && stage.fx.is_empty());
    assert_eq!((stage.machine.stored.rows, stage.machine.stored.bytes), (0, 0));
    assert_eq!(stage.machine.memory.rows, 1, "this node still delivers the output without a row");
}

#[test]
fn without_a_lease_nothing_is_attempted() {
    let mut stage = Fixture::new();
    stage.machine.pause(true);
    stage.fresh("a", Some(1), vec![call("x", "1")]);
    assert!(stage.sent().is_empty());
    stage.machine.pause(false);
    assert_eq!(stage.ids(), ["1"]);
}

#[test]
fn messages_of_one_channel_keep_their_order_and_need_no_confirmation() {
    let mut stage = Fixture::new();
    let broadcast = |id: &str| {
        Item::Broadcast(Box::new(BroadcastItem {
            channel: "news".into(),
            payload: Payload::default(),
            id: id.into(),
            created_at: WALL,
            metadata: Metadata::new(),
        }))
    };
    stage.fresh("a", Some(1), vec![broadcast("1"), broadcast("2")]);
    let sent = stage.sent();
    assert_eq!(sent.len(), 1);
    stage.answer(sent[0].0, &ok());
    let (ticket, ..) = stage.ends()[0];
    stage.done(ticket);
    assert_eq!(stage.ids(), ["2"]);
    assert!(stage.fx.is_empty());
}
