//! The invariants of workflows.

use std::collections::{BTreeMap, BTreeSet};

use callboard_data_plane::{activation::log::decode_entry, deliveries::Item};
use callboard_proto::host::v1::workflow_response::Response;
use callboard_statestore::LogEntry;
use callboard_workflow::{Entry, Event, Kind, LIMITER_PREFIX, Phase, Status};

use super::store::{Store, WALLET};

pub(crate) type Violation = (&'static str, String);
/// A run's token and an operation's name.
type Operation = (String, String);

#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) violation: Option<Violation>,
    /// The operations whose outcomes are stored.
    recorded: BTreeSet<Operation>,
    /// The outcome that a function first saw for each operation.
    seen: BTreeMap<Operation, String>,
    /// The steps that have run, and whether each has a compensation.
    effects: BTreeMap<Operation, bool>,
    /// The calls to the wallet for which a function has received a reply.
    acknowledged: BTreeSet<Operation>,
    /// For each key, the last position of its log that was checked.
    positions: BTreeMap<String, u64>,
    pub(super) unfinished: BTreeSet<String>,
}

impl Checks {
    pub(super) fn require(
        &mut self,
        holds: bool,
        invariant: &'static str,
        details: impl FnOnce() -> String,
    ) {
        if !holds {
            self.violation.get_or_insert_with(|| (invariant, details()));
        }
    }

    pub(super) fn is_recorded(&self, token: &str, name: &str) -> bool {
        self.recorded.contains(&(token.to_owned(), name.to_owned()))
    }

    pub(super) fn on_step(&mut self, token: &str, name: &str, has_undo: bool) {
        let is_new = !self.is_recorded(token, name) && name != "renamed";
        self.require(is_new, "steps_once", || format!("the recorded step {name} ran again"));
        self.effects.insert((token.to_owned(), name.to_owned()), has_undo);
    }

    pub(super) fn on_outcome(&mut self, token: &str, name: &str, response: Option<&Response>) {
        // An operation can be refused for more than one reason.
        let outcome = match response {
            // A winner counts only once the function has continued, and it is stored by then.
            Some(Response::Winner(_)) if !self.is_recorded(token, name) => return,
            Some(Response::Error(_)) => "an error".to_owned(),
            other => format!("{other:?}"),
        };
        let first = self.seen.entry((token.into(), name.into())).or_insert(outcome.clone()).clone();
        self.require(first == outcome, "replay_equal", || {
            format!("{name} was {first}, then {outcome}")
        });
    }

    /// Checks that a run which was just committed has something stored that will wake it. Returns its new entries.
    pub(super) fn on_commit(&mut self, store: &Store, key: &str) -> Vec<LogEntry> {
        let Some(run) = store.run(key) else { return Vec::new() };
        let checked = self.positions.entry(key.to_owned()).or_default();
        let log = store.log(key);
        let first = log.partition_point(|it| it.position <= *checked);
        for stored in &log[first..] {
            *checked = stored.position;
            let json = decode_entry(stored).expect("a valid entry").data;
            let entry: Entry = serde_json::from_slice(&json).expect("a valid entry");
            if entry.event == Event::Ended {
                let operation = (run.token.clone(), entry.name);
                if entry.target.ends_with(" add") && entry.value.is_some() {
                    self.acknowledged.insert(operation.clone());
                }
                self.recorded.insert(operation);
            } else if entry.event == Event::Stopped {
                // Like a race's winner, a loser's outcome counts only once something depends on it.
                self.seen.remove(&(run.token.clone(), entry.name));
            }
        }
        let is_timer = |item| Item::decode(item).is_ok_and(|it| it.id().ends_with("/timer"));
        let has_timer = |due| {
            store
                .outbox
                .values()
                .any(|(of, row)| of == key && row.due_at.0 <= due && is_timer(&row.item))
        };
        let needs_host =
            |phase| matches!(phase, Phase::Ready | Phase::Running | Phase::Interrupted);
        let awaits_message =
            run.waiting.iter().any(|it| it.kind != Kind::Sleep && !needs_host(it.state));
        let will_wake = match run.next_due() {
            Some(due) if !has_timer(due) => false,
            _ if run.active => store.inbox.values().any(|(of, _)| of == key),
            due => due.is_some() || awaits_message,
        };
        self.require(will_wake, "runs_wake", || format!("nothing will wake {key}: {run:?}"));
        let is_justified = run
            .blocked
            .as_ref()
            .is_none_or(|it| it.recorded == "first" || it.reason == "HOST_FAILED");
        self.require(is_justified, "blocks_justified", || format!("{key}: {:?}", run.blocked));
        match run.status.is_finished() {
            true => self.unfinished.remove(key),
            false => self.unfinished.insert(key.to_owned()),
        };
        log[first..].to_vec()
    }

    /// Checks the store after the faults have ended and the runs have had time to finish.
    pub(super) fn on_end(&mut self, store: &Store) {
        let hung: Vec<_> =
            self.unfinished.iter().map(|key| (key.clone(), store.run(key))).collect();
        self.require(hung.is_empty(), "runs_finish", || format!("{hung:?}"));
        let mut limiters = store.rows.keys().filter(|key| key.starts_with(LIMITER_PREFIX));
        let in_use = limiters.find_map(|key| store.state(key)).map(String::from_utf8_lossy);
        self.require(in_use.is_none(), "permits_released", || format!("{in_use:?}"));
        for line in String::from_utf8_lossy(store.state(WALLET).unwrap_or_default()).lines() {
            let (token, name, has_undo) = serde_json::from_str(line).expect("a call's argument");
            let is_first = self.effects.insert((token, name), has_undo).is_none();
            self.require(is_first, "calls_once", || format!("{line} was applied twice"));
        }
        let lost = self.acknowledged.iter().find(|it| !self.effects.contains_key(it)).cloned();
        self.require(lost.is_none(), "calls_once", || format!("{lost:?} was not applied"));
        let runs = store.rows.keys().filter_map(|key| store.run(key));
        let failed: BTreeSet<_> =
            runs.filter(|it| it.status != Status::Completed).map(|it| it.token).collect();
        let is_undone = |(token, name): &Operation| {
            self.effects.contains_key(&(token.clone(), format!("$undo/{name}")))
        };
        let mut undoable =
            self.effects.iter().filter(|(it, has_undo)| **has_undo && failed.contains(&it.0));
        let missed = undoable.find(|(it, _)| !is_undone(it)).map(|(it, _)| it.clone());
        self.require(missed.is_none(), "compensated", || format!("{missed:?} was not compensated"));
    }
}
