//! Tests of one shard's broadcast scans, with a simulated store and owners that crash.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

/// The stored data of a shard: its message rows and its actors' outcomes.
#[derive(Default)]
struct Shard {
    /// The pending messages, as (message, cursor) by sequence number.
    rows: BTreeMap<u64, (u32, String)>,
    done: BTreeSet<u32>,
    keys: BTreeSet<String>,
    /// How often each actor ran each message.
    ran: BTreeMap<(String, u32), u32>,
    /// The retained outcomes.
    kept: BTreeSet<(String, u32)>,
    /// The order in which each actor ran messages.
    order: BTreeMap<String, Vec<u32>>,
}

impl Shard {
    fn record(&mut self, message: u32) {
        let sequence = u64::from(message) + 1;
        if !self.done.contains(&message) {
            self.rows.entry(sequence).or_insert((message, String::new()));
        }
    }

    fn read(&self, after: u64) -> Vec<MessageRow<u32>> {
        let rows = self.rows.range(after + 1..).take(ROWS_PAGE);
        rows.map(|(sequence, (message, cursor))| MessageRow {
            id: message.to_string(),
            sequence: *sequence,
            cursor: cursor.clone(),
            message: *message,
        })
        .collect()
    }

    fn page(&self, after: &str) -> Vec<String> {
        let above = self.keys.iter().filter(|key| key.as_str() > after);
        above.take(KEYS_PAGE).cloned().collect()
    }

    fn row(&mut self, id: &str) -> u64 {
        let found = self.rows.iter().find(|(_, (message, _))| message.to_string() == id);
        *found.expect("only pending messages are written").0
    }

    fn run(&mut self, key: &str, message: u32) {
        if self.kept.insert((key.to_owned(), message)) {
            *self.ran.entry((key.to_owned(), message)).or_default() += 1;
            self.order.entry(key.to_owned()).or_default().push(message);
        }
    }
}

/// One owner of the shard.
struct Owner {
    scanner: Scanner<u32>,
    /// The requested operations that have not been executed yet.
    open: VecDeque<ScanEffect<u32>>,
    budget: usize,
}

impl Owner {
    fn new() -> Self {
        Self { scanner: Scanner::new(), open: VecDeque::new(), budget: 40 }
    }

    fn step(&mut self, now: Tick) {
        let mut asks = Vec::new();
        self.scanner.step(now, &mut self.budget, &mut asks);
        self.open.extend(asks);
    }

    /// Executes one of the requested operations.
    fn execute_one(&mut self, shard: &mut Shard, pick: usize, fails: bool, now: Tick) {
        if self.open.is_empty() {
            return;
        }
        let deliveries = self.open.iter().all(|ask| matches!(ask, ScanEffect::Deliver(..)));
        // The reads and writes of one shard complete in order. Deliveries complete in any order.
        let at = if deliveries { pick % self.open.len() } else { 0 };
        let mut asks = Vec::new();
        match self.open.remove(at).expect("it is not empty") {
            ScanEffect::Rows(after) => {
                let rows = shard.read(after);
                let last = rows.last().map_or(0, |row| row.sequence);
                self.scanner.on_rows((last, rows.len() == ROWS_PAGE), rows);
            }
            ScanEffect::Begin(_) => self.scanner.on_begun(1),
            ScanEffect::Keys(scan, after) => self.scanner.on_keys(scan, shard.page(&after)),
            ScanEffect::Deliver(stop, key, message) => {
                self.budget += 1;
                if !fails {
                    shard.run(&key, message);
                }
                self.scanner.on_ended(stop, !fails, now);
            }
            ScanEffect::Advance(scan, id, cursor) => {
                let row = shard.row(&id);
                shard.rows.get_mut(&row).expect("it is live").1 = cursor;
                self.scanner.on_written(scan, true, &mut asks);
            }
            ScanEffect::Done(scan, id) => {
                let row = shard.row(&id);
                let (message, _) = shard.rows.remove(&row).expect("it is live");
                shard.done.insert(message);
                self.scanner.on_written(scan, true, &mut asks);
            }
            ScanEffect::Confirm(message, keys) => {
                for key in keys {
                    shard.kept.remove(&(key.to_string(), message));
                }
            }
        }
        for ask in asks.into_iter().rev() {
            self.open.push_front(ask);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Despite owner crashes and failed deliveries, every actor runs every message exactly once and in order.
    #[test]
    fn every_actor_gets_every_message_once_and_in_order(
        actors in 0_usize..400,
        steps in prop::collection::vec((0_u8..100, any::<usize>()), 1..1_000),
    ) {
        let mut shard = Shard {
            keys: (0..actors).map(|number| format!("k{number:04}")).collect(),
            ..Shard::default()
        };
        let mut owner = Owner::new();
        let mut published = 0;
        let mut now = Tick(1);
        let mut died = false;
        for (what, pick) in steps {
            match what {
                0..3 => {
                    shard.record(published);
                    published += 1;
                    owner.scanner.on_recorded();
                }
                3 => {
                    owner = Owner::new();
                    died = true;
                }
                4..10 => owner.execute_one(&mut shard, pick, true, now),
                10..12 => now = now.plus_millis(1_000),
                _ => owner.execute_one(&mut shard, pick, false, now),
            }
            owner.step(now);
        }
        for _ in 0..2_000_000 {
            if owner.scanner.is_idle() && owner.open.is_empty() {
                break;
            }
            owner.execute_one(&mut shard, 0, false, now);
            now = now.plus_millis(20);
            owner.step(now);
        }
        prop_assert!(owner.scanner.is_idle() && shard.rows.is_empty());
        prop_assert_eq!(owner.scanner.waiting(), 0);
        prop_assert_eq!(shard.ran.len(), actors * published as usize);
        prop_assert!(shard.ran.values().all(|times| *times == 1));
        prop_assert!(shard.order.values().all(|order| order.is_sorted()));
        // Confirmations are best effort: those that a crashed owner had not sent are lost.
        prop_assert!(died || shard.kept.is_empty());
    }
}

#[test]
fn a_delivery_that_fails_for_now_is_tried_again_after_a_pause() {
    let mut scanner = Scanner::new();
    let mut budget = 10;
    let mut asks = Vec::new();
    let now = Tick(1);
    scanner.step(now, &mut budget, &mut asks);
    let row = MessageRow { id: "m".into(), sequence: 1, cursor: String::new(), message: () };
    scanner.on_rows((1, false), vec![row]);
    scanner.step(now, &mut budget, &mut asks);
    scanner.on_begun(2);
    scanner.step(now, &mut budget, &mut asks);
    scanner.on_keys(1, vec!["a".into()]);
    asks.clear();
    scanner.step(now, &mut budget, &mut asks);
    let stops: Vec<ScanStep> = asks
        .drain(..)
        .filter_map(|ask| if let ScanEffect::Deliver(stop, ..) = ask { Some(stop) } else { None })
        .collect();
    assert_eq!((stops.len(), budget), (2, 8), "one delivery per subscribed action");
    scanner.on_ended(stops[0], true, now);
    scanner.on_ended(stops[1], false, now);
    scanner.step(now, &mut budget, &mut asks);
    assert!(asks.is_empty() && scanner.retry_at() > now && !scanner.is_idle());
    scanner.step(scanner.retry_at(), &mut budget, &mut asks);
    assert!(matches!(asks[..], [ScanEffect::Deliver(stop, ..)] if stop == stops[1]));
}
