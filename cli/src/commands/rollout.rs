//! `callboard rollout …`.

mod status;

use std::collections::HashMap;

use callboard_proto::control::v1::{RolloutPin, RolloutWeights, update_evolution_request::Change};
use clap::{Args, Subcommand};

use super::{indexes::await_declarations, types::evolution};
use crate::{
    args::Global,
    failure::{Exit, Failure},
};

/// The subcommands of `callboard rollout`.
#[derive(Subcommand)]
pub(crate) enum RolloutCommand {
    /// Set the percentage of a type's actors that each host version runs
    #[command(
        after_help = "Examples:\n  callboard rollout set Cart v2=10\n  callboard rollout set Cart v1=50 v2=50\n\nIf \
                      the weights total less than 100, the remaining actors run on the versions that are not listed. \
                      A host takes its version from the environment variable CALLBOARD_HOST_VERSION."
    )]
    Set {
        /// Name of the type
        #[arg(value_name = "TYPE")]
        actor_type: String,
        /// Weight (percentage of actors) of each host version. These weights replace all current weights
        #[arg(value_name = "VERSION=PERCENT", required = true, value_parser = weight)]
        weights: Vec<(String, u32)>,
    },
    /// Pin actors to one host version, regardless of the percentages given to `rollout set`
    Pin {
        #[command(flatten)]
        actors: Actors,
        /// Host version to run the actors on
        #[arg(value_name = "VERSION")]
        to: String,
    },
    /// Remove a pin that `rollout pin` created
    Unpin(Actors),
    /// Show each host version's weight (percentage of actors), pinned actors and connected hosts
    Status {
        /// Name of the type. Default: all types that have a rollout
        #[arg(value_name = "TYPE")]
        actor_type: Option<String>,
    },
    /// Remove a type's rollout, including its pins, so that any host can run any actor
    Clear {
        /// Name of the type
        #[arg(value_name = "TYPE")]
        actor_type: String,
    },
}

/// The actors that a pin applies to.
#[derive(Args)]
pub(crate) struct Actors {
    /// The actor
    #[arg(value_name = "TYPE/KEY")]
    actor: crate::actor_ref::ActorRef,
    /// Select all actors whose key starts with KEY
    #[arg(long)]
    prefix: bool,
}

impl Actors {
    fn pin(&self, version: String) -> RolloutPin {
        // The key of a NAMED type's only actor is the type name.
        let key = if self.actor.key.is_empty() { &self.actor.actor_type } else { &self.actor.key };
        RolloutPin { key: key.clone(), prefix: self.prefix, version }
    }
}

fn weight(text: &str) -> Result<(String, u32), String> {
    let parsed = text.rsplit_once('=').and_then(|(version, percent)| {
        Some((version.to_owned(), percent.trim_end_matches('%').parse().ok()?))
    });
    parsed.ok_or_else(|| "expected a version and a whole percentage, such as v2=10".into())
}

// === impl RolloutCommand ===

impl RolloutCommand {
    /// Runs the subcommand and prints the resulting rollout.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let (change, name) = match self {
            Self::Status { actor_type: None } => return status::list(global, &connection).await,
            Self::Status { actor_type: Some(name) } => {
                let evolution = evolution::get(&connection, &global.system, &name).await?;
                return status::show(global, &connection, evolution).await;
            }
            Self::Set { actor_type, weights } => {
                let percents: HashMap<String, u32> = weights.iter().cloned().collect();
                if percents.len() < weights.len() {
                    return Err(Failure::usage(
                        "a version is named twice; give each version only one weight",
                    ));
                }
                (Change::Weights(RolloutWeights { percents }), actor_type)
            }
            Self::Pin { actors, to } => (Change::Pin(actors.pin(to)), actors.actor.actor_type),
            Self::Unpin(actors) => {
                let pin = actors.pin(String::new());
                let name = actors.actor.actor_type;
                let pins = evolution::get(&connection, &global.system, &name).await?.pins;
                if !pins.iter().any(|known| known.key == pin.key && known.prefix == pin.prefix) {
                    return Err(Failure::new(
                        Exit::NotFound,
                        "UNKNOWN_PIN",
                        format!("type {name} has no such pin"),
                    )
                    .advice("list the pins with `callboard rollout status`; to remove the pin of a prefix, add \
                             --prefix"));
                }
                (Change::Unpin(pin), name)
            }
            Self::Clear { actor_type } => (Change::ClearRollout(true), actor_type),
        };
        let updated = evolution::update(&connection, &global.system, name.clone(), change).await?;
        await_declarations(global, &connection, &name).await;
        status::show(global, &connection, updated).await
    }
}
