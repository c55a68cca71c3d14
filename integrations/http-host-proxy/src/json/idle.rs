//! Passes the node's idle checks to an endpoint that answers them, and answers them for any other endpoint.

use std::{collections::VecDeque, mem, time::Duration};

use callboard::raw::TurnHandle;
use callboard_proto::host::v1::{WorkflowNotice, WorkflowRequest, workflow_request::Request};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    requests::{Requests, State},
    response::WorkflowResponse,
};
use crate::endpoint::Fault;

/// The time that a responsive endpoint gets to run its other branches, before it counts as idle.
const IDLE_DELAY: Duration = Duration::from_millis(100);
/// The time that it gets to react to its responses. Each signal is delayed by this much.
const QUICK_DELAY: Duration = Duration::from_millis(20);
/// A slow endpoint gets this multiple of its longest round trip instead, but at most the maximum.
const ROUND_TRIPS: u32 = 3;
const QUICK_DELAY_MAX: Duration = Duration::from_secs(1);
/// The index of the proxy's own notice, which is far from the endpoint's indexes and from those of the answers.
const NOTICE_INDEX: u32 = u32::MAX / 2;
/// How long the endpoint may take to repeat a request during an idle check.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(super) struct Check {
    pub(super) number: u32,
    pub(super) quick: bool,
}

pub(super) struct IdleChecks {
    requests: Requests,
    relayed: Mutex<Relayed>,
    /// The numbers of the latest checks that the proxy answers itself.
    full: watch::Sender<Option<u32>>,
    quick: watch::Sender<Option<u32>>,
    /// True once the function has made a request.
    has_started: watch::Sender<bool>,
}

#[derive(Default)]
struct Relayed {
    /// True once the endpoint has sent `idle`.
    is_enabled: bool,
    /// True once the function has had two waits in progress.
    has_branches: bool,
    /// The index of the request that waits for the next check.
    waiting: Option<u32>,
    /// The latest check of each kind that was neither answered nor passed on.
    checks: VecDeque<Check>,
}

impl IdleChecks {
    pub(super) fn new(requests: Requests) -> Self {
        let (relayed, full, quick, has_started) = Default::default();
        Self { requests, relayed, full, quick, has_started }
    }

    pub(super) fn on_any_request(&self) {
        self.has_started.send_replace(true);
    }

    /// Returns true if the endpoint keeps a request `idle` open.
    pub(super) fn is_reported(&self) -> bool {
        self.relayed.lock().is_enabled
    }

    pub(super) fn on_parallel_operation(&self) {
        self.relayed.lock().has_branches = true;
    }

    pub(super) fn on_check(&self, check: Check) {
        let mut relayed = self.relayed.lock();
        relayed.checks.retain(|it| it.quick != check.quick);
        relayed.checks.push_back(check);
        if relayed.is_enabled {
            self.pass_on(&mut relayed);
        } else {
            let latest = if check.quick { &self.quick } else { &self.full };
            latest.send_replace(Some(check.number));
        }
    }

    /// Handles the request `idle`. Returns false for the first one, which answers no check.
    pub(super) fn on_request(&self, index: u32) -> Result<bool, String> {
        let mut relayed = self.relayed.lock();
        if let Some(open) = relayed.waiting {
            return Err(format!(
                "only one `idle` can be open; wait for the response to request {open}"
            ));
        }
        relayed.waiting = Some(index);
        self.pass_on(&mut relayed);
        Ok(mem::replace(&mut relayed.is_enabled, true))
    }

    fn pass_on(&self, relayed: &mut Relayed) {
        if let Some(index) = relayed.waiting
            && let Some(Check { number, quick }) = relayed.checks.pop_front()
        {
            relayed.waiting = None;
            self.requests.answer(index, Ok(WorkflowResponse::idle_check(number, quick)));
        }
    }

    /// Answers the checks that are not passed on. Returns only if the endpoint has stopped responding.
    pub(super) async fn answer(&self, turn: &TurnHandle) -> Result<(), Fault> {
        tokio::try_join!(self.answer_full(turn), self.answer_quick(turn)).map(drop)
    }

