//! `callboard.control.v1.QueriesService`: the status and maintenance of indexes and projections.

mod preview;

use std::sync::Arc;

use callboard_proto::{
    control::v1::{
        AcceptProjectionRequest, AcceptProjectionResponse, BuildProgress, DeclarationsStatus,
        IndexStatus, ListFailuresRequest, ListIndexesRequest, ListIndexesResponse,
        ListProjectionsRequest, ListProjectionsResponse, PreviewDeployRequest,
        PreviewDeployResponse, ProjectionStatus, PruneIndexesRequest, PruneIndexesResponse,
        PruneSourcesRequest, PruneSourcesResponse, QueryStatus, RebuildProjectionRequest,
        RebuildProjectionResponse, SourceStatus, queries_service_server::QueriesService,
    },
    peer::v1::survey_request::About,
    types::v1::IndexDefinition,
};
use callboard_query::ChangeFormat;
use callboard_statestore::StateStore;
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    CallError, ErrorKind, Millis, Target, TypeView, limits,
    queries::{Build, DeclaredQuery, Feed},
};
use tonic::{Request, Response, Status};

use super::{host::Reconciler, insight::ended_at, stats_query::StatsCollector};
use crate::{
    catalog::{Catalog, TypeRuntime, upstream},
    convert::system_or_default,
    declarations::{
        machine::projection::{Rebuild, rebuild},
        query_to_proto, source_to_proto,
    },
    maintenance::lag::{Lag, Probe, STATUS_ROWS},
    queries::metadata::new_id,
    router::Router,
    store::read_error,
};

/// The age of a pending change from which the status looks for the error that delays it, in milliseconds.
const DELAYED_MS: u64 = 1_000;
/// The age from which a projection without hosts counts as failing. Its hosts may be restarting, or starting on demand.
const UNHOSTED_MS: u64 = 10_000;

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub struct QueryAdmin {
    pub(crate) router: Router,
    pub(crate) store: Arc<dyn StateStore>,
    pub(crate) reconciler: Reconciler,
    pub(crate) insight: StatsCollector,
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
        let lookup = self.router.catalog().require(system, name).cloned();
        lookup.map_err(|unknown| to_status(&self.router.unless_stale(unknown)))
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
        let system = system_or_default(system);
        let catalog = self.router.catalog();
        let check =
            auth.check_within(system).and_then(|()| self.router.require_system(&catalog, system));
        check.map_err(|error| to_status(&error))?;
        let types = catalog.types().iter().filter(|actor_type| *actor_type.view.system == *system);
        Ok(types
            .filter(|actor_type| auth.sees(&Target::of_type(system, &actor_type.view.name)))
            .cloned()
            .collect())
    }

    async fn source_status(
        &self,
        auth: &AuthContext,
        projection: &TypeRuntime,
        feed: &Feed,
    ) -> Result<SourceStatus, Status> {
        let source = &feed.source;
        let catalog = self.router.catalog_reader().load_full();
        let definition = Some(source_to_proto(source.clone()));
        let lookup = catalog.require(&projection.view.system, &source.actor_type);
        let actor_type = match lookup.and_then(|actor_type| {
            catalog.check_queryable(&actor_type.definition).map(|()| actor_type)
        }) {
            Ok(actor_type) => actor_type,
            Err(error) => {
                return Ok(SourceStatus {
                    definition,
                    problem: error.message,
                    ..SourceStatus::default()
                });
            }
        };
        let outgoing = actor_type.compiled.derivations.feeds.iter().find(|it| it.id == feed.id);
        let problem =
            outgoing.and_then(|it| Some(it.format.as_ref().err()?.message.clone())).or_else(|| {
                let unknown = source
                    .source_actions
                    .iter()
                    .find(|action| !actor_type.definition.actions.contains_key(*action))?;
                Some(format!("type {} has no action {unknown:?}", actor_type.view.name))
            });
        let probe =
            Probe { store: &*self.store, projection, source, source_type: &actor_type.view };
        let now = self.router.clock().now();
        let pending =
            probe.pending(STATUS_ROWS).await.map_err(|error| to_status(&read_error(&error)))?;
        let dead = probe.dead_letters().await.map_err(|error| to_status(&read_error(&error)))?;
        Ok(SourceStatus {
            definition,
            build: progress(feed.build.as_ref(), &actor_type.view),
            pending: pending.changes,
            lag_ms: pending.age_ms(now),
            dead_letters: dead.changes,
            truncated: pending.truncated || dead.truncated,
            problem: problem.unwrap_or_default(),
            failure: self.failure(auth, projection, &pending, now).await.unwrap_or_default(),
        })
    }

    /// Returns the error that keeps a pending change from being applied.
    async fn failure(
        &self,
        auth: &AuthContext,
        projection: &TypeRuntime,
        pending: &Lag,
        now: Millis,
    ) -> Option<String> {
        let age_ms = pending.age_ms(now);
        if age_ms < DELAYED_MS {
            return None;
        }
        let TypeView { system, name, .. } = &*projection.view;
        let releases = &projection.queries.deployment.releases;
        if !releases.is_empty() && releases.iter().all(|release| release.nodes.is_empty()) {
            return (age_ms >= UNHOSTED_MS).then(|| format!("no host of {name} is connected"));
        }
        let request = ListFailuresRequest {
            system: system.to_string(),
            r#type: name.to_string(),
            limit: limits::FAILURES_LISTED_MAX,
            ..ListFailuresRequest::default()
        };
        let (all, _) = self.insight.query_cluster(About::Failures(request)).await;
        let failures = all.failures.into_iter();
        let failures = failures.filter(|turn| pending.request_ids.contains(&turn.request_id));
        let newest = failures.max_by_key(ended_at)?;
        let actor = newest.actor?;
        let error = newest.error.unwrap_or_default();
        Some(match auth.sees(&Target::actor(system, name, &actor.key)) {
            true => format!("{name}/{}: {}", actor.key, error.message),
            false => error.reason,
        })
    }

    /// Returns an error if a source of the projection has a dead letter, which would mark the projection again.
    async fn check_no_dead_letters(&self, projection: &TypeRuntime) -> Result<(), CallError> {
        let catalog = self.router.catalog_reader().load_full();
        for Feed { source, .. } in &projection.queries.projection.feeds {
            let Some(source_type) =
                catalog.view.type_of(&projection.view.system, &source.actor_type)
            else {
                continue;
            };
            let probe = Probe { store: &*self.store, projection, source, source_type };
            if probe.dead_letters().await.map_err(|error| read_error(&error))?.changes > 0 {
                let text = format!(
                    "changes of {} are still dead letters; nothing was changed. Retry or drop them first; \
                     `callboard dead-letters list` shows them",
                    source.actor_type
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text));
            }
        }
        Ok(())
    }
}

