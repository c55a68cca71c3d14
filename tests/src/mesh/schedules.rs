//! The scripted schedules of a mesh. All nodes share one copy, so they see changes immediately.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::{Mutex, MutexGuard},
};

use async_trait::async_trait;
use bytes::Bytes;
use callboard_data_plane::ports::Schedules;
use callboard_types::{
    ActorId, CallError, DELAYED_CALL_ID_ENTRY, DueCursor, ErrorKind, Millis, Occurrence,
    OccurrenceResult,
};
use tokio::sync::watch;

/// The due occurrences, and the results that the nodes reported for them.
#[derive(Debug)]
pub struct ScriptedSchedules {
    state: Mutex<State>,
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    due: BTreeMap<DueCursor, Occurrence>,
    /// Each schedule's key in `due`.
    at: BTreeMap<u64, DueCursor>,
    ends: Vec<OccurrenceResult>,
    once: BTreeSet<String>,
    /// True to reject results, as if the cluster had no leader.
    leaderless: bool,
    /// The schedules that the leader has deleted. They stay in `due` until a node catches up.
    deleted: Vec<u64>,
}

impl Default for ScriptedSchedules {
    fn default() -> Self {
        Self { state: Mutex::default(), changes: watch::Sender::new(0) }
    }
}

/// Builds the first occurrence of a schedule that calls `default/TYPE/KEY`.
#[must_use]
pub fn occurrence(
    schedule: u64,
    due: i64,
    (actor_type, key, action): (&str, &str, &str),
) -> Occurrence {
    Occurrence {
        at: DueCursor { due: Millis(due), schedule },
        generation: 1,
        number: 1,
        name: format!("schedule {schedule}").into(),
        target: ActorId::parse("default", actor_type, key).expect("a valid name"),
        action: action.into(),
        argument: ("application/json".into(), String::new(), Bytes::from_static(b"1")),
        metadata: vec![("note".into(), "from the test".into())],
        accept_only: false,
        last: false,
    }
}

impl State {
    fn add(&mut self, one: Occurrence) {
        self.at.insert(one.at.schedule, one.at);
        self.due.insert(one.at, one);
    }
}

impl ScriptedSchedules {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    fn changed(&self) {
        self.changes.send_modify(|version| *version += 1);
    }

    /// Adds occurrences, as if they had been committed.
    pub fn add(&self, occurrences: impl IntoIterator<Item = Occurrence>) {
        let mut state = self.state();
        occurrences.into_iter().for_each(|one| state.add(one));
        drop(state);
        self.changed();
    }

    /// Deletes a schedule at the leader, as if the nodes had not received the deletion yet.
    pub fn delete_at_leader(&self, schedule: u64) {
        self.state().deleted.push(schedule);
    }

    /// Simulates the loss or return of the leader. Without a leader, results are rejected.
    pub fn set_leaderless(&self, leaderless: bool) {
        self.state().leaderless = leaderless;
    }

    /// Waits until at least `count` firings have completed, and returns their results.
    pub async fn ends(&self, count: usize) -> Vec<OccurrenceResult> {
        let mut changes = self.changes.subscribe();
        loop {
            changes.borrow_and_update();
            let ends = self.state().ends.clone();
            if ends.len() >= count {
                return ends;
            }
            changes.changed().await.expect("the script lives as long as the mesh");
        }
    }
}

#[async_trait]
impl Schedules for ScriptedSchedules {
    fn changed(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn due(&self, after: DueCursor, until: Millis, limit: usize) -> Vec<Occurrence> {
        let state = self.state();
        let above = state.due.range((Bound::Excluded(after), Bound::Unbounded));
        let due = above.take_while(|(at, _)| at.due <= until).take(limit);
        due.map(|(_, one)| one.clone()).collect()
    }

    fn next_due(&self, after: Millis) -> Option<Millis> {
        let above = DueCursor { due: after, schedule: u64::MAX };
        let state = self.state();
        let next = state.due.range((Bound::Excluded(above), Bound::Unbounded)).next();
        next.map(|(at, _)| at.due)
    }

    async fn catch_up(&self) -> Result<(), CallError> {
        let State { due, at, deleted, .. } = &mut *self.state();
        for cursor in deleted.iter().filter_map(|schedule| at.remove(schedule)) {
            due.remove(&cursor);
        }
        Ok(())
    }

    async fn ended(&self, ends: Vec<OccurrenceResult>) -> Result<(), CallError> {
        let mut state = self.state();
        if state.leaderless {
            let error = CallError::new(ErrorKind::NotOwner, "there is no leader");
            return Err(error);
        }
        for end in ends {
            let Some(at) = state.at.get(&end.schedule).copied() else { continue };
            let one = &state.due[&at];
            if (one.generation, one.number) == (end.generation, end.number) {
                state.due.remove(&at);
                state.at.remove(&end.schedule);
                state.ends.push(end);
            }
        }
        drop(state);
        self.changed();
        Ok(())
    }

    async fn once(
        &self,
        request_id: String,
        mut call: Occurrence,
        _delay_ms: u64,
    ) -> Result<String, CallError> {
        call.metadata.push((DELAYED_CALL_ID_ENTRY.to_owned(), request_id.clone()));
        let name = format!("once-{request_id}");
        let mut state = self.state();
        if state.once.insert(request_id) {
            let schedule = 1_000_000 + state.once.len() as u64;
            let at = DueCursor { schedule, ..call.at };
            let name = name.as_str().into();
            state.add(Occurrence { at, name, generation: 1, number: 1, ..call });
        }
        drop(state);
        self.changed();
        Ok(name)
    }
}
