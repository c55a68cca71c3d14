//! Decodes stored values, and reports the fields that differ from one execution to the next.

use callboard_proto::host::v1::{WorkflowResponse, workflow_response::Response};

use super::{
    changes::{compare, find_ignored, find_lost, is_reordered},
    execution::Execution,
    notices,
};
use crate::{
    Codec, Error, Payload, Result,
    codec::{Decoder, Encoder},
    tree::Tree,
};

/// Limits the notices about one value.
const IGNORED_FIELDS_MAX: usize = 32;

/// Returns the value of an operation, which is empty if it has none.
pub(super) fn payload_of(response: WorkflowResponse) -> Payload {
    match response.response {
        Some(Response::Value(value)) => value,
        _ => Payload::default(),
    }
}

/// The type of the result of a step, a call or a child.
pub(super) struct ResultType<T> {
    pub(super) decoder: Decoder<T>,
    pub(super) encoder: Option<Encoder<T>>,
    /// A step has written its result itself, so an unreadable one cannot be an error that the function expects.
    pub(super) is_own: bool,
}

impl<T> ResultType<T> {
    /// Decodes a result. Reports one that does not fit, and a field that a deploy has probably renamed.
    pub(super) fn decode(&self, execution: &Execution, name: &str, payload: &Payload) -> Result<T> {
        let value = self.decoder.decode("value", payload);
        let value = value.inspect_err(|error| report_unfit(execution, name, error, self.is_own))?;
        let Some(encoder) = self.encoder else { return Ok(value) };
        if self.is_own {
            let codec = Codec { encoder, decoder: self.decoder };
            if let Some(field) = find_lost(codec, payload, &value) {
                execution.operations.warn(notices::lost_field("stored result", name, &field));
            }
        } else if payload.data.contains(&b'{')
            && let Some((stored, current)) = compare(encoder, payload, &value)
        {
            if let Some(field) = find_ignored(&stored, &current, true).first() {
                execution.operations.warn(notices::renamed_field(name, field));
            }
            // The node compares a limited number of these notices, so they omit the operation's name.
            report_ignored(execution, "result of a call or a child", &stored, &current);
        }
        Ok(value)
    }
}

/// Decodes the value of the signal `name`.
pub(super) fn decode_signal<T>(
    execution: &Execution,
    name: &str,
    codec: Codec<T>,
    payload: &Payload,
) -> Result<T> {
    let value = decode_received(execution, ("signal", Some(name)), codec, payload);
    value.inspect_err(|error| report_unfit(execution, name, error, false))
}

/// The function may handle the error like a failure of the operation. Callers can read notices, so only the log has it.
fn report_unfit(execution: &Execution, name: &str, error: &Error, blocks: bool) {
    let run = &execution.turn.actor().key;
    tracing::warn!(run, operation = name, %error, "a stored value does not fit its type");
    execution.operations.warn(notices::unfit_value(name, blocks));
}

/// Decodes the input or a signal. Reports a field that may have been renamed, and a default that differs each time.
pub(super) fn decode_received<T>(
    execution: &Execution,
    (subject, name): (&str, Option<&str>),
    codec: Codec<T>,
    payload: &Payload,
) -> Result<T> {
    let value = codec.decoder.decode(subject, payload)?;
    let Some((stored, first)) = compare(codec.encoder, payload, &value) else { return Ok(value) };
    let named = name.map_or_else(|| subject.to_owned(), |name| format!("{subject} {name:?}"));
    report_ignored(execution, &named, &stored, &first);
    if let Ok(again) = codec.decode(payload)
        && let Some((_, second)) = compare(codec.encoder, payload, &again)
        && let Some(field) = find_generated(&stored, &first, &second)
    {
        execution.operations.warn(notices::unstable_default(subject, field));
    }
    Ok(value)
}

/// Serde does not reveal the fields that a value omits, so any ignored field may have been renamed.
fn report_ignored(execution: &Execution, subject: &str, stored: &Tree, current: &Tree) {
    for field in find_ignored(stored, current, false).into_iter().take(IGNORED_FIELDS_MAX) {
        execution.operations.warn(notices::ignored_field(subject, field));
    }
}

/// Finds a field that is not stored, and that differs between two decodings.
fn find_generated<'a>(stored: &Tree, first: &'a Tree, second: &Tree) -> Option<&'a str> {
    let in_fields = first.fields().find_map(|(name, value)| {
        let other = second.field(name).filter(|it| *it != value)?;
        match stored.field(name) {
            Some(part) => find_generated(part, value, other),
            None => (!is_reordered(value, other)).then_some(name),
        }
    });
    if is_reordered(first, second) {
        return None;
    }
    let mut items = stored.items().iter().zip(first.items()).zip(second.items());
    in_fields.or_else(|| items.find_map(|((part, item), other)| find_generated(part, item, other)))
}
