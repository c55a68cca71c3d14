//! A race between branches, whose winner the node stores.

use std::{collections::HashMap, future::poll_fn, task::Poll};

use callboard_proto::host::v1::{workflow_request::Request, workflow_response::Response};
use futures::FutureExt;

use super::Workflow;
use crate::{ActionResult, raw::BoxFuture};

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
        let mut reports = Vec::new();
        let mut outcomes = HashMap::new();
        let mut winner = None;
        loop {
            tokio::select! {
                biased;
                Some(response) = next(&mut reports) => {
                    let response: crate::Result<super::WorkflowResponse> = response;
                    if let Some(Response::Winner(branch)) = response?.response {
                        winner = Some(branch);
                    }
                }
                Some((branch, outcome)) = next(&mut branches) => {
                    reports.push(wf.request(&name, Request::RaceBranch(branch.clone())).boxed());
                    outcomes.insert(branch, outcome);
                }
                else => return Err(format!("the race {name:?} lacks its winning branch").into()),
            }
            if let Some((branch, outcome)) =
                winner.as_ref().and_then(|it| outcomes.remove_entry(it))
            {
                return Ok((branch, outcome?));
            }
        }
    }
}

impl<'a, T: Send + 'a> IntoFuture for Race<'a, T> {
    type Output = ActionResult<(String, T)>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.run().boxed()
    }
}

/// Removes the first future that is ready. `FuturesUnordered` would hide foreign waits behind wakers of its own.
fn next<T>(futures: &mut Vec<BoxFuture<'_, T>>) -> impl Future<Output = Option<T>> {
    poll_fn(|cx| {
        for at in 0..futures.len() {
            if let Poll::Ready(output) = futures[at].as_mut().poll(cx) {
                drop(futures.remove(at));
                return Poll::Ready(Some(output));
            }
        }
        if futures.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    })
}
