//! The state of one pending operation.

use std::task::Waker;

use callboard_proto::host::v1::{WorkflowRequest, WorkflowResponse, workflow_response::Response};

use super::launcher::Spawner;
use crate::raw::RunningAttempt;

#[derive(Default)]
pub(super) struct Slot {
    pub(super) request: WorkflowRequest,
    pub(super) response: Option<WorkflowResponse>,
    /// The position of `response` among all responses.
    pub(super) arrival: u64,
    /// True if a check had woken the operation before its response did. That moves it ahead in a `FuturesUnordered`.
    pub(super) was_woken_early: bool,
    pub(super) waker: Option<Waker>,
    /// The address of the last waker. The arms of a `select!` share it.
    pub(super) branch: usize,
    /// False for the requests of compensations and watches, which the SDK awaits.
    pub(super) is_in_function: bool,
    pub(super) is_paused: bool,
    /// For a wait for a signal, the number of outcomes when the function last returned to it.
    pub(super) resumed_at: Option<u64>,
    /// The step's unfinished attempt, if its body runs only while the function polls it.
    pub(super) attempt: Option<RunningAttempt>,
    pub(super) spawner: Option<Spawner>,
}

impl Slot {
    pub(super) fn has_outcome(&self) -> bool {
        self.response.as_ref().is_some_and(|it| !is_attempt(it))
    }
}

pub(super) fn is_attempt(response: &WorkflowResponse) -> bool {
    matches!(response.response, Some(Response::Attempt(_)))
}
