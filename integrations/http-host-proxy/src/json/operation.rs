//! The requests of a workflow function, and their conversion to the host protocol.

use std::collections::HashMap;

use callboard_proto::{
    host::v1::{self as proto, step_report, workflow_finish, workflow_request::Request},
    types::v1::CallError,
};
use serde::{Deserialize, de::IgnoredAny};

use super::{
    empty,
    failure::Failure,
    manifest::RetryPolicy,
    result::{target, whole_number},
    value::Value,
};

/// The body of a POST to `CALLBACK_URL/workflow`. It has exactly one of the fields that name a kind of request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct WorkflowRequest {
    /// The position of this request in the execution, from 0. After the response `repeat`, only this field is needed.
    index: u32,
    /// The operation's name, including its scopes.
    name: Option<String>,
    /// True if the endpoint has a compensation for this step, call or child.
    has_undo: Option<bool>,
    /// True if the operation runs even though the run was cancelled.
    shielded: Option<bool>,
    #[serde(default, deserialize_with = "empty::object")]
    step: Option<StepOperation>,
    #[serde(default, deserialize_with = "empty::object")]
    report: Option<StepReport>,
    watch: Option<Empty>,
    #[serde(default, deserialize_with = "empty::object")]
    sleep: Option<SleepOperation>,
    signal: Option<SignalOperation>,
    call: Option<CallOperation>,
    tell: Option<CallOperation>,
    child: Option<CallOperation>,
    permit: Option<FlowLimit>,
    patch: Option<Empty>,
    /// The name of the race's branch that has ended.
    race_branch: Option<String>,
    abandon: Option<Empty>,
    /// True if nothing reads this wait for a signal, and false if the function reads it again.
    pause: Option<bool>,
    release: Option<Empty>,
    #[serde(default, deserialize_with = "empty::object")]
    custom_status: Option<CustomStatus>,
    notice: Option<Notice>,
    #[serde(default, deserialize_with = "empty::object")]
    idle: Option<Idle>,
    #[serde(default, deserialize_with = "empty::object")]
    restart: Option<Restart>,
    #[serde(default, deserialize_with = "empty::object")]
    finish: Option<Finish>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Empty {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct StepOperation {
    #[serde(default, deserialize_with = "empty::object")]
    retry: Option<RetryPolicy>,
    /// The time limit of one attempt.
    #[serde(default, deserialize_with = "whole_number")]
    timeout_ms: Option<u64>,
    limit: Option<FlowLimit>,
    /// The step's arguments, or a digest of them. A replay with other arguments blocks the run.
    #[serde(default, deserialize_with = "Value::present")]
    arguments: Option<Value>,
    /// "SHAPE:VALUES", with digests of the variables that the step's code captures.
    captured: Option<String>,
}

/// The outcome of a step's attempt. It is empty if the attempt succeeded without a value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StepReport {
    #[serde(default, deserialize_with = "Value::present")]
    value: Option<Value>,
    #[serde(default, deserialize_with = "empty::object")]
    error: Option<Failure>,
    /// The reason why the result cannot be encoded or sent.
    invalid_result: Option<String>,
    /// True if the attempt was stopped, and did not end in time.
    unfinished: Option<bool>,
    /// Like `unfinished`, but the endpoint reports the end of the body to `CALLBACK_URL/attempt`.
    running: Option<bool>,
    /// What the endpoint needs to raise the error again with its own class.
    error_class: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SleepOperation {
    #[serde(default, deserialize_with = "whole_number")]
    duration_ms: Option<u64>,
    #[serde(default, deserialize_with = "whole_number")]
    until_ms: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct SignalOperation {
    /// The signal's name, without scopes.
    signal: String,
    #[serde(default, deserialize_with = "whole_number")]
    timeout_ms: Option<u64>,
    /// True if an earlier wait for this signal may have lost a race of the language.
    may_follow_loser: Option<bool>,
}

/// A call to an actor, or the start of a child run, which has no `action`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CallOperation {
    system: Option<String>,
    r#type: String,
    key: Option<String>,
    action: Option<String>,
    #[serde(default, deserialize_with = "Value::present")]
    argument: Option<Value>,
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Option<HashMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct FlowLimit {
    key: String,
    concurrency: Option<u32>,
    /// The number of permits per period.
    rate: Option<u32>,
    #[serde(default, deserialize_with = "whole_number")]
    period_ms: Option<u64>,
    /// The workflow whose limit to share.
    workflow: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Restart {
    #[serde(default, deserialize_with = "Value::present")]
    argument: Option<Value>,
}

/// The end of the function. It is empty if the function returned.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Finish {
    /// A deliberate error, or the error of an operation. It fails the run.
    failure: Option<Failure>,
    /// Any other error. It blocks the run.
    exception: Option<Failure>,
    /// The class of the failure, for the run's parents.
    error_class: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct CustomStatus {
    /// Omit it to clear the status.
    #[serde(default, deserialize_with = "Value::present")]
    value: Option<Value>,
}

/// A report of code that a replay may not repeat.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Notice {
    reason: String,
    message: String,
    blocks: Option<bool>,
}

/// Answers an idle check, and waits for the next one. The first is empty.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Idle {
    number: Option<u32>,
    foreign_wait: Option<ForeignWait>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ForeignWait {
    description: String,
    uncertain: Option<bool>,
}

/// A valid request.
#[derive(Clone)]
pub(super) struct Operation {
    pub(super) request: proto::WorkflowRequest,
    /// True for a report whose body keeps running, and will be reported again.
    pub(super) is_running: bool,
}

impl Operation {
    /// Replaces a report that is not valid. Status 400 would leave its attempt running.
    pub(super) fn of_invalid_report(body: &[u8], cause: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct AnyReport {
            index: u32,
            name: String,
            #[serde(rename = "report")]
            _report: IgnoredAny,
        }

        let AnyReport { index, name, .. } = serde_json::from_slice(body).ok()?;
        let outcome =
            step_report::Outcome::InvalidResult(format!("its report is not valid: {cause}"));
        let report = proto::StepReport { outcome: Some(outcome), ..<_>::default() };
        let request = Some(Request::Report(report));
        let request = proto::WorkflowRequest { index, name, request, ..<_>::default() };
        Some(Self { request, is_running: false })
    }
}

impl TryFrom<WorkflowRequest> for Operation {
    type Error = String;

    fn try_from(from: WorkflowRequest) -> Result<Self, String> {
        let empty = proto::WorkflowEmpty {};
        let is_running = from.report.as_ref().is_some_and(StepReport::is_running);
        let kinds = [
            from.step.map(Into::into).map(Request::Step),
            from.report.map(TryInto::try_into).transpose()?.map(Request::Report),
            from.watch.map(|_| Request::Watch(empty)),
            from.sleep.map(Into::into).map(Request::Sleep),
            from.signal.map(|SignalOperation { signal, timeout_ms, may_follow_loser }| {
                Request::Signal(proto::SignalOperation { signal, timeout_ms, may_follow_loser })
            }),
            from.call.map(Into::into).map(Request::Call),
            from.tell.map(Into::into).map(Request::Tell),
            from.child.map(Into::into).map(Request::Child),
            from.permit.map(Into::into).map(Request::Permit),
            from.patch.map(|_| Request::Patch(empty)),
            from.race_branch.map(Request::RaceBranch),
            from.abandon.map(|_| Request::Abandon(empty)),
            from.pause.map(Request::Pause),
            from.release.map(|_| Request::Release(empty)),
            from.custom_status
                .map(|it| Request::CustomStatus(it.value.map(Into::into).unwrap_or_default())),
            from.notice.map(|Notice { reason, message, blocks }| {
                let blocks = blocks.unwrap_or_default();
                Request::Notice(proto::WorkflowNotice { reason, message, blocks })
            }),
            from.idle.as_ref().map(|it| Request::Idle(it.number.unwrap_or_default())),
            from.restart
                .map(|it| Request::Restart(it.argument.map(Into::into).unwrap_or_default())),
            from.finish.map(TryInto::try_into).transpose()?.map(Request::Finish),
        ];
        let mut kinds = kinds.into_iter().flatten();
        let (Some(request), None) = (kinds.next(), kinds.next()) else {
            return Err("it needs exactly one field such as `step`, `sleep` or `finish`".to_owned());
        };
        let foreign_wait = from.idle.and_then(|it| it.foreign_wait).map(|it| proto::ForeignWait {
            description: it.description,
            uncertain: it.uncertain.unwrap_or_default(),
        });
        let request = proto::WorkflowRequest {
            index: from.index,
            name: from.name.unwrap_or_default(),
            has_undo: from.has_undo.unwrap_or_default(),
            shielded: from.shielded.unwrap_or_default(),
            request: Some(request),
            foreign_wait,
            ..<_>::default()
        };
        Ok(Self { request, is_running })
    }
}

impl StepReport {
    /// Returns true if the body has not ended, and the endpoint will report its end later.
    pub(super) fn is_running(&self) -> bool {
        self.running == Some(true)
    }
}

impl TryFrom<StepReport> for proto::StepReport {
    type Error = String;

    fn try_from(from: StepReport) -> Result<Self, String> {
        use step_report::Outcome;
        let outcome = if let Some(error) = from.error {
            let (error, stack_trace) = with_stack_trace(error)?;
            let error_class = from.error_class.unwrap_or_default();
            return Ok(Self {
                outcome: Some(Outcome::Error(error)),
                stack_trace,
                error_class,
                after_abort: false,
            });
        } else if let Some(cause) = from.invalid_result {
            Some(Outcome::InvalidResult(cause))
        } else if from.unfinished == Some(true) || from.running == Some(true) {
            None
        } else {
            Some(Outcome::Value(from.value.map(Into::into).unwrap_or_default()))
        };
        Ok(Self { outcome, ..Self::default() })
    }
}

impl TryFrom<Finish> for proto::WorkflowFinish {
    type Error = String;

    fn try_from(from: Finish) -> Result<Self, String> {
        use workflow_finish::Outcome;
        let outcome = if from.exception.is_some() { Outcome::Exception } else { Outcome::Failure };
        let Some(error) = from.exception.or(from.failure) else { return Ok(Self::default()) };
        let (error, stack_trace) = with_stack_trace(error)?;
        let error_class = from.error_class.unwrap_or_default();
        Ok(Self { outcome: Some(outcome(error)), stack_trace, error_class })
    }
}

fn with_stack_trace(mut error: Failure) -> Result<(CallError, String), String> {
    let stack_trace = error.stack_trace.take().unwrap_or_default();
    Ok((error.try_into()?, stack_trace))
}

impl From<StepOperation> for proto::StepOperation {
    fn from(from: StepOperation) -> Self {
        Self {
            retry: from.retry.map(Into::into),
            timeout_ms: from.timeout_ms.unwrap_or_default(),
            limit: from.limit.map(Into::into),
            arguments: from.arguments.map(Into::into),
            captured: from.captured.unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl From<SleepOperation> for proto::SleepOperation {
    fn from(from: SleepOperation) -> Self {
        Self {
            duration_ms: from.duration_ms.unwrap_or_default(),
            until_ms: from.until_ms.unwrap_or_default(),
        }
    }
}

impl From<CallOperation> for proto::CallOperation {
    fn from(from: CallOperation) -> Self {
        Self {
            target: target(from.system, from.r#type, from.key),
            action: from.action.unwrap_or_default(),
            payload: from.argument.map(Into::into),
            metadata: from.metadata.unwrap_or_default(),
        }
    }
}

impl From<FlowLimit> for proto::FlowLimit {
    fn from(from: FlowLimit) -> Self {
        Self {
            key: from.key,
            concurrency: from.concurrency.unwrap_or_default(),
            rate: from.rate.unwrap_or_default(),
            period_ms: from.period_ms.unwrap_or_default(),
            workflow: from.workflow.unwrap_or_default(),
        }
    }
}
