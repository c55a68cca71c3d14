//! Finds the projections in an import or a purge. Both commands send changes from the source actors, so they cannot treat
//! a projection's actors like any others.

use std::collections::{BTreeSet, HashMap};

use callboard_proto::{
    control::v1::{ListProjectionsRequest, ListProjectionsResponse, ProjectionStatus},
    types::v1::ActorId,
};
use tonic::{Code, Response};

use super::input::Batch;
use crate::{connection::Connection, failure::Failure, output::Reporter};

/// Remembers which types an import skips, by system and type. Importing a projection's actors together with their sources
/// would count each state twice.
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
    pub(super) async fn has(
        &mut self,
        connection: &Connection,
        actor: &ActorId,
        reporter: Reporter,
    ) -> Result<bool, Failure> {
        let key = (actor.system.clone(), actor.r#type.clone());
        if let Some(known) = self.0.get(&key) {
            return Ok(*known);
        }
        let projections = list(connection, &key.0, &key.1).await?;
        let mut sources =
            projections.into_iter().flat_map(|it| it.sources).filter_map(|it| it.definition);
        let has_projection = sources.any(|source| source.source_actions.is_empty());
        if has_projection {
            let name = &actor.r#type;
            reporter.warn(&format!("skipping the projection {name}, which its sources fill; to import it, select only --type {name}"));
        }
        self.0.insert(key, has_projection);
        Ok(has_projection)
    }
}

/// The source types of each projection in a system.
pub(super) struct Sources(HashMap<String, Vec<String>>);

impl Sources {
    pub(super) async fn read(connection: &Connection, system: &str) -> Result<Self, Failure> {
        let projections = list(connection, system, "").await?.into_iter().map(|projection| {
            let sources = projection.sources.into_iter().filter_map(|it| it.definition);
            (projection.r#type, sources.map(|source| source.r#type).collect())
        });
        Ok(Self(projections.collect()))
    }

    /// Returns the sources of a type. A type that is not a projection has none.
    pub(super) fn of(&self, actor_type: &str) -> &[String] {
        self.0.get(actor_type).map_or(&[], Vec::as_slice)
    }

    /// Returns the types and their direct and indirect sources, with each projection after its sources.
    pub(super) fn in_order<'a>(&'a self, types: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
        let mut seen = BTreeSet::new();
        let mut order = Vec::new();
        types.for_each(|name| self.visit(name, &mut seen, &mut order));
        order
    }

    fn visit<'a>(&'a self, name: &'a str, seen: &mut BTreeSet<&'a str>, order: &mut Vec<&'a str>) {
        if seen.insert(name) {
            self.of(name).iter().for_each(|source| self.visit(source, seen, order));
            order.push(name);
        }
    }
}

/// Lists one projection, or all of the system if `actor_type` is empty.
async fn list(
    connection: &Connection,
    system: &str,
    actor_type: &str,
) -> Result<Vec<ProjectionStatus>, Failure> {
    let request = ListProjectionsRequest { system: system.into(), r#type: actor_type.into() };
    let list = async || match connection.queries().list_projections(request.clone()).await {
        // An older node has no projections, and a user may have rights to single keys only. The command itself reports
        // an unknown or invalid type.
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
    Ok(connection.call_with_retry(list).await?.projections)
}
