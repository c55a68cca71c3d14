//! `callboard.control.v1.QueriesService`: the status and maintenance of indexes and projections.

use std::sync::Arc;

use callboard_proto::{
    control::v1::{
        BuildProgress, IndexStatus, ListIndexesRequest, ListIndexesResponse,
        ListProjectionsRequest, ListProjectionsResponse, ProjectionStatus, PruneIndexesRequest,
        PruneIndexesResponse, PruneSourcesRequest, PruneSourcesResponse, QueryStatus,
        RebuildProjectionRequest, RebuildProjectionResponse, SourceStatus,
        queries_service_server::QueriesService,
    },
    types::v1::IndexDefinition,
};
use callboard_query::ChangeFormat;
use callboard_statestore::StateStore;
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    CallError, Millis, Target, TypeView,
    queries::{Build, DeclaredQuery, Feed},
};
use tonic::{Request, Response, Status};

use super::host::Reconciler;
use crate::{
    catalog::{Catalog, TypeRuntime},
    convert::system_or_default,
    declarations::{machine, query_to_proto, source_to_proto},
    maintenance::lag::{Probe, STATUS_ROWS},
    queries::metadata::new_id,
    router::Router,
    store::read_error,
};

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub struct QueryAdmin {
    pub(crate) router: Router,
    pub(crate) store: Arc<dyn StateStore>,
    pub(crate) reconciler: Reconciler,
}

impl std::fmt::Debug for QueryAdmin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueryAdmin").finish_non_exhaustive()
    }
}

impl QueryAdmin {
    fn one_type(
        &self,
        auth: &AuthContext,
        system: &str,
        name: &str,
    ) -> Result<Arc<TypeRuntime>, Status> {
        let system = system_or_default(system);
        self.router
            .admit(auth, &Target::of_type(system, name))
            .map_err(|error| to_status(&error))?;
        let found = self.router.catalog().require(system, name).cloned();
        found.map_err(|unknown| to_status(&self.router.unless_stale(unknown)))
    }

    /// Returns the named type, or all types of the system that the caller may view if the name is empty.
    fn types(
        &self,
        auth: &AuthContext,
        system: &str,
        name: &str,
    ) -> Result<Vec<Arc<TypeRuntime>>, Status> {
        if !name.is_empty() {
            return Ok(vec![self.one_type(auth, system, name)?]);
        }
        let (system, catalog) = (system_or_default(system), self.router.catalog());
        let known =
            auth.check_within(system).and_then(|()| self.router.require_system(&catalog, system));
        known.map_err(|error| to_status(&error))?;
        let types = catalog.types().iter().filter(|of| *of.view.system == *system);
        Ok(types.filter(|of| auth.sees(&Target::of_type(system, &of.view.name))).cloned().collect())
    }

    async fn source_status(
        &self,
        projection: &TypeRuntime,
        feed: &Feed,
    ) -> Result<SourceStatus, Status> {
        let (source, catalog) = (&feed.source, self.router.catalog_reader().load_full());
        let definition = Some(source_to_proto(source.clone()));
        let found = catalog.require(&projection.view.system, &source.actor_type);
        let of = match found.and_then(|of| catalog.check_queryable(&of.definition).map(|()| of)) {
            Ok(of) => of,
            Err(error) => {
                return Ok(SourceStatus {
                    definition,
                    problem: error.message,
                    ..SourceStatus::default()
                });
            }
        };
        let outgoing = of.compiled.derivations.feeds.iter().find(|it| it.id == feed.id);
        let problem =
            outgoing.and_then(|it| Some(it.format.as_ref().err()?.message.clone())).or_else(|| {
                let unknown = source
                    .source_actions
                    .iter()
                    .find(|action| !of.definition.actions.contains_key(*action))?;
                Some(format!("type {} has no action {unknown:?}", of.view.name))
            });
        let (probe, now) = (
            Probe { store: &*self.store, projection, source, source_type: &of.view },
            self.router.clock().now(),
        );
        let pending =
            probe.pending(STATUS_ROWS).await.map_err(|error| to_status(&read_error(&error)))?;
        let dead = probe.dead_letters().await.map_err(|error| to_status(&read_error(&error)))?;
        Ok(SourceStatus {
            definition,
            build: progress(feed.build.as_ref(), &of.view),
            pending: pending.changes,
            lag_ms: pending.age_ms(now),
            dead_letters: dead.changes,
            truncated: pending.truncated || dead.truncated,
            problem: problem.unwrap_or_default(),
        })
    }
}

/// Checks that the declared sources fit the current states. Otherwise a rebuild would delete the projection, and then wait.
fn check_sources(catalog: &Catalog, projection: &TypeRuntime) -> Result<(), CallError> {
    for source in &projection.queries.projection.declared {
        let Some(of) = catalog.type_of(&projection.view.system, &source.actor_type) else {
            continue;
        };
        ChangeFormat::new(source, &of.compiled.schema()?, None).map_err(|error| {
            let advice =
                "nothing was deleted. Deploy a host whose source fits the state, and rebuild again";
            CallError { message: format!("{}; {advice}", error.message), ..error }
        })?;
    }
    Ok(())
}

