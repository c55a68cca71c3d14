//! Attaches extras to a turn's reply or error: the action's reply metadata, and whether the action streamed.

use callboard_types::{CallError, ErrorKind, limits};

use super::Env;
use crate::{
    call::{Call, Metadata, Payload, ReplyExtras},
    convert::check_metadata,
};

/// An error with its metadata, or a reply with its extras.
type OutcomeWithExtras = (Result<Payload, CallError>, Option<Box<ReplyExtras>>);

/// Combines a turn's outcome with its extras. `passes_on` is true if the turn delegates the reply to another actor.
///
/// # Errors
/// Returns the reason why the turn must be discarded.
pub(super) fn attach(
    env: Env<'_>,
    call: &Call,
    outcome: Result<Payload, CallError>,
    metadata: Option<Box<Metadata>>,
    passes_on: bool,
) -> Result<OutcomeWithExtras, CallError> {
    let streams = env.streams(&call.action);
    if metadata.is_none() && !streams {
        return Ok((outcome, None));
    }
    let metadata = metadata.map(|metadata| *metadata).unwrap_or_default();
    check_reply_metadata(&metadata)?;
    let reply = match outcome {
        Ok(reply) => reply,
        Err(error) => return Ok((Err(error.with_reply_metadata(metadata)), None)),
    };
    if streams && passes_on {
        let text = "a streaming action cannot pipe or forward its call; the turn was discarded. Use an effect (a \
            one-way call) instead";
        return Err(CallError::new(ErrorKind::InvalidHostAnswer, text));
    }
    // A host that runs a version in which the action does not stream returns an ordinary reply.
    let yielded = call.reply_to.message_sink().is_some_and(|sink| sink.sent > 0);
    let streamed = streams && (yielded || reply.content_type.is_empty());
    Ok((Ok(reply), ReplyExtras::of(metadata, streamed)))
}

pub(super) fn check_reply_metadata(metadata: &Metadata) -> Result<(), CallError> {
    check_metadata(metadata).map_err(|error| {
        let text = format!(
            "the action attached more than {} entries or {} bytes of metadata to its reply; the turn was discarded and \
             nothing was applied",
            limits::METADATA_ENTRIES_MAX,
            limits::METADATA_BYTES_MAX
        );
        CallError::new(error.kind, text)
    })
}
