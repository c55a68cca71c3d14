//! The stored rows of the workflow and of the actor that it calls.

use std::{borrow::Cow, collections::BTreeMap};

use bytes::Bytes;
use callboard_data_plane::{
    activation::machine::Extension,
    deliveries::machine::{Page, StoredRow},
};
use callboard_statestore::{ActorCommit, ActorRecord, LogEntry, OutboxInsert};
use callboard_types::Millis;
use callboard_workflow::RunState;

/// The key of the only actor of the type `Wallet`. All other keys belong to the workflow `Flow`.
pub(super) const WALLET: &str = "w";

#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) rows: BTreeMap<String, ActorRecord>,
    pub(super) spilled: BTreeMap<String, Vec<Bytes>>,
    logs: BTreeMap<String, Vec<LogEntry>>,
    pub(super) inbox: BTreeMap<u64, (String, Bytes)>,
    pub(super) outbox: BTreeMap<u64, (String, OutboxInsert)>,
}

impl Store {
    pub(super) fn commit(&mut self, commit: ActorCommit, inbox_row: Option<(u64, Bytes)>) {
        let key = commit.id.key.to_string();
        self.inbox.extend(inbox_row.map(|(sequence, call)| (sequence, (key.clone(), call))));
        self.inbox.retain(|sequence, _| !commit.inbox_done.contains(sequence));
        self.outbox.extend(commit.outbox.into_iter().map(|it| (it.sequence, (key.clone(), it))));
        self.spilled
            .entry(key.clone())
            .or_default()
            .extend(commit.spill.into_iter().map(|it| it.data));
        let log = self.logs.entry(key.clone()).or_default();
        log.extend(commit.log);
        log.retain(|entry| !commit.log_trim.contains(&entry.position));
        let before = self.rows.insert(key, commit.record).unwrap_or_default();
        assert_eq!(before.revision, commit.previous);
    }

    pub(super) fn log(&self, key: &str) -> Cow<'_, [LogEntry]> {
        let log = Extension::log_of(&self.rows[key]).expect("a valid row");
        let table = &self.logs[key];
        assert_eq!(log.inline().len() + table.len(), log.positions().count(), "the log of {key}");
        if table.is_empty() { log.inline().to_vec().into() } else { table.into() }
    }

    pub(super) fn state(&self, key: &str) -> Option<&[u8]> {
        Some(&self.rows.get(key)?.state.as_ref()?.data)
    }

    pub(super) fn run(&self, key: &str) -> Option<RunState> {
        serde_json::from_slice(self.state(key)?).ok()
    }

    pub(super) fn outbox_page(
        &self,
        of_wallet: bool,
        number: u64,
        after: (Millis, u64),
        until: Millis,
    ) -> Page {
        let all = self.outbox.values().filter(|(key, _)| (key == WALLET) == of_wallet);
        let next_due = all.clone().map(|(_, row)| row.due_at).filter(|at| *at > until).min();
        let mut rows: Vec<_> = all
            .filter(|(_, row)| (row.due_at, row.sequence) > after && row.due_at <= until)
            .map(|(key, it)| StoredRow {
                key: key.clone(),
                sequence: it.sequence,
                due_at: it.due_at,
                item: it.item.clone(),
            })
            .collect();
        rows.sort_by_key(|row| (row.due_at, row.sequence));
        Page { number, rows, more: false, next_due }
    }
}