/// Describes a declared query. For a protobuf reply, `rows_field` is empty only if the reply itself is the row.
fn query_status(of: &TypeRuntime, name: &str, query: &DeclaredQuery) -> QueryStatus {
    let mut definition = query_to_proto(name.to_owned(), query.clone());
    if let Some(Ok(compiled)) = of.compiled.declared(name) {
        compiled.rows_field().unwrap_or_default().clone_into(&mut definition.rows_field);
    }
    QueryStatus { r#type: of.view.name.to_string(), definition: Some(definition) }
}

fn progress(build: Option<&Build>, scanned: &TypeView) -> Option<BuildProgress> {
    build.map(|build| BuildProgress {
        actors_done: build.done,
        actors_total: build.total,
        shards_waiting: u32::try_from(scanned.shards.len().saturating_sub(build.confirmed.len()))
            .unwrap_or(u32::MAX),
        error: build.error.clone(),
    })
}

#[tonic::async_trait]
impl QueriesService for QueryAdmin {
    async fn list_indexes(
        &self,
        request: Request<ListIndexesRequest>,
    ) -> Result<Response<ListIndexesResponse>, Status> {
        let (auth, request) = (AuthContext::of(&request), request.into_inner());
        let mut response = ListIndexesResponse::default();
        for of in self.types(&auth, &request.system, &request.r#type)? {
            response.indexes.extend(of.queries.current_indexes().map(|index| IndexStatus {
                r#type: of.view.name.to_string(),
                definition: Some(IndexDefinition {
                    name: index.name.clone(),
                    fields: index.fields.clone(),
                }),
                build: progress(index.build.as_ref(), &of.view),
            }));
            let queries = of.queries.queries.iter();
            response.queries.extend(queries.map(|(name, query)| query_status(&of, name, query)));
        }
        Ok(Response::new(response))
    }

    async fn list_projections(
        &self,
        request: Request<ListProjectionsRequest>,
    ) -> Result<Response<ListProjectionsResponse>, Status> {
        let (auth, request) = (AuthContext::of(&request), request.into_inner());
        let mut projections = Vec::new();
        for of in self.types(&auth, &request.system, &request.r#type)? {
            let (projection, mut sources) = (&of.queries.projection, Vec::new());
            for feed in &projection.feeds {
                sources.push(self.source_status(&of, feed).await?);
            }
            if !sources.is_empty() || !projection.declared.is_empty() {
                projections.push(ProjectionStatus {
                    r#type: of.view.name.to_string(),
                    generation: projection.generation,
                    clearing: progress(projection.clearing.as_ref(), &of.view),
                    sources,
                    needs_rebuild: projection.needs_rebuild(),
                });
            }
        }
        Ok(Response::new(ListProjectionsResponse { projections }))
    }

    async fn rebuild_projection(
        &self,
        request: Request<RebuildProjectionRequest>,
    ) -> Result<Response<RebuildProjectionResponse>, Status> {
        let (auth, request) = (AuthContext::of(&request), request.into_inner());
        let projection = self.one_type(&auth, &request.system, &request.r#type)?;
        check_sources(&self.router.catalog(), &projection).map_err(|error| to_status(&error))?;
        let metadata = &self.reconciler.metadata;
        let start = metadata.update(projection.view.id, |of| {
            machine::rebuild(&mut of.projection, request.force, Millis::now(), new_id)
        });
        start.await.map_err(|error| to_status(&error))?;
        let generation =
            self.one_type(&auth, &request.system, &request.r#type)?.queries.projection.generation;
        Ok(Response::new(RebuildProjectionResponse { generation }))
    }

    async fn prune_indexes(
        &self,
        request: Request<PruneIndexesRequest>,
    ) -> Result<Response<PruneIndexesResponse>, Status> {
        let (auth, request) = (AuthContext::of(&request), request.into_inner());
        let of = self.one_type(&auth, &request.system, &request.r#type)?;
        let prune = self.reconciler.prune(&of.view, |hosts, queries| {
            hosts.undeclared(queries).iter().for_each(|item| item.remove_from(queries));
        });
        prune.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(PruneIndexesResponse {}))
    }

    async fn prune_sources(
        &self,
        request: Request<PruneSourcesRequest>,
    ) -> Result<Response<PruneSourcesResponse>, Status> {
        let (auth, request) = (AuthContext::of(&request), request.into_inner());
        let of = self.one_type(&auth, &request.system, &request.r#type)?;
        let prune = self
            .reconciler
            .prune(&of.view, |hosts, queries| hosts.prune_sources(&mut queries.projection));
        prune.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(PruneSourcesResponse {}))
    }
}
