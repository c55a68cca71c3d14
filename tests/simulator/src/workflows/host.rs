//! A host that executes workflow functions with random delays and failures.

use std::collections::{BTreeMap, VecDeque};

use callboard_proto::{
    host::v1::{
        StepReport, WorkflowFinish, WorkflowRequest, node_frame::Frame, step_report,
        workflow_finish, workflow_request::Request, workflow_response::Response,
    },
    types::v1::CallError,
};
use callboard_workflow::Value;

use super::{
    checks::Checks,
    program::{Evaluation, Program, call, input, step},
};
use crate::rng::Rng;

/// One call of a function.
#[derive(Debug)]
pub(super) struct Execution {
    pub(super) run: String,
    /// The frames on their way to the host.
    pub(super) frames: VecDeque<Frame>,
    /// Set once the turn may end.
    pub(super) is_done: bool,
    token: String,
    first_step: &'static str,
    program: Program,
    restart: Option<Request>,
    evaluation: Evaluation,
    /// The name of each request, by index.
    sent: Vec<String>,
    operations: BTreeMap<String, WorkflowRequest>,
    /// The steps whose bodies are running.
    running: Vec<String>,
    undo: Option<(String, Request)>,
}

impl Execution {
    pub(super) fn new(run: &str, token: &str, input_json: &[u8], is_changed: bool) -> Self {
        let (seed, depth): (u64, u64) = serde_json::from_slice(input_json).expect("a valid input");
        let mut rng = Rng::new(seed);
        let mut parts = vec![Program::random(&mut rng, depth)];
        parts.extend(rng.chance(400).then_some(Program::Fail));
        Self {
            run: run.to_owned(),
            frames: VecDeque::new(),
            is_done: false,
            token: token.to_owned(),
            first_step: if is_changed { "renamed" } else { "first" },
            program: Program::Sequence(parts),
            restart: rng.chance(150).then(|| Request::Restart(input(rng.next(), depth))),
            evaluation: Evaluation::default(),
            sent: Vec::new(),
            operations: BTreeMap::new(),
            running: Vec::new(),
            undo: None,
        }
    }

    pub(super) fn limited_steps(&self) -> usize {
        self.running
            .iter()
            .filter(|name| self.operations[*name].request == Some(step(true)))
            .count()
    }

    /// Does some of the work that is due, and returns the requests to send.
    pub(super) fn advance(&mut self, rng: &mut Rng, checks: &mut Checks) -> Vec<WorkflowRequest> {
        let mut others = Vec::new();
        while let Some(frame) = self.frames.pop_front_if(|_| rng.chance(800)) {
            match frame {
                Frame::IdleCheck(check) => {
                    others.push((String::new(), Request::Idle(check.number)));
                }
                Frame::WorkflowResponse(it) => self.on_response(it.index, it.response, checks),
                _ => {}
            }
        }
        // The function's threads can lag, but not behind the answer to an idle check.
        if !others.is_empty() || rng.chance(700) {
            self.evaluate();
        }
        for name in self.running.extract_if(.., |_| rng.chance(400)).collect::<Vec<_>>() {
            let outcome = match rng.chance(150) {
                true => {
                    step_report::Outcome::Error(CallError { crashed: true, ..Default::default() })
                }
                false => step_report::Outcome::Value(Value::json(&name).0),
            };
            others.push((
                name,
                Request::Report(StepReport { outcome: Some(outcome), ..Default::default() }),
            ));
        }
        let mut requests = std::mem::take(&mut self.evaluation.requests);
        for request in &mut requests {
            if let Some(Request::Call(call)) = &mut request.request {
                call.payload = Some(Value::json(&(&self.token, &request.name, request.has_undo)).0);
            }
            self.operations.insert(request.name.clone(), request.clone());
        }
        if rng.chance(300) {
            requests.reverse();
        }
        let wrap = |(name, it)| WorkflowRequest { name, request: Some(it), ..Default::default() };
        requests.extend(others.into_iter().map(wrap));
        for request in &mut requests {
            request.index = u32::try_from(self.sent.len()).expect("few requests");
            self.sent.push(request.name.clone());
        }
        requests
    }

    fn on_response(&mut self, index: u32, response: Option<Response>, checks: &mut Checks) {
        let name = self.sent[index as usize].clone();
        match response {
            Some(Response::Attempt(_)) => {
                checks.on_step(&self.token, &name, self.operations[&name].has_undo);
                self.running.push(name);
            }
            Some(Response::Undo(undo)) => {
                let request = match self.operations[&undo.of].request {
                    Some(Request::Step(_)) => step(false),
                    _ => Request::Call(call("Wallet", "w", "add", None)),
                };
                self.undo = Some((undo.name, request));
            }
            _ if name.is_empty() => self.is_done = true,
            _ => {
                checks.on_outcome(&self.token, &name, response.as_ref());
                self.evaluation.responses.insert(name, response);
            }
        }
    }

    fn evaluate(&mut self) -> Option<()> {
        let evaluation = &mut self.evaluation;
        let outcome = match evaluation.request("first", self.first_step, &step(false), false)? {
            Ok(()) => evaluation.run(&self.program, "x")?,
            failed => failed,
        };
        let last = self.restart.clone().filter(|_| outcome.is_ok()).unwrap_or_else(|| {
            let outcome = outcome.err().map(|error| workflow_finish::Outcome::Failure(*error));
            Request::Finish(WorkflowFinish { outcome, ..Default::default() })
        });
        evaluation.request("last", "", &last, false);
        let (name, request) = self.undo.as_ref()?;
        evaluation.request(name, name, request, false)?.ok()?;
        evaluation.request(&format!("last after {name}"), "", &last, false).map(drop)
    }
}
