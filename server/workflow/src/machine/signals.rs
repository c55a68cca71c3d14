//! The signals that a run has not received yet, as derived from its journal.

use std::collections::BTreeMap;

use crate::{journal::Entry, state::RunState, value::Value};

/// The maximum number of names for which a run's state counts the unread signals.
const COUNTED_NAMES_MAX: usize = 64;

pub(super) fn count_unread(counts: &mut BTreeMap<String, u32>, name: &str) {
    if counts.len() < COUNTED_NAMES_MAX || counts.contains_key(name) {
        *counts.entry(name.to_owned()).or_default() += 1;
    }
}

/// A wait that has received a signal.
#[derive(Clone, Copy, Debug)]
struct Receipt {
    /// The number of the signal's entry.
    arrival: u64,
    since: i64,
    ended_at: i64,
}

#[derive(Debug, Default)]
pub(super) struct Signals {
    /// The unread signals, by name and by the number of their entry.
    unread: BTreeMap<(String, u64), Entry>,
    /// For each scope whose latest operation has received a signal, that signal and the number of its entry. Only
    /// format 1 needs this, because it gave signals to waits that had already lost a race.
    latest: BTreeMap<String, (u64, Entry)>,
    /// The latest receipt of each signal.
    receipts: BTreeMap<String, Receipt>,
    counts: BTreeMap<String, u32>,
    bytes: u64,
    has_delivered: bool,
    /// When the latest signal arrived.
    latest_at: i64,
}

impl Signals {
    pub(super) fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    pub(super) fn count_into(&self, state: &mut RunState) {
        state.unread_signals = u32::try_from(self.unread.len()).unwrap_or(u32::MAX);
        state.unread_bytes = self.bytes;
        let counts = self.counts.iter().take(COUNTED_NAMES_MAX);
        if !counts.clone().eq(&state.unread) {
            state.unread = counts.map(|(name, count)| (name.clone(), *count)).collect();
        }
    }

    /// Returns the entry of the oldest unread signal with this name.
    pub(super) fn arrival(&self, name: &str) -> Option<u64> {
        self.first_key(name).map(|key| key.1)
    }

    /// Returns the time of that signal.
    pub(super) fn arrived_at(&self, name: &str) -> Option<i64> {
        self.unread.get(self.first_key(name)?).map(|signal| signal.at)
    }

    /// Returns true if an unread signal arrived before this entry.
    pub(super) fn precede(&self, number: u64) -> bool {
        self.counts.keys().any(|name| self.arrival(name).is_some_and(|it| it < number))
    }

    /// Returns true if a signal is unread, and one has arrived after this time.
    pub(super) fn has_any_after(&self, time: i64) -> bool {
        !self.is_empty() && self.latest_at > time
    }

    /// Returns an unread signal, and a later one that another branch has received while the first one's listener was busy.
    pub(super) fn find_overtaken(&self) -> Option<(&str, &str)> {
        let (later, latest) = self.receipts.iter().max_by_key(|(_, it)| it.arrival)?;
        let is_overtaken = |name: &&String| {
            // A function that waits for the two in sequence has only ignored a repeated signal.
            let is_parallel = |it: &Receipt| latest.since <= it.since || latest.since < it.ended_at;
            self.receipts.get(*name).is_some_and(is_parallel)
                && self.arrival(name).is_some_and(|it| it < latest.arrival)
        };
        Some((self.counts.keys().find(is_overtaken)?, later))
    }

    fn first_key(&self, name: &str) -> Option<&(String, u64)> {
        let (key, _) = self.unread.range((name.to_owned(), 0)..).next()?;
        (key.0 == name).then_some(key)
    }

    /// Returns the value and the sender of the oldest unread signal with this name.
    pub(super) fn peek(&self, name: &str) -> Option<(Value, String)> {
        let signal = self.unread.get(self.first_key(name)?)?;
        Some((signal.value.clone()?, signal.by.clone()))
    }

    /// Returns the unread signals by the numbers of their entries.
    pub(super) fn into_unread(self) -> BTreeMap<u64, Entry> {
        self.unread.into_iter().map(|((_, number), entry)| (number, entry)).collect()
    }

    /// Returns true if the function has received any signal since its last restart.
    pub(super) fn has_delivered(&self) -> bool {
        self.has_delivered
    }

    pub(super) fn add(&mut self, number: u64, signal: Entry) {
        self.latest_at = self.latest_at.max(signal.at);
        self.bytes += signal.value.as_ref().map_or(0, Value::size);
        *self.counts.entry(signal.name.clone()).or_default() += 1;
        self.unread.insert((signal.name.clone(), number), signal);
    }

    /// Applies an entry of an operation. If it has received a signal, returns the number of the signal's entry.
    pub(super) fn on_operation(&mut self, entry: &Entry) -> Option<u64> {
        let scope = entry.name.rfind('/').map(|at| &entry.name[..=at]);
        if let Some(scope) = scope {
            self.latest.remove(scope);
        }
        let (number, signal) = entry.has_received_signal().then(|| self.take(&entry.target))??;
        let receipt = Receipt { arrival: number, since: entry.since, ended_at: entry.at };
        self.receipts.insert(entry.target.clone(), receipt);
        self.latest.extend(
            scope.filter(|_| !entry.ordered).map(|scope| (scope.to_owned(), (number, signal))),
        );
        Some(number)
    }

    /// Removes the oldest unread signal with this name, and returns it with the number of its entry.
    pub(super) fn take(&mut self, name: &str) -> Option<(u64, Entry)> {
        let key = self.first_key(name)?.clone();
        let signal = self.unread.remove(&key)?;
        self.has_delivered = true;
        self.bytes -= signal.value.as_ref().map_or(0, Value::size);
        match self.counts.get_mut(name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.counts.remove(name)),
        }
        Some((key.1, signal))
    }

    /// Makes the signals unread again that the losers of a race have just received. They would be lost otherwise.
    pub(super) fn on_race(&mut self, race: &str, winner: &str) {
        let prefix = format!("{race}/");
        let of_winner = format!("{race}/{winner}/");
        let scopes = self.latest.range(prefix.clone()..).map(|(scope, _)| scope);
        // A deeper scope, such as an earlier round of a loop, may have used its signal long ago.
        let losers: Vec<String> = (scopes.take_while(|scope| scope.starts_with(&prefix)))
            .filter(|scope| **scope != of_winner && scope[prefix.len()..].matches('/').count() == 1)
            .cloned()
            .collect();
        for scope in losers {
            if let Some((number, signal)) = self.latest.remove(&scope) {
                self.add(number, signal);
            }
        }
    }
}
