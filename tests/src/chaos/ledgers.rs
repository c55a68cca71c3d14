//! Reads the final state of the ledgers, and records it in the history.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use super::{
    Error, RECOVERY_MAX,
    actors::{self, LEDGER},
    client::Shared,
    history::{CallKind, Entry, Event, Recorder, Reply},
};
use crate::check::Ledger;

/// The interval for polling a ledger that still lacks accepted adds.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Polls every ledger that was called until it contains all accepted adds or the time is up, and records its state.
/// Returns an error message for each ledger that could not be read.
pub async fn read(shared: &Shared, recorder: &Recorder, entries: &[Entry]) -> Vec<String> {
    let give_up = super::now() + RECOVERY_MAX;
    let mut findings = Vec::new();
    for (key, accepted) in expected(entries) {
        match read_one(shared, key, &accepted, give_up).await {
            Ok(ledger) => recorder.record(Event::Ledger {
                key: key.to_owned(),
                total: ledger.total,
                entries: ledger.entries.iter().map(|one| (one.add, one.amount)).collect(),
            }),
            Err(error) => findings.push(error.to_string()),
        }
    }
    findings
}

/// Returns the key of each ledger that was called, with the asynchronous adds that were accepted for it.
fn expected(entries: &[Entry]) -> BTreeMap<&str, BTreeSet<u64>> {
    let mut keys: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    let mut ledger_of = BTreeMap::new();
    for entry in entries {
        match &entry.event {
            Event::Call { call, actor, act: CallKind::Add { .. } | CallKind::Total, .. } => {
                let key = actor.strip_prefix(LEDGER).map(|key| key.trim_start_matches('/'));
                if let Some(key) = key {
                    ledger_of.insert(*call, key);
                    keys.entry(key).or_default();
                }
            }
            Event::Answer { call, reply: Reply::Accepted, .. } => {
                if let Some(key) = ledger_of.get(call) {
                    keys.entry(key).or_default().insert(*call);
                }
            }
            _ => {}
        }
    }
    keys
}

/// Polls one ledger until it contains all `accepted` adds or the deadline passes.
async fn read_one(
    shared: &Shared,
    key: &str,
    accepted: &BTreeSet<u64>,
    give_up: Instant,
) -> Result<Ledger, Error> {
    loop {
        let data = shared.read(actors::id(LEDGER, key), super::now() + RECOVERY_MAX).await?;
        let ledger = actors::ledger(&data)
            .ok_or_else(|| Error::failed(format!("the state of ledger {key} is corrupt")))?;
        let held: BTreeSet<u64> = ledger.entries.iter().map(|entry| entry.add).collect();
        if accepted.is_subset(&held) || super::now() > give_up {
            return Ok(ledger);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
