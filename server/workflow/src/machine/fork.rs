//! Creates a run from the beginning of another run's journal.

use std::collections::BTreeSet;

use callboard_types::{CallError, ErrorKind, limits};

use super::{
    Run,
    errors::{Repeats, has_effect},
    fork_warnings,
    lifecycle::{is_termination, warn},
    new_state,
};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind, UNDO_PREFIX, is_loser},
    pending::Pending,
    state::RunState,
    value::encode,
};

/// The stored data of the run to fork.
#[derive(Debug)]
pub struct ForkSource {
    /// Its state. Read it before the journal, so that an operation that ends meanwhile is not missed.
    pub state: Box<RunState>,
    /// Its journal.
    pub journal: Vec<Entry>,
}

/// Creates a run that has the outcomes of the run `source` up to the operation `before`. It executes that operation and the
/// later ones itself. Also returns those whose effects it may thus repeat.
///
/// # Errors
/// Fails if the journal lacks the operation, or if the copy would be too large or would not describe the outside world.
pub fn fork(
    cx: &mut Context<'_>,
    (source, ForkSource { state: original, mut journal }): (&str, ForkSource),
    before: &str,
    seed: &str,
) -> Result<(Run, Repeats), CallError> {
    let refuse = |problem: String| {
        let text = format!("the run {source:?} cannot be forked before {before:?}: {problem}");
        Err(CallError::new(ErrorKind::InvalidArgument, text))
    };
    let Some(input) = journal.first().and_then(|started| started.value.clone()) else {
        let text = format!("the workflow {} has no run {source:?}", cx.actor[1]);
        return Err(CallError::new(ErrorKind::UnknownRun, text));
    };
    let pending = original.waiting.0;
    let scope = format!("{before}/");
    let is_cut = |name: &str| name == before || name.starts_with(&scope);
    let is_pending = pending.iter().any(|it| is_cut(&it.name));
    let Some(cut) = find_cut(&journal, is_cut, is_pending) else {
        return refuse(unknown_name(&journal, &pending, before));
    };
    let warnings = fork_warnings::find(source, original.status, journal.split_at(cut));
    let mut rest = journal.split_off(cut);
    rest.extend(pending.iter().filter(|it| it.attempts > 0).map(|it| it.entry(Event::Sent)));
    while journal.pop_if(|it| it.event == Event::Signal).is_some() {}
    let undone: BTreeSet<_> =
        rest.iter().filter_map(|it| it.name.strip_prefix(UNDO_PREFIX)).collect();
    let mut unfinished = BTreeSet::new();
    let mut is_closed = false;
    for entry in &journal {
        match entry.event {
            Event::Ended if undone.contains(&*entry.name) => {
                return refuse(format!(
                    "{:?} has been compensated; fork before that operation",
                    entry.name
                ));
            }
            Event::Sent => drop(unfinished.insert(&entry.name)),
            Event::Ended => drop(unfinished.remove(&entry.name)),
            Event::Cancelled | Event::Failing => is_closed = true,
            Event::Retried => is_closed = false,
            _ => {}
        }
    }
    if let Some(entry) = journal.iter().find(|it| it.undo).filter(|_| is_compensating(&rest)) {
        return refuse(format!(
            "the run is going to compensate {:?}; fork before that operation, or terminate the run first",
            entry.name
        ));
    }
    if let Some(name) = unfinished.first() {
        return refuse(format!(
            "{name:?} was in progress at that point; fork before that operation"
        ));
    }
    if is_closed {
        return refuse(
            "it had failed or was cancelled by then; choose an earlier operation".into(),
        );
    }
    if journal.iter().map(|it| encode(it).len() as u64).sum::<u64>() > limits::FORK_BYTES_MAX {
        return refuse(format!("a fork copies at most {} bytes", limits::FORK_BYTES_MAX));
    }
    let mut state = new_state(cx, &input, seed);
    let ended = journal.iter().filter(|it| it.event == Event::Ended);
    state.operations = u32::try_from(ended.count()).unwrap_or(u32::MAX);
    state.has_undo = journal.iter().any(|it| it.undo);
    state.expected_notices = original.expected_notices;
    for (reason, text) in warnings {
        warn(cx, &mut state, reason, text);
    }
    let repeats = Repeats { warnings: state.warnings.clone(), ..repeats(&journal, &rest) };
    cx.changes.entries = journal;
    cx.record(Entry { name: source.to_owned(), ..Entry::new(Event::Forked) });
    Ok((Run::load(state), repeats))
}

/// Describes a name that no operation has. The code shows names without their scopes, so people leave those out.
fn unknown_name(journal: &[Entry], pending: &[Pending], name: &str) -> String {
    let suffix = format!("/{name}");
    let stored = journal.iter().filter(|it| it.kind.is_some()).map(|it| &it.name);
    let mut names = stored.chain(pending.iter().map(|it| &it.name));
    let scoped = names.find(|it| it.ends_with(&suffix) && !it.starts_with(UNDO_PREFIX));
    let hint = scoped.map(|it| format!(", but one is named {it:?}")).unwrap_or_default();
    format!("no operation has this name{hint}; `callboard workflows describe` shows the timeline")
}

/// Returns the number of entries to copy. An operation that a failure has stopped counts from where a retry repeats it.
fn find_cut(journal: &[Entry], is_cut: impl Fn(&str) -> bool, is_pending: bool) -> Option<usize> {
    let mut is_failing = false;
    let mut stopped = None;
    for (at, entry) in journal.iter().enumerate() {
        match entry.event {
            Event::Failing => is_failing = true,
            Event::Retried => is_failing = false,
            _ if entry.kind.is_none() || !is_cut(&entry.name) => {}
            _ if is_failing && entry.abandoned && entry.error.is_some() => {
                stopped.get_or_insert(at);
            }
            _ => return Some(at),
        }
    }
    is_pending.then_some(journal.len()).or(stopped)
}

/// Lists the operations that follow the copied entries, except the losers of the races among those entries.
fn repeats(copied: &[Entry], rest: &[Entry]) -> Repeats {
    let races = Vec::from_iter(copied.iter().filter(|it| it.kind == Some(Kind::Race)));
    let stays_loser = |entry: &Entry| {
        entry.abandoned && races.iter().any(|it| is_loser(&entry.name, &it.name, &it.target))
    };
    let mut repeats = Repeats::default();
    let mut named = BTreeSet::new();
    for entry in rest.iter().filter(|it| has_effect(it) && !stays_loser(it)) {
        if named.insert(&entry.name) {
            repeats.add(&entry.name);
        }
    }
    repeats
}

fn is_compensating(entries: &[Entry]) -> bool {
    let decides =
        |it: &&Entry| matches!(it.event, Event::Failing | Event::Cancelled | Event::Retried);
    entries
        .iter()
        .rfind(decides)
        .is_some_and(|it| it.event != Event::Retried && !is_termination(it))
}