    async fn answer_full(&self, turn: &TurnHandle) -> Result<(), Fault> {
        loop {
            let number = take_check(&self.full).await;
            let is_waiting = |it: &State| {
                it.queued.is_empty() && it.answers.is_empty() && !it.callbacks.is_empty()
            };
            self.requests.wait_for(is_waiting).await;
            let number = self.full.send_replace(None).unwrap_or(number);
            self.probe().await?;
            let mut latest = self.full.subscribe();
            let is_outdated = timeout(IDLE_DELAY, latest.wait_for(Option::is_some)).await.is_ok();
            if !is_outdated {
                self.send_idle(turn, number).await;
            }
        }
    }

    /// Waits only for the responses before the check, because a busy function always has newer ones.
    async fn answer_quick(&self, turn: &TurnHandle) -> Result<(), Fault> {
        // The node would take an endpoint that is slow to start for one that no longer requests a stored patch or limit.
        drop(self.has_started.subscribe().wait_for(|it| *it).await);
        let mut delay = QUICK_DELAY;
        let mut has_warned = !turn.supports_updates();
        loop {
            let number = take_check(&self.quick).await;
            let earlier: Vec<_> = self.requests.read().answers.keys().copied().collect();
            self.requests.wait_for(|it| earlier.iter().all(|index| !it.open.contains(index))).await;
            let began = Instant::now();
            self.probe().await?;
            delay = (began.elapsed() * ROUND_TRIPS).clamp(delay, QUICK_DELAY_MAX);
            sleep(delay).await;
            has_warned = has_warned || self.warn_of_branches(turn);
            self.send_idle(turn, number).await;
        }
    }

    /// Returns true if it has warned. With parallel branches, an answer that is too early lets a later event win a race.
    fn warn_of_branches(&self, turn: &TurnHandle) -> bool {
        let relayed = self.relayed.lock();
        let is_guess = relayed.has_branches && !relayed.is_enabled;
        if is_guess {
            let message = "the function has parallel branches, but its endpoint does not answer idle checks. After an \
                           outage, a slow request can let a later signal or timer win a race; send the request `idle`";
            let notice = WorkflowNotice {
                reason: "IDLE_NOT_REPORTED".to_owned(),
                message: message.to_owned(),
                blocks: false,
            };
            let request = Some(Request::Notice(notice));
            let notice = WorkflowRequest { index: NOTICE_INDEX, request, ..<_>::default() };
            let _turn_is_over = turn.send_request(notice);
        }
        is_guess
    }

    /// Makes the endpoint repeat a request. A timer alone would take a stalled endpoint for an idle one.
    async fn probe(&self) -> Result<(), Fault> {
        let Some(index) = self.requests.update(|it| it.callbacks.pop_first().map(|it| it.0)) else {
            return Ok(());
        };
        let is_back = |it: &State| it.callbacks.contains_key(&index) || !it.open.contains(&index);
        let repeated = timeout(REPEAT_TIMEOUT, self.requests.wait_for(is_back)).await;
        repeated
            .map_err(|_| Fault::Unreachable("it did not repeat a workflow's request".to_owned()))
    }

    /// Sends the answer behind the requests that have arrived so far, unless the endpoint has taken over.
    async fn send_idle(&self, turn: &TurnHandle, number: u32) {
        let last = self.requests.read().queued.keys().next_back().copied();
        if let Some(last) = last {
            self.requests.wait_for(|it| !it.queued.contains_key(&last)).await;
        }
        let mut relayed = self.relayed.lock();
        if relayed.is_enabled {
            return;
        }
        relayed.checks.retain(|it| it.number != number);
        let request = Some(Request::Idle(number));
        let idle = WorkflowRequest { index: u32::MAX - number, request, ..<_>::default() };
        let _turn_is_over = turn.send_request(idle);
    }
}

async fn take_check(latest: &watch::Sender<Option<u32>>) -> u32 {
    drop(latest.subscribe().wait_for(Option::is_some).await);
    latest.send_replace(None).unwrap_or_default()
}
