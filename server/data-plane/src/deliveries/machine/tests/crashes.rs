//! A randomised simulation of a shard's deliveries. Owners crash between a commit, a delivery, the row's deletion and
//! its confirmation. Targets reject calls, or their replies are lost. Every row must be applied once, in order per
//! source and target, and then deleted.

use std::collections::{BTreeMap, HashSet};

use super::*;

/// A small deterministic random number generator (xorshift64*).
struct Rng(u64);

impl Rng {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % sides
    }
}

struct World {
    stage: Fixture,
    rng: Rng,
    /// The simulated store: rows by (due time, sequence number).
    rows: BTreeMap<(i64, u64), (String, Item)>,
    next: u64,
    /// Committed rows that have not been passed to the machine yet.
    committed: Vec<(String, u64, Output)>,
    /// The rows that were applied, in order, per source and target.
    applied: BTreeMap<(String, String), Vec<u64>>,
    known: HashSet<u64>,
    /// The predecessor that each attempt named when it was sent.
    predecessors: BTreeMap<u64, u64>,
    /// A page that has been read, and has not reached the machine yet.
    page: Option<Page>,
    delayed: HashSet<u64>,
    under_way: Vec<u64>,
    ends: Vec<(u64, u64)>,
    reads: Vec<(u64, (Millis, u64), Millis)>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut stage =
            Fixture { window: if seed.is_multiple_of(3) { 0 } else { 8 }, ..Fixture::new() };
        // In every second world, only about twenty rows fit into memory.
        stage.machine.stored.bytes_max =
            if seed.is_multiple_of(2) { 8_000 } else { ROWS_BYTES_MAX };
        Self {
            stage,
            predecessors: BTreeMap::new(),
            page: None,
            rng: Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            rows: BTreeMap::new(),
            next: 1,
            committed: Vec::new(),
            applied: BTreeMap::new(),
            known: HashSet::new(),
            delayed: HashSet::new(),
            under_way: Vec::new(),
            ends: Vec::new(),
            reads: Vec::new(),
        }
    }

    fn step(&mut self) {
        match self.rng.roll(14) {
            0..=2 => self.commit(),
            3..=4 => self.notify_commits(),
            5..=7 => self.target_answers(),
            8..=9 => self.delete_row(),
            10..=11 => self.read_page(),
            12 => self.stage.advance(40),
            _ if self.rng.roll(12) == 0 => self.owner_dies(),
            _ => {}
        }
        self.collect();
    }

    /// Commits a turn. The machine is notified later, or never.
    fn commit(&mut self) {
        let source = format!("s{}", self.rng.roll(2));
        for _ in 0..=self.rng.roll(3) {
            let sequence = self.next;
            let target = format!("t{}", self.rng.roll(3));
            self.next += 1;
            let delayed = self.rng.roll(5) == 0;
            let due_at = if delayed { self.stage.now.wall.plus(100) } else { Millis(0) };
            if delayed {
                self.delayed.insert(sequence);
            }
            let item = call(&target, &sequence.to_string());
            self.rows.insert((due_at.0, sequence), (source.clone(), item.clone()));
            self.committed.push((source.clone(), sequence, Output { due_at, item }));
        }
    }

    fn notify_commits(&mut self) {
        for (source, sequence, output) in std::mem::take(&mut self.committed) {
            let now = self.stage.now;
            self.stage.machine.add_outputs(
                SHARD,
                &actor(&source),
                Some(sequence),
                vec![output],
                now,
            );
        }
    }

    fn target_answers(&mut self) {
        if self.under_way.is_empty() {
            return;
        }
        let at = self.rng.roll(u64::try_from(self.under_way.len()).expect("few"));
        let ticket = self.under_way.swap_remove(usize::try_from(at).expect("few"));
        let after = self.predecessors[&ticket];
        let refused = self.rng.roll(5) == 0 || (after != 0 && !self.known.contains(&after));
        if let Some(flight) = self.stage.machine.attempt(ticket, self.stage.now)
            && !refused
        {
            let Item::Call(call) = flight.item else { panic!("only calls here") };
            let id = call.request_id.clone();
            let pair = (flight.source.key.to_string(), call.target.key.to_string());
            if self.known.insert(id_hash(&id)) {
                self.applied.entry(pair).or_default().push(id.parse().expect("a number"));
            }
        }
        let reply_lost = refused || self.rng.roll(6) == 0;
        let outcome = if reply_lost { error(ErrorKind::OutcomeUnknown) } else { ok() };
        self.stage.answer(ticket, &outcome);
    }

    fn delete_row(&mut self) {
        if self.ends.is_empty() {
            return;
        }
        let (ticket, sequence) = self.ends.remove(0);
        self.rows.retain(|(_, at), _| *at != sequence);
        let durable = (self.rng.roll(6) > 0).then_some(());
        let now = self.stage.now;
        self.stage.machine.on_row_deleted(ticket, durable, now, &mut self.stage.fx);
    }

    fn read_page(&mut self) {
        if let Some(page) = self.page.take() {
            return self.stage.read(page);
        }
        if self.reads.is_empty() {
            return;
        }
        let (number, after, until) = self.reads.remove(0);
        let after = (after.0.0, after.1);
        let due = self.rows.iter().filter(|((due, at), _)| (*due, *at) > after && *due <= until.0);
        let rows: Vec<StoredRow> = due
            .take(4)
            .map(|((due, sequence), (key, item))| StoredRow {
                key: key.clone(),
                sequence: *sequence,
                due_at: Millis(*due),
                item: item.encode(),
            })
            .collect();
        let more = rows.len() == 4;
        let next_due = self.rows.keys().map(|(due, _)| *due).find(|due| *due > until.0).map(Millis);
        self.page = Some(Page { number, rows, more, next_due });
    }

    /// Crashes the owner. Attempts and deletions in flight may still take effect before the next owner reads the rows.
    fn owner_dies(&mut self) {
        while !self.under_way.is_empty() && self.rng.roll(2) == 0 {
            self.target_answers();
        }
        self.collect();
        if self.rng.roll(2) == 0 {
            self.delete_row();
        }
        let crashed = std::mem::take(&mut self.stage.machine);
        self.stage.machine.stored.bytes_max = crashed.stored.bytes_max;
        self.stage.fx.clear();
        self.page = None;
        self.committed.clear();
        self.under_way.clear();
        self.ends.clear();
        self.reads.clear();
        self.stage.open();
    }

    fn collect(&mut self) {
        for (ticket, _) in self.stage.sent() {
            let attempt = self.stage.machine.attempt(ticket, self.stage.now).expect("in flight");
            self.predecessors.insert(ticket, attempt.after);
            self.under_way.push(ticket);
        }
        for effect in std::mem::take(&mut self.stage.fx) {
            match effect {
                Effect::DeleteRow { ticket, sequence, dead, .. } => {
                    assert!(dead.is_none(), "no delivery should be abandoned: {dead:?}");
                    self.ends.push((ticket, sequence));
                }
                Effect::Read { number, after, until, .. } => {
                    self.reads.push((number, after, until));
                }
                _ => {}
            }
        }
    }
}

#[test]
fn every_row_is_applied_once_in_order_and_goes() {
    for seed in 1..=300 {
        let mut world = World::new(seed);
        for _ in 0..400 {
            world.step();
        }
        world.notify_commits();
        for _ in 0..20_000 {
            if world.rows.is_empty() {
                break;
            }
            world.target_answers();
            world.delete_row();
            world.read_page();
            world.stage.advance(20);
            world.collect();
        }
        assert!(world.rows.is_empty(), "seed {seed}: rows remain: {:?}", world.rows.keys());
        let applied: usize = world.applied.values().map(Vec::len).sum();
        assert_eq!(applied, usize::try_from(world.next).expect("few") - 1, "seed {seed}");
        for (pair, applied) in &world.applied {
            // Delayed rows are delivered when they are due. All other rows follow the commit order.
            let plain = applied.iter().copied().filter(|at| !world.delayed.contains(at));
            let plain: Vec<u64> = plain.collect();
            assert!(plain.is_sorted(), "seed {seed}: {pair:?} out of order: {applied:?}");
        }
    }
}
