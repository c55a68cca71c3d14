//! `callboard types …`.

mod actor_type;
mod check;
mod describe;
mod diff;
pub(super) mod evolution;
mod list;
mod remove;

use callboard_proto::{control::v1::GetActorTypeRequest, json::Json, types::v1 as pb};
use clap::Subcommand;

use crate::{args::Global, connection::Connection, failure::Failure, payload};

/// The subcommands of `callboard types`.
#[derive(Subcommand)]
pub(crate) enum TypesCommand {
    /// List the types of the system by name
    List(list::ListArgs),
    /// Show a type's settings, actions and shard owners
    Describe(describe::DescribeArgs),
    /// Check that a new host version can read the stored state, or continue a workflow's runs, before you deploy it
    Check(check::CheckArgs),
    /// List the breaking changes between two versions of protos
    Diff(diff::DiffArgs),
    /// Show or set a type's compatibility policy. The policy determines which schema changes the cluster rejects
    Policy(evolution::PolicyArgs),
    /// Remove old fields and actions from a type's schema, if no connected host defines them any more
    Prune(evolution::PruneArgs),
    /// Remove an unused type, so that its name can be reused
    Remove(remove::RemoveArgs),
}

// === impl TypesCommand ===

impl TypesCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::List(args) => args.run(global).await,
            Self::Describe(args) => args.run(global).await,
            Self::Check(args) => args.run(global).await,
            Self::Diff(args) => args.run(global).await,
            Self::Policy(args) => args.run(global).await,
            Self::Prune(args) => args.run(global).await,
            Self::Remove(args) => args.run(global).await,
        }
    }
}

/// The descriptors that a type was registered with, as a serialised `FileDescriptorSet`; empty if it has none.
pub(super) async fn descriptor_set(
    connection: &Connection,
    system: &str,
    actor_type: &str,
) -> Result<Vec<u8>, Failure> {
    let request = GetActorTypeRequest {
        system: system.to_owned(),
        r#type: actor_type.to_owned(),
        ..Default::default()
    };
    let answer = connection.call(connection.types().get_actor_type(request)).await?;
    Ok(answer.descriptor_set.into())
}

/// Converts an actor's state to JSON for display. Fetches the type's descriptors if the state needs them.
pub(super) async fn state_as_json(
    connection: &Connection,
    actor: &pb::ActorId,
    state: Option<pb::Payload>,
) -> Result<Json, Failure> {
    let Some(state) = state else { return Ok(Json::Null) };
    let descriptors = if payload::needs_descriptors(&state) {
        descriptor_set(connection, &actor.system, &actor.r#type).await?
    } else {
        Vec::new()
    };
    Ok(payload::to_display_json(&state, &descriptors))
}
