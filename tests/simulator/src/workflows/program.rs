//! Random workflow functions, and a model of an SDK that executes them.
//!
//! The model evaluates the whole function again after each response. An operation without a response is pending.

use std::collections::{BTreeMap, BTreeSet};

use callboard_proto::{
    host::v1::{
        CallOperation, FlowLimit, SignalOperation, SleepOperation, StepOperation, WorkflowRequest,
        workflow_request::Request, workflow_response::Response,
    },
    types::v1::{ActorId, CallError, Payload, RetryPolicy},
};
use callboard_workflow::Value;

use crate::rng::Rng;

/// The concurrency of the limit that steps share.
pub(super) const CONCURRENCY: u32 = 2;

#[derive(Debug)]
pub(super) enum Program {
    Operation { request: Box<Request>, has_undo: bool },
    Sequence(Vec<Program>),
    All(Vec<Program>),
    Race(Vec<Program>),
    Catch(Box<Program>),
    Fail,
}

/// The input of a run: the seed of its program, and how deeply that may nest.
pub(super) fn input(seed: u64, depth: u64) -> Payload {
    Value::json(&(seed, depth)).0
}

pub(super) fn step(is_limited: bool) -> Request {
    let limit = FlowLimit { key: "steps".into(), concurrency: CONCURRENCY, ..FlowLimit::default() };
    Request::Step(StepOperation {
        retry: Some(RetryPolicy { attempts_max: 4, pause_ms: 300, ..RetryPolicy::default() }),
        limit: is_limited.then_some(limit),
        ..StepOperation::default()
    })
}

pub(super) fn call(
    actor_type: &str,
    key: &str,
    action: &str,
    payload: Option<Payload>,
) -> CallOperation {
    let target = ActorId { system: String::new(), r#type: actor_type.into(), key: key.into() };
    CallOperation { target: Some(target), action: action.into(), payload, ..Default::default() }
}

impl Program {
    pub(super) fn random(rng: &mut Rng, depth: u64) -> Self {
        let parts =
            |rng: &mut Rng| (0..rng.between(2, 4)).map(|_| Self::random(rng, depth - 1)).collect();
        let request = match rng.below(if depth == 0 { 9 } else { 24 }) {
            0..=2 => step(rng.chance(400)),
            3 => Request::Sleep(SleepOperation { duration_ms: rng.between(0, 4_000), until_ms: 0 }),
            4 => Request::Signal(SignalOperation {
                signal: "go".into(),
                timeout_ms: Some(3_000),
                may_follow_loser: None,
            }),
            5 | 6 => Request::Call(call("Wallet", "w", "add", None)),
            7 => Request::Call(call("Wallet", "w", "peek", None)),
            8 if rng.chance(600) => return Self::Fail,
            8 => Request::Permit(FlowLimit { key: "runs".into(), rate: 2, ..FlowLimit::default() }),
            9 | 10 => Request::Child(call("Flow", "", "", Some(input(rng.next(), depth - 1)))),
            11..=15 => return Self::Sequence(parts(rng)),
            16..=18 => return Self::All(parts(rng)),
            19..=21 => return Self::Race(parts(rng)),
            _ => return Self::Catch(Box::new(Self::random(rng, depth))),
        };
        let has_undo = matches!(request, Request::Step(_) | Request::Call(_)) && rng.chance(500);
        Self::Operation { request: Box::new(request), has_undo }
    }
}

/// The outcome of a part of a function, or `None` while it is pending.
pub(super) type Progress = Option<Result<(), Box<CallError>>>;

/// The operations of one execution.
#[derive(Debug, Default)]
pub(super) struct Evaluation {
    /// The requests to send.
    pub(super) requests: Vec<WorkflowRequest>,
    /// The final responses, by name.
    pub(super) responses: BTreeMap<String, Option<Response>>,
    requested: BTreeSet<String>,
}

impl Evaluation {
    /// Makes a request, unless one with this `key` was made before.
    pub(super) fn request(
        &mut self,
        key: &str,
        name: &str,
        request: &Request,
        has_undo: bool,
    ) -> Progress {
        if self.requested.insert(key.to_owned()) {
            let request = Some(request.clone());
            self.requests.push(WorkflowRequest {
                name: name.into(),
                has_undo,
                request,
                ..Default::default()
            });
        }
        match self.responses.get(name)? {
            Some(Response::Error(error)) => Some(Err(Box::new(error.clone()))),
            _ => Some(Ok(())),
        }
    }

    pub(super) fn run(&mut self, program: &Program, name: &str) -> Progress {
        match program {
            Program::Operation { request, has_undo } => {
                self.request(name, name, request, *has_undo)
            }
            Program::Sequence(parts) => (parts.iter().enumerate())
                .map(|(at, part)| self.run(part, &format!("{name}.{at}")))
                .find(|progress| *progress != Some(Ok(())))
                .unwrap_or(Some(Ok(()))),
            Program::All(parts) => {
                let parts = parts.iter().enumerate();
                let all: Vec<_> =
                    parts.map(|(at, it)| self.run(it, &format!("{name}.{at}"))).collect();
                let error = all.iter().flatten().find(|outcome| outcome.is_err());
                error.cloned().or_else(|| all.iter().all(Option::is_some).then_some(Ok(())))
            }
            Program::Race(branches) => {
                let mut outcomes = BTreeMap::new();
                for (at, branch) in branches.iter().enumerate() {
                    let scope = format!("{name}/{at}");
                    if let Some(outcome) = self.run(branch, &format!("{scope}/x")) {
                        self.request(&scope, name, &Request::RaceBranch(at.to_string()), false);
                        outcomes.insert(at.to_string(), outcome);
                    }
                }
                let Some(Response::Winner(winner)) = self.responses.get(name)? else { return None };
                outcomes.remove(winner)
            }
            Program::Catch(part) => self.run(part, name).map(|_| Ok(())),
            Program::Fail => {
                Some(Err(Box::new(CallError { from_actor: true, ..Default::default() })))
            }
        }
    }
}
