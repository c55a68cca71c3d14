//! Converts a handler's output into a result frame: checks the limits, adds the trace context, and logs failures.

use callboard_proto::{
    host::v1::{Tags, TurnResult, Workflow, turn_result::Outcome},
    types::v1::CallError,
};
use prost::Message;

use super::{TurnHandle, TurnOutput, executor::Link, protocol};
use crate::{Error, Metadata, Payload, Result, error::SizeLimit};

/// The maximum total of tells, broadcasts and timer changes in one turn.
const SIDE_EFFECTS_MAX: usize = 1024;
const LOG_TURN_ENTRIES_MAX: usize = 1024;
const LOG_TURN_BYTES_MAX: u32 = 1 << 20;
const LOG_ENTRY_BYTES_MAX: u32 = 256 << 10;
const METADATA_BYTES_MAX: u32 = 8 << 10;
/// The length at which an error's message and stack trace are truncated.
const ERROR_TEXT_BYTES_MAX: usize = 8 << 10;
/// The space in a gRPC message for the headers around a frame.
const FRAME_HEADER_BYTES: usize = 64;

pub(super) fn finish(link: &Link, turn: &TurnHandle, mut output: TurnOutput) -> TurnResult {
    let appends = output.workflow.as_ref().is_some_and(|workflow| !workflow.log.is_empty());
    if appends && turn.turn().read_only && output.outcome.is_ok() {
        output = TurnOutput::error(Error::crash("a read-only action cannot append to the log"));
    }
    let mut result = build(turn, output);
    if let Err(error) = check_limits(link, &result) {
        result = build(turn, TurnOutput::error(error));
    }
    if let Some(Outcome::Error(error)) = &result.outcome {
        log_failure(turn, error, &result.stack_trace);
    }
    result
}

fn build(turn: &TurnHandle, output: TurnOutput) -> TurnResult {
    let turn = turn.turn();
    let commits = output.outcome.is_ok() && !turn.read_only;
    let mut workflow = output.workflow.filter(|workflow| commits && workflow.encoded_len() > 0);
    if let Some(workflow) = &mut workflow {
        inherit_trace_context(&turn.metadata, workflow);
    }
    let outcome = match output.outcome {
        Ok(reply) => Outcome::Reply(reply),
        Err(error) => Outcome::Error(CallError { message: truncate(error.message), ..error }),
    };
    TurnResult {
        turn_id: turn.turn_id,
        outcome: Some(outcome),
        state: output.state.filter(|_| commits),
        tags: output.tags.filter(|_| commits).map(|values| Tags { values }),
        workflow,
        reply_metadata: output.reply_metadata,
        stack_trace: truncate(output.stack_trace),
    }
}

fn truncate(mut text: String) -> String {
    shorten(&mut text);
    text
}

pub(super) fn shorten(text: &mut String) {
    text.truncate(text.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
}

fn inherit_trace_context(turn: &Metadata, workflow: &mut Workflow) {
    let timers = workflow.timers.iter_mut().filter_map(|timer| timer.call.as_mut());
    let calls = workflow.effects.iter_mut().chain(timers).map(|call| &mut call.metadata);
    for metadata in calls.chain(workflow.broadcasts.iter_mut().map(|sent| &mut sent.metadata)) {
        for name in ["traceparent", "tracestate"] {
            if let Some(value) = turn.get(name) {
                metadata.entry(name.to_owned()).or_insert_with(|| value.clone());
            }
        }
    }
}

fn check_limits(link: &Link, result: &TurnResult) -> Result<()> {
    if let Some(Outcome::Reply(reply)) = &result.outcome {
        link.check_payload("reply", Some(reply))?;
    }
    if let Some(state) = &result.state {
        SizeLimit::State.check("state", state.data.len(), link.limits.state_bytes_max)?;
    }
    if let Some(workflow) = &result.workflow {
        check_workflow(link, workflow)?;
    }
    check_reply_metadata(&result.reply_metadata)?;
    link.check_frame("turn's result with its side effects", result)
}

fn check_workflow(link: &Link, workflow: &Workflow) -> Result<()> {
    let Workflow { effects, broadcasts, timers, .. } = workflow;
    if !timers.is_empty() && link.protocol_minor < protocol::MINOR_TIMERS {
        return Err(protocol::unsupported(
            "the node does not support named timers; upgrade the node",
        ));
    }
    check_log(link, &workflow.log)?;
    if effects.len() + broadcasts.len() + timers.len() > SIDE_EFFECTS_MAX {
        let error = Error::invalid(format!(
            "a turn can have at most {SIDE_EFFECTS_MAX} tells, broadcasts and timer changes in total; \
             split the work over several turns"
        ));
        return Err(error.into_turn_error().into());
    }
    for call in effects.iter().chain(timers.iter().filter_map(|timer| timer.call.as_ref())) {
        link.check_payload("argument", call.payload.as_ref())?;
    }
    broadcasts.iter().try_for_each(|sent| link.check_payload("message", sent.payload.as_ref()))
}

fn check_log(link: &Link, entries: &[Payload]) -> Result<()> {
    if !entries.is_empty() && link.protocol_minor < protocol::MINOR_QUERIES {
        return Err(protocol::unsupported(
            "the node does not support actor logs; upgrade the node",
        ));
    }
    if entries.len() > LOG_TURN_ENTRIES_MAX {
        let error = Error::invalid(format!(
            "a turn can append at most {LOG_TURN_ENTRIES_MAX} log entries; split the work over several turns"
        ));
        return Err(error.into_turn_error().into());
    }
    let sizes = entries.iter().map(|entry| entry.data.len());
    SizeLimit::Payload.check("log entry", sizes.clone().max().unwrap_or(0), LOG_ENTRY_BYTES_MAX)?;
    SizeLimit::Payload.check("turn's addition to the log", sizes.sum(), LOG_TURN_BYTES_MAX)
}

pub(super) fn check_reply_metadata(metadata: &Metadata) -> Result<()> {
    let size = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    SizeLimit::Metadata.check("reply metadata", size, METADATA_BYTES_MAX)
}

impl Link {
    pub(super) fn check_payload(&self, what: &str, payload: Option<&Payload>) -> Result<()> {
        let size = payload.map_or(0, |payload| payload.data.len());
        SizeLimit::Payload.check(what, size, self.limits.payload_bytes_max)
    }

    /// An oversized frame would end the session, and with it the turns of other actors.
    pub(super) fn check_frame(&self, what: &str, frame: &impl Message) -> Result<()> {
        let size = frame.encoded_len() + FRAME_HEADER_BYTES;
        SizeLimit::Payload.check(what, size, self.limits.message_bytes_max)
    }
}

/// Logs every error that the action did not return deliberately, because a one-way call has no caller to see it.
fn log_failure(turn: &TurnHandle, error: &CallError, details: &str) {
    // The error of a workflow's operation, such as a cancellation, is stored in its run.
    let is_stored = turn.turn().execution.is_some() && error.metadata.contains_key("operation");
    if is_stored || (error.from_actor && !error.crashed) {
        return;
    }
    let error = Error::from(error.clone());
    let details = (!details.is_empty()).then(|| tracing::field::debug(details));
    if error.reason() == "INVALID_ARGUMENT_PAYLOAD" {
        // This is the caller's mistake, so the operator of the host has nothing to fix.
        tracing::warn!(?error, details, "{turn:?} was not run");
    } else {
        tracing::error!(?error, details, "{turn:?} failed");
    }
}
