//! Returns a step with a single attempt to the node if its turn ends before its body starts.

use std::{pin::pin, sync::Arc, time::Duration};

use callboard_proto::host::v1::{StepOperation, StepUpdate};
use tokio::time::timeout;

use super::{
    TurnHandle,
    attempt::{UNREACHABLE_TIMEOUT, UPDATE_INTERVAL},
};
use crate::raw::host::updates::Updates;

/// How long a draining host tries to report a step that it has not started.
const UNSTARTED_DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A step with a nonce, whose response the handler has not received.
pub(super) struct UnstartedStep {
    pub(super) name: String,
    pub(super) nonce: String,
}

impl TurnHandle {
    /// Gives the step a nonce if it needs one, and returns true in that case. The body of an eager step may be running.
    pub(crate) fn ensure_nonce(&self, step: &mut StepOperation) -> bool {
        let is_single = step.retry.as_ref().is_some_and(|it| it.attempts_max == 1);
        let is_eager = step.may_be_eager || step.report.is_some();
        let needs_nonce = is_single && !is_eager && step.sends_updates && self.supports_updates();
        if needs_nonce && step.nonce.is_empty() {
            step.nonce = format!("{:032x}", rand::random::<u128>());
        }
        needs_nonce
    }

    /// Reports, in the background, a step whose turn has ended before its body began. That body must never start.
    /// Does nothing if the nonce is empty.
    pub(crate) fn report_unstarted(&self, name: &str, nonce: &str) {
        if nonce.is_empty() {
            return;
        }
        let link = &self.0.run.link;
        let update =
            StepUpdate { name: name.to_owned(), unstarted: nonce.to_owned(), ..self.identity() };
        let updates = Arc::clone(&link.updates);
        let work = updates.work.token();
        link.session_runtime.spawn(async move {
            let mut sending = pin!(send_until_done(&updates, update));
            if timeout(UNSTARTED_DRAIN_TIMEOUT, &mut sending).await.is_err() {
                drop(work);
                let _unreachable = timeout(UNREACHABLE_TIMEOUT, sending).await;
            }
        });
    }
}

async fn send_until_done(updates: &Updates, update: StepUpdate) {
    let mut registrations = updates.registrations.subscribe();
    while !updates.send(update.clone()).await.is_some_and(|it| it.done && it.error.is_none()) {
        let _is_due = timeout(UPDATE_INTERVAL, registrations.changed()).await;
    }
}
