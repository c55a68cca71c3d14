//! Finds the projections in an import. Importing a source actor sends its state to the projection, so importing the
//! projection's actors as well would count that state twice.

use std::collections::HashMap;

use callboard_proto::{
    control::v1::{ListProjectionsRequest, ListProjectionsResponse},
    types::v1::ActorId,
};
use tonic::{Code, Response};

use super::input::Batch;
use crate::{connection::Connection, failure::Failure, output::Reporter};

/// Remembers which types the import skips, by system and type.
#[derive(Default)]
pub(super) struct Projections(HashMap<(String, String), bool>);

impl Projections {
    /// Removes the actors of projections from a batch, and returns their number.
    pub(super) async fn remove_from(
        &mut self,
        batch: &mut Batch,
        connection: &Connection,
        reporter: Reporter,
    ) -> Result<usize, Failure> {
        let mut keep = Vec::new();
        for data in &batch.actors {
            keep.push(match &data.actor {
                Some(actor) => !self.has(connection, actor, reporter).await?,
                None => true,
            });
        }
        batch.retain(&keep);
        Ok(keep.len() - batch.actors.len())
    }

    /// Returns true if the actor's type receives the states of imported actors. Warns once for each such type.
    async fn has(
        &mut self,
        connection: &Connection,
        actor: &ActorId,
        reporter: Reporter,
    ) -> Result<bool, Failure> {
        let key = (actor.system.clone(), actor.r#type.clone());
        if let Some(known) = self.0.get(&key) {
            return Ok(*known);
        }
        let request = ListProjectionsRequest { system: key.0.clone(), r#type: key.1.clone() };
        let list = async || match connection.queries().list_projections(request.clone()).await {
            // An older node has no projections, and a user may have rights to single keys only. The import itself
            // reports an unknown or invalid type, with its line.
            Err(status)
                if matches!(
                    status.code(),
                    Code::Unimplemented
                        | Code::PermissionDenied
                        | Code::NotFound
                        | Code::InvalidArgument
                ) =>
            {
                Ok(Response::new(ListProjectionsResponse::default()))
            }
            listed => listed,
        };
        let listed = connection.call_with_retry(list).await?.projections;
        let mut sources =
            listed.into_iter().flat_map(|it| it.sources).filter_map(|it| it.definition);
        let found = sources.any(|source| source.source_actions.is_empty());
        if found {
            let name = &actor.r#type;
            reporter.warn(&format!("skipping the projection {name}, which its sources fill; to import it, select only --type {name}"));
        }
        self.0.insert(key, found);
        Ok(found)
    }
}
