//! The limits that a function holds at its current position. In a replay, the run itself may have released them long ago.

use std::{collections::BTreeMap, ops::Range};

use callboard_proto::host::v1::{FlowLimit, WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{
    history::History,
    known::Known,
    lifecycle::warn,
    request::identify,
    undo_limits::{NamedLimit, UndoLimits},
};
use crate::{
    context::Context,
    journal::{Entry, Kind},
    state::RunState,
};

/// The number of a scope's operations among which a limit is found.
const SEARCHED_MAX: usize = 256;

#[derive(Debug)]
struct Grant {
    of: NamedLimit,
    /// When the function requested the permit.
    since: i64,
    at: i64,
    /// The numbers of the requests that the function has made while it held the permit.
    requests: Range<u64>,
    /// True once the function has requested an operation under this limit that succeeded before a retry or a fork.
    has_old_result: bool,
}

/// Only limits with a concurrency count, because a rate protects nothing after its grant.
#[derive(Debug, Default)]
pub(super) struct HeldLimits {
    requested: BTreeMap<String, FlowLimit>,
    /// Oldest first.
    grants: Vec<Grant>,
    /// The positions of the grants that the function has not released, by name.
    held: BTreeMap<String, usize>,
    requests: u64,
    /// The number of the request, and the step's own limit, for each operation with an undo that needs permits.
    undoable: BTreeMap<String, (u64, Option<Box<FlowLimit>>)>,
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
            Some(Request::Release(_)) if let Some(at) = self.held.remove(name) => {
                self.grants[at].requests.end = self.requests;
            }
            _ if request.has_undo
                && (limit_of_step(request).is_some() || !self.held.is_empty()) =>
            {
                let of_step = limit_of_step(request).cloned().map(Box::new);
                self.undoable.insert(name.clone(), (self.requests, of_step));
            }
            _ => {}
        }
        self.requests += 1;
        let is_repaired = history.repaired_at > 0 && state.error.is_none();
        if is_repaired && identify(request).is_some_and(|(kind, _)| kind.has_effect()) {
            self.check_lost_locks(cx, state, history, name);
        }
    }

    /// Returns the limits that this request needs, if it is the undo that is due.
    pub(super) fn of_undo(
        &self,
        history: &History,
        request: &WorkflowRequest,
    ) -> Option<UndoLimits> {
        let undo = history.undo.next().filter(|it| it.name == request.name)?;
        let undoable = self.undoable.get(&undo.of);
        let of_step = limit_of_step(request).or_else(|| undoable?.1.as_deref());
        let held = undoable.map(|(number, _)| self.protecting(history, &undo.of, *number));
        Some(UndoLimits {
            of: undo.of.clone(),
            held: held.unwrap_or_default(),
            of_step: of_step.cloned(),
        })
    }

    /// Returns the limits of the request with this number, outermost first. Those for which the function has waited together
    /// are in the order of their keys, so that the undos of all runs acquire them in one order.
    fn protecting(&self, history: &History, name: &str, number: u64) -> Vec<NamedLimit> {
        let held = self.grants.iter().filter(|it| it.requests.contains(&number));
        let mut ordered: Vec<&Grant> = Vec::new();
        for new in held.filter(|it| covers(history, &it.of.name, name)) {
            let precedes = |it: &&Grant| it.at <= new.since || it.of.limit.key <= new.of.limit.key;
            ordered.insert(ordered.iter().rposition(precedes).map_or(0, |last| last + 1), new);
        }
        ordered.into_iter().map(|it| it.of.clone()).collect()
    }

    pub(super) fn on_woken(&mut self, outcome: &Entry) {
        if let Some((name, limit)) = self.requested.remove_entry(&outcome.name)
            && outcome.error.is_none()
            && !outcome.abandoned
            && self.held.len() < limits::RUN_LINKS_MAX
        {
            self.held.insert(name.clone(), self.grants.len());
            self.grants.push(Grant {
                of: NamedLimit { name, limit },
                since: outcome.since,
                at: outcome.at,
                requests: self.requests..u64::MAX,
                has_old_result: false,
            });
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
        let is_lock =
            |it: &NamedLimit| it.limit.concurrency == 1 && covers(history, &it.name, name);
        let locks = Vec::from_iter(self.held.values().filter(|at| is_lock(&self.grants[**at].of)));
        let old = history
            .get(name)
            .filter(|it| it.ended.is_some_and(|at| at.entry() < history.repaired_at));
        let continues_child = history.retried_children.contains_key(name);
        if let Some(old) = old {
            locks.into_iter().for_each(|at| self.grants[*at].has_old_result |= old.has_succeeded);
        } else if let Some(at) =
            locks.into_iter().find(|at| self.grants[**at].has_old_result || continues_child)
        {
            let text = format!(
                "a retry or a fork has acquired {:?} again, and {name:?} continues with results from before. Another run \
                 may have held that limit in between. To repeat the whole section, fork before the `limit`",
                self.grants[*at].of.name
            );
            warn(cx, state, "PERMIT_RELEASED", text);
        }
    }
}

/// Returns the scope of a name, with its last slash.
pub(super) fn scope_of(name: &str) -> &str {
    name.rfind('/').map_or("", |end| &name[..=end])
}

fn limit_of_step(request: &WorkflowRequest) -> Option<&FlowLimit> {
    let Some(Request::Step(step)) = &request.request else { return None };
    step.limit.as_ref()
}

/// Returns true if a held `limit` protects the operation. A helper or a race puts a limit into a scope of its own, so this
/// excludes only parallel branches: the operation's scope has limits itself, and the limit's scope is at work meanwhile.
pub(super) fn covers(history: &History, limit: &str, operation: &str) -> bool {
    let (Some(own), Some(neighbour)) =
        (scope_apart(limit, operation), scope_apart(operation, limit))
    else {
        return true;
    };
    let search = |scope| history.in_scope(scope).take(SEARCHED_MAX).map(|(_, known)| known);
    let is_parallel = |other: &Known| history.get(operation).is_none_or(|it| it.overlaps(other));
    !(search(neighbour).any(|it| it.kind == Kind::Limit) && search(own).any(is_parallel))
}

/// Returns the outermost scope of a name that does not contain the other name.
fn scope_apart<'a>(name: &'a str, other: &str) -> Option<&'a str> {
    name.match_indices('/').map(|(end, _)| &name[..=end]).find(|scope| !other.starts_with(scope))
}
