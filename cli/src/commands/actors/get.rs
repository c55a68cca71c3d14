//! `callboard actors get TYPE/KEY`.

use callboard_proto::control::v1::GetActorRequest;
use clap::Args;

use crate::{
    actor_ref::ActorRef,
    args::Global,
    commands::actors::actor::Actor,
    failure::{Exit, Failure},
};

/// The arguments of `callboard actors get`.
#[derive(Args)]
pub(crate) struct GetArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,
}

// === impl GetArgs ===

impl GetArgs {
    /// Shows the actor.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = GetActorRequest {
            actor: Some(self.actor.in_system(&global.system)),
            ..GetActorRequest::default()
        };
        let answer = connection.call(connection.actors().get_actor(request)).await?;
        let actor = answer.actor.ok_or_else(|| {
            let message = format!("actor {} not found", self.actor);
            Failure::new(Exit::NotFound, "UNKNOWN_ACTOR", message)
        })?;
        // Without a key, the node returns either a NAMED actor or one instance of a pool. The key of a NAMED actor is
        // its type name, so any other key in the response means a pool.
        let ActorRef { actor_type: name, key } = &self.actor;
        if key.is_empty() && actor.actor.as_ref().is_some_and(|id| id.key != *name) {
            global.reporter().warn(&format!(
                "showing one instance of the pool {name}; `callboard actors list {name} --busy` lists all \
                     instances that have calls"
            ));
        }
        Ok(global.printer().one(&Actor::from(actor))?)
    }
}
