//! A race between branches, whose winner the node stores.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    task::{Context, Poll},
};

use callboard_proto::host::v1::{workflow_request::Request, workflow_response::Response};
use futures::FutureExt;

use super::{
    Workflow, WorkflowResponse,
    execution::{fails_run, is_stop},
    notices,
};
use crate::{ActionError, ActionResult, Error, Result, action::Exit, raw::BoxFuture};

/// A race. Awaiting it returns the name and the value of the first branch that ends, and drops the other branches.
#[must_use = "a race does nothing until it is awaited"]
pub struct Race<'a, T> {
    wf: Workflow<'a>,
    name: String,
    branches: Vec<BoxFuture<'a, (String, ActionResult<T>)>>,
}

impl<'a> Workflow<'a> {
    /// Begins a race. Unlike `select!`, it stores the winner.
    pub fn race<T>(&self, name: &str) -> Race<'a, T> {
        Race { wf: self.clone(), name: name.to_owned(), branches: Vec::new() }
    }
}

impl<'a, T: Send + 'a> Race<'a, T> {
    /// Adds a branch, which must use the handle that it receives.
    pub fn branch<F>(mut self, name: &str, branch: impl FnOnce(Workflow<'a>) -> F) -> Self
    where
        F: Future<Output = ActionResult<T>> + Send + 'a,
    {
        let outcome = branch(self.wf.scope(&self.name).scope(name));
        let name = name.to_owned();
        self.branches.push(async { (name, outcome.await) }.boxed());
        self
    }

    async fn run(self) -> ActionResult<(String, T)> {
        let Self { wf, name, mut branches } = self;
        let mut reports: Vec<BoxFuture<'_, Result<WorkflowResponse>>> = Vec::new();
        let mut outcomes = BTreeMap::new();
        let mut winner = None;
        // Both `tokio::select!` and `FuturesUnordered` would hide the branches' foreign waits from the scheduler.
        poll_fn(|cx| {
            loop {
                if let Some(response) = take_ready(&mut reports, cx) {
                    if let Some(Response::Winner(branch)) = response?.response {
                        winner = Some(branch);
                    }
                } else if let Some((branch, outcome)) = take_ready(&mut branches, cx) {
                    reports.push(wf.request(&name, Request::RaceBranch(branch.clone())).boxed());
                    outcomes.insert(branch, outcome);
                } else if reports.is_empty() && branches.is_empty() {
                    return Poll::Ready(Err(
                        format!("the race {name:?} lacks its winning branch").into()
                    ));
                } else {
                    return Poll::Pending;
                }
                if let Some((branch, outcome)) =
                    winner.as_ref().and_then(|it| outcomes.remove_entry(it))
                {
                    warn_of_errors(&wf, &name, &outcomes);
                    warn_of_clean_up(&wf, &name);
                    return Poll::Ready(outcome.map(|value| (branch, value)));
                }
            }
        })
        .await
    }
}

impl<'a, T: Send + 'a> IntoFuture for Race<'a, T> {
    type Output = ActionResult<(String, T)>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// Reports the errors of losers, because the function never sees them.
fn warn_of_errors<T>(wf: &Workflow<'_>, race: &str, losers: &BTreeMap<String, ActionResult<T>>) {
    for (branch, outcome) in losers {
        if let Err(error @ ActionError(Exit::Failed(_, place))) = outcome
            && !error.find().is_some_and(is_stop)
        {
            tracing::warn!(run = wf.id(), race, branch, ?error, "a losing branch failed");
            let reason = error.find().filter(|it| fails_run(it)).map(Error::reason);
            wf.execution.operations.warn(notices::unread_error(race, branch, reason, place));
        }
    }
}

/// Reports a clean-up that is about to be dropped. In a shielded race, all operations are shielded, and are meant to stop.
fn warn_of_clean_up(wf: &Workflow<'_>, race: &str) {
    let operations = &wf.execution.operations;
    if !wf.is_shielded
        && let Some(name) = operations.find_shielded(wf.scope(race).prefix())
    {
        operations.warn(notices::dropped_clean_up(&name));
    }
}

/// Removes the first future that is ready, and returns its output.
fn take_ready<T>(futures: &mut Vec<BoxFuture<'_, T>>, cx: &mut Context<'_>) -> Option<T> {
    for at in 0..futures.len() {
        if let Poll::Ready(output) = futures[at].as_mut().poll(cx) {
            drop(futures.remove(at));
            return Some(output);
        }
    }
    None
}
