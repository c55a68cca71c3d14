//! Decodes stored values, and reports the fields that differ from one execution to the next.

use std::collections::BTreeSet;

use callboard_proto::host::v1::{WorkflowResponse, workflow_response::Response};

use super::{execution::Execution, notices};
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
        if payload.data.contains(&b'{')
            && let Some((stored, current)) =
                self.encoder.and_then(|it| compare(it, payload, &value))
            && let Some(field) = find_renamed(&stored, &current).first()
        {
            execution.operations.warn(notices::renamed_field(name, field));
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
    for field in find_renamed(&stored, &first).into_iter().take(IGNORED_FIELDS_MAX) {
        let named = name.map_or_else(|| subject.to_owned(), |name| format!("{subject} {name:?}"));
        execution.operations.warn(notices::ignored_field(&named, field));
    }
    if let Ok(again) = codec.decode(payload)
        && let Some((_, second)) = compare(codec.encoder, payload, &again)
        && let Some(field) = find_generated(&stored, &first, &second)
    {
        execution.operations.warn(notices::unstable_default(subject, field));
    }
    Ok(value)
}

/// Returns the stored JSON and that of the decoded value, if they differ.
fn compare<T>(encoder: Encoder<T>, payload: &Payload, value: &T) -> Option<(Tree, Tree)> {
    if !encoder.message.is_empty() {
        return None;
    }
    let current = (encoder.write)("value", value).ok().filter(|it| *it != payload.data)?;
    let stored = if payload.data.is_empty() { b"null".as_slice() } else { &payload.data };
    Tree::parse(stored).ok().zip(Tree::parse(&current).ok())
}

/// Finds the stored fields whose values were not read, in objects that also have a new field.
fn find_renamed<'a>(stored: &'a Tree, current: &Tree) -> BTreeSet<&'a str> {
    let added = current.fields().filter(|(name, _)| stored.field(name).is_none());
    let added: Vec<&Tree> = added.map(|(_, value)| value).collect();
    let in_fields = stored.fields().flat_map(|(name, value)| match current.field(name) {
        Some(other) => find_renamed(value, other),
        // An alias puts the value into a new field.
        None if value.is_null() || added.is_empty() || added.contains(&value) => BTreeSet::new(),
        None => BTreeSet::from([name.as_str()]),
    });
    let items = stored.items().iter().zip(current.items());
    in_fields.chain(items.flat_map(|(item, other)| find_renamed(item, other))).collect()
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

/// Returns true for two arrays with the same items. A `HashSet` has another order each time.
fn is_reordered(first: &Tree, second: &Tree) -> bool {
    let sorted = |tree: &Tree| {
        let mut items: Vec<String> = tree.items().iter().map(Tree::canonical).collect();
        items.sort_unstable();
        items
    };
    !first.items().is_empty() && sorted(first) == sorted(second)
}
