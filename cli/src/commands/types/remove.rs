//! `callboard types remove TYPE`.

use callboard_proto::control::v1::RemoveActorTypeRequest;
use clap::Args;

use crate::{args::Global, failure::Failure, output::Confirmation};

/// The arguments of `callboard types remove`.
#[derive(Args)]
pub(crate) struct RemoveArgs {
    /// Name of the type. It must have no connected hosts and no stored actors
    #[arg(value_name = "TYPE")]
    actor_type: String,
}

// === impl RemoveArgs ===

impl RemoveArgs {
    /// Removes the type.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let name = self.actor_type;
        let system = global.system.clone();
        // The removal also runs for an unknown type, because it finishes the cleanup of an interrupted one.
        let type_check = connection.check_type(&system, &name).await;
        let request = RemoveActorTypeRequest { system, r#type: name.clone() };
        let removed = connection.call(connection.types().remove_actor_type(request.clone())).await;
        if let Err(failure) = removed {
            // The error may redirect to the node that had the type's last host. Retry there.
            let Some(other) = failure.metadata_value("address").filter(|other| !other.is_empty())
            else {
                return Err(failure);
            };
            let connection = connection.connect_to(other).await?;
            connection.call(connection.types().remove_actor_type(request)).await?;
        }
        type_check?;
        global.reporter().note(&format!("removed type {name}; its name can be reused"));
        global.confirm(&Confirmation::new("removed", "type", &name))
    }
}
