//! The limits that a function holds at its current position. In a replay, the run itself may have released them long ago.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{FlowLimit, WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{history::History, lifecycle::warn, request::identify, undo_limits::UndoLimits};
use crate::{
    context::Context,
    journal::{Entry, Kind},
    state::RunState,
};

/// The number of a scope's operations among which a limit is found.
const SEARCHED_MAX: usize = 256;

#[derive(Debug)]
struct Held {
    name: String,
    limit: FlowLimit,
    /// True once the function has requested an operation under this limit that succeeded before a retry or a fork.
    has_old_result: bool,
}

/// Only limits with a concurrency count, because a rate protects nothing after its grant.
#[derive(Debug, Default)]
pub(super) struct HeldLimits {
    requested: BTreeMap<String, FlowLimit>,
    /// Oldest first.
    held: Vec<Held>,
    pub(super) of_undos: UndoLimits,
}

impl HeldLimits {
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let name = &request.name;
        match &request.request {
            Some(Request::Permit(limit)) if limit.concurrency > 0 => {
                self.requested.insert(name.clone(), limit.clone());
            }
            Some(Request::Release(_)) => self.held.retain(|it| it.name != *name),
            Some(Request::Step(step)) if request.has_undo => {
                let covering = self.held.iter().rev().filter(|it| covers(history, &it.name, name));
                self.of_undos.add(name, step.limit.iter().chain(covering.map(|it| &it.limit)));
            }
            _ => {}
        }
        let is_repaired = history.repaired_at > 0 && state.error.is_none();
        if is_repaired && identify(request).is_some_and(|(kind, _)| kind.has_effect()) {
            self.check_lost_locks(cx, state, history, name);
        }
    }

    pub(super) fn on_woken(&mut self, outcome: &Entry) {
        if let Some((name, limit)) = self.requested.remove_entry(&outcome.name)
            && outcome.error.is_none()
            && !outcome.abandoned
            && self.held.len() < limits::RUN_LINKS_MAX
        {
            self.held.push(Held { name, limit, has_old_result: false });
        }
    }

    /// Warns if a retry or a fork continues in the middle of a critical section. The run has acquired its lock again, but
    /// another run may have held that since the stored operations ran.
    fn check_lost_locks(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        name: &str,
    ) {
        let is_lock = |it: &&mut Held| it.limit.concurrency == 1 && covers(history, &it.name, name);
        let mut locks = self.held.iter_mut().filter(is_lock);
        let old = history
            .get(name)
            .filter(|it| it.ended.is_some_and(|at| at.entry() < history.repaired_at));
        let continues_child = history.retried_children.contains_key(name);
        if let Some(old) = old {
            locks.for_each(|it| it.has_old_result |= old.has_succeeded);
        } else if let Some(lock) = locks.find(|it| it.has_old_result || continues_child) {
            let text = format!(
                "a retry or a fork has acquired {:?} again, and {name:?} continues with results from before. Another run \
                 may have held that limit in between. To repeat the whole section, fork before the `limit`",
                lock.name
            );
            warn(cx, state, "PERMIT_RELEASED", text);
        }
    }
}

/// Returns the scope of a name, with its last slash.
pub(super) fn scope_of(name: &str) -> &str {
    name.rfind('/').map_or("", |end| &name[..=end])
}

/// Returns true if a held `limit` protects the operation. A helper or a race puts a limit into a scope of its own, so this
/// excludes only the operations of a neighbouring scope that has limits itself, as a parallel branch does.
pub(super) fn covers(history: &History, limit: &str, operation: &str) -> bool {
    if operation.starts_with(scope_of(limit)) {
        return true;
    }
    let mut scopes = operation.match_indices('/').map(|(end, _)| &operation[..=end]);
    let Some(neighbour) = scopes.find(|scope| !limit.starts_with(scope)) else { return true };
    history.in_scope(neighbour).take(SEARCHED_MAX).all(|(_, it)| it.kind != Kind::Limit)
}