/// Checks that the declared sources fit the current states. Otherwise a rebuild could never finish.
fn check_sources(catalog: &Catalog, projection: &TypeRuntime) -> Result<(), CallError> {
    for source in &projection.queries.projection.declared {
        let Some(actor_type) = catalog.type_of(&projection.view.system, &source.actor_type) else {
            continue;
        };
        ChangeFormat::new(source, &actor_type.compiled.schema()?, None).map_err(|error| {
            let advice =
                "nothing was deleted. Deploy a host whose source fits the state, and rebuild again";
            CallError { message: format!("{}; {advice}", error.message), ..error }
        })?;
    }
    Ok(())
}

/// Describes a declared query. For a protobuf reply, `rows_field` is empty only if the reply itself is the row.
fn query_status(actor_type: &TypeRuntime, name: &str, query: &DeclaredQuery) -> QueryStatus {
    let mut definition = query_to_proto(name.to_owned(), query.clone());
    if let Some(Ok(compiled)) = actor_type.compiled.declared(name) {
        compiled.rows_field().unwrap_or_default().clone_into(&mut definition.rows_field);
    }
    QueryStatus { r#type: actor_type.view.name.to_string(), definition: Some(definition) }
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
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let mut response = ListIndexesResponse::default();
        // A caller that has just changed the rollout must not be told that no declarations are changing.
        self.reconciler.metadata.catch_up().await;
        for actor_type in self.types(&auth, &request.system, &request.r#type)? {
            response.indexes.extend(actor_type.queries.current_indexes().map(|index| {
                IndexStatus {
                    r#type: actor_type.view.name.to_string(),
                    definition: Some(IndexDefinition {
                        name: index.name.clone(),
                        fields: index.fields.clone(),
                    }),
                    build: progress(index.build.as_ref(), &actor_type.view),
                }
            }));
            let queries = actor_type.queries.queries.iter();
            response
                .queries
                .extend(queries.map(|(name, query)| query_status(&actor_type, name, query)));
            let active = actor_type.queries.deployment.active_release();
            response.declarations.extend(active.map(|release| DeclarationsStatus {
                r#type: actor_type.view.name.to_string(),
                version: release.version.clone(),
                changing: self.reconciler.is_changing(actor_type.view.id, &actor_type.queries),
            }));
        }
        Ok(Response::new(response))
    }

    async fn list_projections(
        &self,
        request: Request<ListProjectionsRequest>,
    ) -> Result<Response<ListProjectionsResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let mut projections = Vec::new();
        for actor_type in self.types(&auth, &request.system, &request.r#type)? {
            let projection = &actor_type.queries.projection;
            let mut sources = Vec::new();
            for feed in &projection.feeds {
                sources.push(self.source_status(&auth, &actor_type, feed).await?);
            }
            if !sources.is_empty() || !projection.declared.is_empty() {
                let cause = upstream::rebuild_cause(&self.router.catalog().view, &actor_type);
                projections.push(ProjectionStatus {
                    r#type: actor_type.view.name.to_string(),
                    generation: projection.generation,
                    clearing: progress(projection.clearing.as_ref(), &actor_type.view),
                    sources,
                    needs_rebuild: cause.is_some(),
                    rebuild_cause: cause.unwrap_or_default(),
                    rebuilding: actor_type.compiled.derivations.rebuild.is_some(),
                    switching: progress(projection.status.switch.as_ref(), &actor_type.view)
                        .filter(|_| !projection.is_filling()),
                });
            }
        }
        Ok(Response::new(ListProjectionsResponse { projections }))
    }

    async fn rebuild_projection(
        &self,
        request: Request<RebuildProjectionRequest>,
    ) -> Result<Response<RebuildProjectionResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let projection = self.one_type(&auth, &request.system, &request.r#type)?;
        self.reconciler.finish_rollback(&projection.view).await.map_err(|it| to_status(&it))?;
        let projection = self.one_type(&auth, &request.system, &request.r#type)?;
        check_sources(&self.router.catalog(), &projection).map_err(|error| to_status(&error))?;
        let metadata = &self.reconciler.metadata;
        let start = metadata.update(projection.view.id, |type_queries| {
            let in_place = self.router.catalog().view.before_version_14;
            let options = Rebuild { force: request.force, in_place, now: Millis::now() };
            rebuild(&mut type_queries.projection, options, &mut new_id)
        });
        start.await.map_err(|error| to_status(&error))?;
        let generation =
            self.one_type(&auth, &request.system, &request.r#type)?.queries.projection.generation;
        Ok(Response::new(RebuildProjectionResponse { generation }))
    }

    async fn accept_projection(
        &self,
        request: Request<AcceptProjectionRequest>,
    ) -> Result<Response<AcceptProjectionResponse>, Status> {
        let auth = AuthContext::of(&request);
        let actor_type =
            self.one_type(&auth, &request.get_ref().system, &request.get_ref().r#type)?;
        self.check_no_dead_letters(&actor_type).await.map_err(|error| to_status(&error))?;
        let accept = self.reconciler.metadata.update(actor_type.view.id, |queries| {
            queries.projection.status.damage = None;
            let name = &actor_type.view.name;
            if queries.projection.sources_differ() {
                let text = format!(
                    "the hosts of {name} declare other sources than those in effect; nothing was changed. Run \
                     `callboard projections rebuild {name}`"
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text));
            }
            if queries.projection.feeds.is_empty() {
                return Err(not_a_projection(name));
            }
            Ok(())
        });
        accept.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(AcceptProjectionResponse {}))
    }

    async fn preview_deploy(
        &self,
        request: Request<PreviewDeployRequest>,
    ) -> Result<Response<PreviewDeployResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let name = request.definition.as_ref().map_or("", |it| &it.name);
        let actor_type = self.one_type(&auth, &request.system, name)?;
        let preview = preview::run(&self.router, &*self.store, &actor_type, request).await;
        preview.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn prune_indexes(
        &self,
        request: Request<PruneIndexesRequest>,
    ) -> Result<Response<PruneIndexesResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let actor_type = self.one_type(&auth, &request.system, &request.r#type)?;
        self.reconciler.prune_indexes(&actor_type.view).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(PruneIndexesResponse {}))
    }

    async fn prune_sources(
        &self,
        request: Request<PruneSourcesRequest>,
    ) -> Result<Response<PruneSourcesResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let actor_type = self.one_type(&auth, &request.system, &request.r#type)?;
        if actor_type.queries.projection.generation == 0 {
            return Err(to_status(&not_a_projection(&actor_type.view.name)));
        }
        self.reconciler.prune_sources(&actor_type.view).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(PruneSourcesResponse {}))
    }
}

fn not_a_projection(name: &str) -> CallError {
    CallError::new(ErrorKind::UnknownType, format!("{name} is not a projection"))
}
