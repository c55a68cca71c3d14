//! The open requests of one execution: their long polls, and the answers that the endpoint has not received yet.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use callboard_proto::host::v1 as proto;
use serde::Deserialize;
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};

use super::{
    operation::{Operation, WorkflowRequest},
    response::WorkflowResponse,
};

/// How long a callback waits before it gets `repeat`. Many HTTP clients and load balancers give up after 30 s.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// The most unanswered requests of an execution. Each takes one of the listener's connections.
const OPEN_REQUESTS_MAX: usize = 8_192;

/// A response, or the reason for status 400.
pub(super) type Answer = Result<WorkflowResponse, String>;

#[derive(Clone, Default)]
pub(super) struct Requests(watch::Sender<State>);

/// The requests, by index.
#[derive(Default)]
pub(super) struct State {
    used: HashSet<u32>,
    /// The requests whose answer the endpoint has not received.
    pub(super) open: HashSet<u32>,
    /// The requests that the node has not been sent. An invalid request also takes its place in the order.
    pub(super) queued: BTreeMap<u32, Result<Operation, String>>,
    /// The waiting callbacks. Removing one wakes it.
    pub(super) callbacks: BTreeMap<u32, oneshot::Sender<()>>,
    pub(super) answers: HashMap<u32, Answer>,
    next_sequence: u64,
}

#[derive(Deserialize)]
struct Indexed {
    index: u32,
}

impl State {
    fn admit(&mut self, index: u32, body: &[u8]) -> Result<(), String> {
        if self.open.contains(&index) {
            return Ok(());
        }
        if self.open.len() >= OPEN_REQUESTS_MAX {
            return Err(format!("an execution can have at most {OPEN_REQUESTS_MAX} open requests"));
        }
        if !self.used.insert(index) {
            return Err(format!("request {index} was already answered; use a new `index`"));
        }
        let request = super::parse::<WorkflowRequest>(body).and_then(TryInto::try_into);
        let request = request.or_else(|cause| {
            Operation::of_invalid_report(body, &cause).ok_or_else(|| invalid(&cause))
        });
        self.open.insert(index);
        self.queued.insert(index, request);
        Ok(())
    }
}

impl Requests {
    /// Handles a new or repeated request.
    pub(super) async fn handle(&self, body: &[u8]) -> Answer {
        let Indexed { index } = super::parse(body).map_err(|cause| invalid(&cause))?;
        let (callback, woken) = oneshot::channel();
        self.update(move |state| {
            state.admit(index, body)?;
            if !state.answers.contains_key(&index) {
                state.callbacks.insert(index, callback);
            }
            Ok::<_, String>(())
        })?;
        let has_timed_out = timeout(POLL_TIMEOUT, woken).await.is_err();
        self.update(|state| {
            if has_timed_out {
                state.callbacks.remove(&index);
            }
            let Some(answer) = state.answers.remove(&index) else {
                return Ok(WorkflowResponse::repeat());
            };
            state.open.remove(&index);
            answer
        })
    }

    /// Gives a request the next place in the sequence of responses, unless it was answered already.
    pub(super) fn answer(&self, index: u32, answer: Answer) {
        self.update(|state| {
            if !state.open.contains(&index) || state.answers.contains_key(&index) {
                return;
            }
            let answer = answer.map(|it| it.at(state.next_sequence));
            state.next_sequence += u64::from(answer.is_ok());
            state.answers.insert(index, answer);
            state.callbacks.remove(&index);
        });
    }

    pub(super) fn respond(&self, response: proto::WorkflowResponse) {
        self.answer(response.index, response.try_into());
    }

    pub(super) fn read(&self) -> watch::Ref<'_, State> {
        self.0.borrow()
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = None;
        self.0.send_modify(|state| result = Some(change(state)));
        result.expect("the closure was called")
    }

    pub(super) async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        drop(self.0.subscribe().wait_for(condition).await);
    }
}

fn invalid(cause: &str) -> String {
    format!("the workflow request is not valid: {cause}")
}
