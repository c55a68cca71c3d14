//! `callboard projections list|rebuild|accept|prune`.

mod list;

pub(super) use list::catch_up;

use callboard_proto::control::v1::{
    AcceptProjectionRequest, PruneSourcesRequest, RebuildProjectionRequest,
};
use clap::{Subcommand, builder::NonEmptyStringValueParser};

use crate::{args::Global, confirm::confirm, failure::Failure, output::Confirmation};

/// The subcommands of `callboard projections`.
#[derive(Subcommand)]
pub(crate) enum ProjectionsCommand {
    /// List projections with the lag and the dead letters of each source
    List(list::ListArgs),
    /// Fill a new generation of a projection from the current state of every source actor, and then replace all of the
    /// projection's actors with it
    Rebuild {
        /// Actor type of the projection
        #[arg(value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
        actor_type: String,
        /// Rebuild even if a source sends the turns of selected actions. Past turns cannot be sent again, so their
        /// results are lost
        #[arg(long)]
        force: bool,
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Remove the mark "needs rebuild" that a skipped change, a purge or a recovery has left, and keep the data as it is
    Accept {
        /// Actor type of the projection
        #[arg(value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
        actor_type: String,
    },
    /// Remove the sources that no connected host declares, and keep the projection's actors
    Prune {
        /// Actor type of the projection. One of its hosts must be connected
        #[arg(value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
        actor_type: String,
    },
}

// === impl ProjectionsCommand ===

impl ProjectionsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let system = global.system.clone();
        let (action, name, note) = match self {
            Self::List(args) => return args.run(global, &connection).await,
            Self::Rebuild { actor_type, force, yes } => {
                if !yes {
                    let warning = format!(
                        "this deletes all {actor_type} actors of system {system} at {} to rebuild them",
                        connection.address()
                    );
                    confirm(&warning, "add --yes to confirm").await?;
                }
                let request =
                    RebuildProjectionRequest { system, r#type: actor_type.clone(), force };
                connection.call(connection.queries().rebuild_projection(request)).await?;
                let note = format!(
                    "started the rebuild; wait for it with `callboard projections list {actor_type} --wait`"
                );
                ("rebuilding", actor_type, note)
            }
            Self::Accept { actor_type } => {
                let request = AcceptProjectionRequest { system, r#type: actor_type.clone() };
                connection.call(connection.queries().accept_projection(request)).await?;
                let note = format!("accepted the data of {actor_type} as it is");
                ("accepted", actor_type, note)
            }
            Self::Prune { actor_type } => {
                let request = PruneSourcesRequest { system, r#type: actor_type.clone() };
                connection.call(connection.queries().prune_sources(request)).await?;
                let note = format!("{actor_type} now has only the sources that its hosts declare");
                ("pruned", actor_type, note)
            }
        };
        global.reporter().note(&note);
        global.confirm(&Confirmation::new(action, "projection", &name))
    }
}
