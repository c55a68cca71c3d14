//! Expands the definition of a stream type into an actor type.

use callboard_proto::types::v1 as pb;
use callboard_types::{
    CallError, ClusterView, ErrorKind, limits,
    streams::{END, MARKER, READ, STOP, WRITE},
};

/// How long a stream without readers or writes stays in memory, in milliseconds.
const IDLE_TIMEOUT_MS: u64 = 10_000;
/// The mailbox limit, which also bounds the readers that wait for one stream.
const MAILBOX_LIMIT: u32 = 10_000;

/// Replaces the definition of a stream type with that of its actor type. Other definitions stay unchanged.
///
/// # Errors
/// Fails if the definition is invalid, or if a node of the cluster does not support resumable streams.
pub fn expand_stream(
    view: &ClusterView,
    given: &mut pb::ActorTypeDefinition,
) -> Result<(), CallError> {
    let invalid = |problem: &str| {
        Err(CallError::new(ErrorKind::InvalidArgument, format!("type {}: {problem}", given.name)))
    };
    if given.actions.iter().any(|action| action.name == MARKER) {
        return invalid(
            "the action \"$stream\" cannot be registered: names that begin with $ are reserved",
        );
    }
    let Some(mut stream) = given.stream else { return Ok(()) };
    if view.before_version_14 {
        let text = "the cluster has a node of an earlier release, which lacks resumable streams; upgrade all nodes first";
        return Err(CallError::new(ErrorKind::ProtocolVersion, text));
    }
    if !given.actions.is_empty() || given.workflow.is_some() || given.call_history.is_some() {
        return invalid("a stream type cannot have actions, a workflow or a call history");
    }
    if stream.retention_ms == 0 {
        stream.retention_ms = limits::STREAM_RETENTION_DEFAULT_MS;
    } else if stream.retention_ms < limits::STREAM_RETENTION_MIN_MS {
        return invalid("the retention must be at least a minute, so that readers can finish");
    }
    let actions = [MARKER, WRITE, END, READ, STOP].map(|name| pb::ActionDefinition {
        name: name.into(),
        internal: !matches!(name, READ | STOP),
        read_only: name == READ,
        ..pb::ActionDefinition::default()
    });
    *given = pb::ActorTypeDefinition {
        name: std::mem::take(&mut given.name),
        shards: given.shards,
        actions: actions.into(),
        idle_timeout_ms: IDLE_TIMEOUT_MS,
        mailbox_limit: MAILBOX_LIMIT,
        log: Some(pb::LogSettings { internal: true, ..pb::LogSettings::default() }),
        stream: Some(stream),
        ..pb::ActorTypeDefinition::default()
    };
    Ok(())
}
