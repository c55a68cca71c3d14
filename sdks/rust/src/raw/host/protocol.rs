//! The protocol versions, and the check that a node supports everything that the host declares.

use callboard_proto::{host::v1::Welcome, types::v1::ActorTypeDefinition};
use prost_reflect::{DescriptorPool, ServiceDescriptor};

use super::Registration;
use crate::{Code, Error, Result};

pub(super) const MAJOR: u32 = 1;
pub(super) const MINOR: u32 = MINOR_ATTEMPTS;
/// The minor version that added named timers and internal actions.
pub(super) const MINOR_TIMERS: u32 = 1;
/// The minor version that added indexes, queries, projections and logs.
pub(super) const MINOR_QUERIES: u32 = 2;
/// The minor version that added workflows.
const MINOR_WORKFLOWS: u32 = 3;
/// The minor version that added tools, resumable streams and call history.
const MINOR_STREAMS: u32 = 4;
/// The minor version that added steps that outlive their turn.
pub(super) const MINOR_ATTEMPTS: u32 = 5;

/// Fails if the node would ignore a declaration.
pub(super) fn check(registrations: &[Registration], welcome: &Welcome) -> Result<()> {
    let types = registrations.iter().flat_map(|system| &system.types);
    let workflow = types.clone().find(|definition| definition.workflow.is_some());
    let recorded = types.clone().find(|it| it.stream.is_some() || it.call_history.is_some());
    let internal = types.flat_map(|definition| &definition.actions).find(|action| action.internal);
    let message = if welcome.protocol_major != MAJOR {
        format!(
            "the node ({}) speaks protocol {}, this SDK speaks {MAJOR}: use compatible versions",
            welcome.server_version, welcome.protocol_major
        )
    } else if let Some(action) = internal.filter(|_| welcome.protocol_minor < MINOR_TIMERS) {
        format!(
            "the node does not support internal actions, and would let any caller run {:?}; upgrade the node",
            action.name
        )
    } else if welcome.protocol_minor < MINOR_QUERIES
        && let Some(definition) = registrations.iter().find_map(type_with_queries)
    {
        format!(
            "the node does not support the indexes, queries, sources or log settings of {:?}; upgrade the node",
            definition.name
        )
    } else if let Some(workflow) = workflow.filter(|_| welcome.protocol_minor < MINOR_WORKFLOWS) {
        format!(
            "the node does not support workflows, such as {:?}; upgrade the node",
            workflow.name
        )
    } else if let Some(definition) = recorded.filter(|_| welcome.protocol_minor < MINOR_STREAMS) {
        format!(
            "the node does not support resumable streams or call history, which {:?} uses; upgrade the node",
            definition.name
        )
    } else {
        return Ok(());
    };
    Err(unsupported(&message))
}

pub(super) fn unsupported(message: &str) -> Error {
    Error::platform(Code::FailedPrecondition, "PROTOCOL_VERSION", message)
}

fn type_with_queries(registration: &Registration) -> Option<&ActorTypeDefinition> {
    let pool = DescriptorPool::decode(&registration.descriptor_set[..]).unwrap_or_default();
    registration.types.iter().find(
        |ActorTypeDefinition { indexes, queries, sources, log, service, .. }| {
            !(indexes.is_empty() && queries.is_empty() && sources.is_empty() && log.is_none())
                || pool.get_service_by_name(service).as_ref().is_some_and(has_query_options)
        },
    )
}

fn has_query_options(service: &ServiceDescriptor) -> bool {
    let declares = service.options().extensions().any(|(option, value)| {
        let fields: &[&str] = match option.full_name() {
            "callboard.options.v1.actor" => &["indexes", "sources", "log"],
            "spawn.actors.actor" => &["subjects"],
            _ => &[],
        };
        value.as_message().is_some_and(|set| fields.iter().any(|name| set.has_field_by_name(name)))
    });
    let is_query = |name: &str| ["callboard.options.v1.query", "spawn.actors.view"].contains(&name);
    declares
        || service.methods().any(|method| {
            method.options().extensions().any(|(option, _)| is_query(option.full_name()))
        })
}
