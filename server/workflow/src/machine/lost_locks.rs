//! Warns if a retry or a fork continues in the middle of a critical section. A *lock* is a limit with a concurrency of 1.
//!
//! The run acquires the lock again, but another run may have held it since the stored operations ran.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{history::History, lifecycle::warn, request::identify};
use crate::{context::Context, state::RunState};

#[derive(Debug)]
struct Lock {
    name: String,
    /// True once the function has requested an operation under this lock that succeeded before the repair.
    has_old_result: bool,
}

impl Lock {
    fn covers(&self, operation: &str) -> bool {
        self.name.rfind('/').is_none_or(|end| operation.starts_with(&self.name[..=end]))
    }
}

/// The locks that the function of a repaired run has requested, and has not released.
#[derive(Debug, Default)]
pub(super) struct LostLocks(Vec<Lock>);

impl LostLocks {
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let name = &request.name;
        match &request.request {
            _ if history.repaired_at == 0 || state.error.is_some() => {}
            Some(Request::Permit(limit)) => {
                if limit.concurrency == 1 && self.0.len() < limits::RUN_LINKS_MAX {
                    self.0.push(Lock { name: name.clone(), has_old_result: false });
                }
            }
            Some(Request::Release(_)) => self.0.retain(|it| it.name != *name),
            _ if identify(request).is_some_and(|(kind, _)| kind.has_effect()) => {
                self.on_effect(cx, state, history, name);
            }
            _ => {}
        }
    }

    fn on_effect(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        name: &str,
    ) {
        let is_granted = |it: &Lock| {
            history.is_delivered(&it.name)
                && history.get(&it.name).is_some_and(|it| it.has_succeeded)
        };
        let mut locks = self.0.iter_mut().filter(|it| it.covers(name) && is_granted(it));
        let old = history
            .get(name)
            .filter(|it| it.ended.is_some_and(|at| at.entry() < history.repaired_at));
        if let Some(old) = old {
            locks.for_each(|it| it.has_old_result |= old.has_succeeded);
        } else if let Some(lock) = locks.find(|it| it.has_old_result) {
            let text = format!(
                "a retry or a fork has acquired {:?} again, and {name:?} continues with results from before. Another run \
                 may have held that limit in between. To repeat the whole section, fork before the `limit`",
                lock.name
            );
            warn(cx, state, "PERMIT_RELEASED", text);
        }
    }
}
