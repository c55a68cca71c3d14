//! The frames of a turn that executes a workflow function.

use callboard_proto::host::v1::{
    StepReport, WorkflowRequest, WorkflowResponse, host_frame::Frame, step_report, workflow_finish,
    workflow_request::Request,
};

use super::{TurnHandle, UnstartedStep, turn_is_over};
use crate::{
    Payload, Result,
    error::SizeLimit,
    raw::host::{
        protocol::{MINOR_ATTEMPTS, unsupported},
        results::shorten,
    },
};

const CUSTOM_STATUS_BYTES_MAX: u32 = 16 << 10;
const ERROR_CLASS_BYTES_MAX: usize = 16 << 10;
/// The reasons of the warnings that a replay may not find again, because it runs no steps.
const ATTEMPT_WARNINGS: [&str; 2] = ["ARGUMENTS_CHANGED", "FIELD_NOT_STORED"];

/// A frame from the node for an execution.
#[derive(Debug)]
#[non_exhaustive]
pub enum ExecutionEvent {
    /// The response to a request.
    Response(Box<WorkflowResponse>),
    /// Asks whether the function only waits for the node. Answer with the request `idle` and this number.
    IdleCheck(u32),
    /// Like `IdleCheck`, but asks only whether the function has reacted to all earlier responses. Steps may be running.
    QuickCheck(u32),
}

impl TurnHandle {
    /// Sends a request of a workflow function. The host sets `turn_id`, and the caller chooses a unique `index`.
    /// For a step with `sends_updates`, the host also sets `nonce`, and sends `unstarted` if the turn ends before the
    /// response.
    ///
    /// Fails if the turn is over or the request is too large. A step's oversized result is sent as `invalid_result`.
    pub fn send_request(&self, mut request: WorkflowRequest) -> Result<()> {
        self.fit_request(&mut request)?;
        let mut progress = self.0.progress.lock();
        if let Some(Request::Notice(notice)) = &request.request
            && ATTEMPT_WARNINGS.contains(&notice.reason.as_str())
            && progress.warnings.iter().all(|it| it.reason != notice.reason)
        {
            let mut warning = notice.clone();
            shorten(&mut warning.message);
            progress.warnings.push(warning);
        }
        if progress.is_over() {
            return Err(turn_is_over().into());
        }
        // The turn ends with its session. A report of the abort would count as a failed attempt.
        if self.0.run.link.updates.aborting.is_cancelled() {
            return Ok(());
        }
        if let Some(Request::Step(step)) = &mut request.request
            && self.ensure_nonce(step)
        {
            let step = UnstartedStep { name: request.name.clone(), nonce: step.nonce.clone() };
            progress.unstarted.insert(request.index, step);
        }
        self.0.run.link.outgoing.send(Frame::WorkflowRequest(Box::new(request)));
        Ok(())
    }

    /// Shortens the texts of a request. Fails if the node would not accept it.
    pub(crate) fn fit_request(&self, request: &mut WorkflowRequest) -> Result<()> {
        let link = &self.0.run.link;
        match &mut request.request {
            Some(Request::Call(call) | Request::Tell(call) | Request::Child(call)) => {
                link.check_payload("argument", call.payload.as_ref())?;
            }
            Some(Request::Restart(input)) => link.check_payload("input", Some(input))?,
            Some(Request::Report(report)) => self.fit_report(report),
            Some(Request::Step(step)) => {
                link.check_payload("argument", step.arguments.as_ref())?;
                step.report.iter_mut().for_each(|it| self.fit_report(it));
            }
            Some(Request::Release(_) | Request::CustomStatus(_))
                if link.protocol_minor < MINOR_ATTEMPTS =>
            {
                return Err(unsupported(
                    "the node cannot release a permit early or store a custom status; upgrade the node",
                ));
            }
            Some(Request::CustomStatus(status)) => {
                SizeLimit::Payload.check(
                    "custom status",
                    status.data.len(),
                    CUSTOM_STATUS_BYTES_MAX,
                )?;
            }
            Some(Request::Finish(finish)) => {
                use workflow_finish::Outcome::{Exception, Failure};
                shorten(&mut finish.stack_trace);
                fit_class(&mut finish.error_class);
                if let Some(Failure(error) | Exception(error)) = &mut finish.outcome {
                    shorten(&mut error.message);
                }
            }
            _ => {}
        }
        request.turn_id = self.turn().turn_id;
        link.check_frame("workflow request", request)
    }

    /// Like [`next_frame`](Self::next_frame), but returns a quick check as `IdleCheck`.
    pub async fn next_event(&self) -> ExecutionEvent {
        match self.next_frame().await {
            ExecutionEvent::QuickCheck(number) => ExecutionEvent::IdleCheck(number),
            event => event,
        }
    }

    /// Returns the execution's next frame, in the node's order. It never returns once the turn is over.
    pub async fn next_frame(&self) -> ExecutionEvent {
        loop {
            self.wait_until(|progress| !progress.is_over() && !progress.events.is_empty()).await;
            let mut progress = self.0.progress.lock();
            // An attempt must not be handed out once it can have been reported as unstarted.
            if !progress.is_over()
                && let Some(event) = progress.events.pop_front()
            {
                if let ExecutionEvent::Response(response) = &event {
                    progress.unstarted.remove(&response.index);
                }
                return event;
            }
        }
    }

    /// The size limit of an argument, a reply or a step's result.
    pub fn payload_bytes_max(&self) -> u32 {
        self.0.run.link.limits.payload_bytes_max
    }

    pub(crate) fn check_result(&self, result: &Payload) -> Result<()> {
        self.0.run.link.check_payload("result", Some(result))
    }

    pub(in crate::raw::host) fn push_event(&self, event: ExecutionEvent) {
        self.0.progress.lock().events.push_back(event);
        self.0.changed.notify_waiters();
    }

    pub(super) fn fit_report(&self, report: &mut StepReport) {
        use step_report::Outcome::{Error, InvalidResult, Value};
        shorten(&mut report.stack_trace);
        fit_class(&mut report.error_class);
        match &mut report.outcome {
            Some(Value(value)) => {
                if let Err(error) = self.check_result(value) {
                    report.outcome = Some(InvalidResult(error.message().to_owned()));
                }
            }
            Some(Error(error)) => shorten(&mut error.message),
            Some(InvalidResult(cause)) => shorten(cause),
            None => {}
        }
        // The metadata of an error can be too large as well.
        if let Err(error) = self.0.run.link.check_frame("step's outcome", report) {
            report.outcome = Some(InvalidResult(error.message().to_owned()));
        }
    }
}

fn fit_class(class: &mut String) {
    if class.len() > ERROR_CLASS_BYTES_MAX {
        tracing::warn!(
            "an error's data has more than {ERROR_CLASS_BYTES_MAX} bytes, and is left out"
        );
        class.clear();
    }
}
