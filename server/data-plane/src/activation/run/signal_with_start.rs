//! The argument of `signalWithStart`, which holds the arguments of two other actions.

use callboard_proto::types::v1::{self as pb, SignalWithStart};
use callboard_types::{
    CallError, ErrorKind,
    workflows::{SIGNAL_PREFIX, SIGNAL_WITH_START, START},
};
use prost::Message as _;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::is_deduplicated;
use crate::{
    call::Payload,
    catalog::TypeRuntime,
    convert, key_field,
    transcode::{self, JSON, PROTOBUF},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    signal: String,
    value: Option<Box<RawValue>>,
    input: Option<Box<RawValue>>,
}

/// Reads the argument from JSON or from protobuf.
pub(crate) fn parse(argument: &Payload) -> Result<SignalWithStart, CallError> {
    let invalid = |problem: &dyn std::fmt::Display| {
        let text = format!("the argument of {SIGNAL_WITH_START} is invalid: {problem}");
        CallError::new(ErrorKind::InvalidArgument, text)
    };
    let parsed = if transcode::has_content_type(&argument.content_type, JSON) {
        let Document { signal, value, input } =
            serde_json::from_slice(&argument.data).map_err(|it| invalid(&it))?;
        let payload = |json: Box<RawValue>| {
            convert::payload_to_proto(transcode::text_payload(json.get().into()))
        };
        SignalWithStart { signal, value: value.and_then(payload), input: input.and_then(payload) }
    } else {
        SignalWithStart::decode(argument.data.clone()).map_err(|it| invalid(&it))?
    };
    callboard_workflow::check_signal_name(&parsed.signal).map_err(|it| invalid(&it))?;
    Ok(parsed)
}

/// Returns the two actions that the call performs.
pub(crate) fn actions(argument: &Payload) -> Result<[String; 2], CallError> {
    Ok([START.to_owned(), format!("{SIGNAL_PREFIX}{}", parse(argument)?.signal)])
}

/// Checks and converts both values as their own actions would.
pub(crate) fn normalised(
    workflow: &TypeRuntime,
    argument: &Payload,
    key: &str,
) -> Result<Payload, CallError> {
    let SignalWithStart { signal, value, input } = parse(argument)?;
    let action = format!("{SIGNAL_PREFIX}{signal}");
    if is_deduplicated(&workflow.definition, &action).is_none() {
        let text = format!(
            "the workflow {} has no signal {signal:?}; no run was started",
            workflow.view.name
        );
        return Err(CallError::new(ErrorKind::UnknownAction, text));
    }
    let convert = |action: &str, value: Option<pb::Payload>| {
        let value = transcode::to_argument(workflow, action, &convert::payload_from_proto(value))?;
        key_field::check(workflow, action, &value, key)?;
        let value = key_field::normalised(workflow, action, &value, key).unwrap_or(value);
        Ok::<_, CallError>(convert::payload_to_proto(value))
    };
    let message =
        SignalWithStart { signal, value: convert(&action, value)?, input: convert(START, input)? };
    Ok(Payload {
        content_type: PROTOBUF.into(),
        data: message.encode_to_vec().into(),
        ..Payload::default()
    })
}
