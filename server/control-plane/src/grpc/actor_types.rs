//! `callboard.control.v1.ActorTypesService`.

use std::{fmt, sync::Arc};

use callboard_proto::{
    control::v1::{
        ActorType, GetActorTypeRequest, GetActorTypeResponse, ListActorTypesRequest,
        ListActorTypesResponse, RemoveActorTypeRequest, RemoveActorTypeResponse, ShardOwner,
        actor_types_service_server::ActorTypesService,
    },
    types::v1::{self as pb, ActionDefinition, ActorTypeDefinition},
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    CallError, ClusterView, Durability, ErrorKind, Kind, Target, TypeDefinition, TypeView, limits,
    settings::{Deliver, Subscription, Timer},
};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::current;
use crate::machine::DEFAULT_SYSTEM;

/// The runtime statistics of a type on this node, which the data plane provides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The number of host sessions that offer the type.
    pub hosts: u32,
    /// The number of the type's actors in memory.
    pub active: u64,
}

/// A callback that returns the [`Activity`] of a type, given its system and name. The node injects the callback,
/// because the control plane cannot depend on the data plane.
pub type ActivityOf = dyn Fn(&str, &str) -> Activity + Send + Sync;

/// A callback that removes a type, given its system and name, if the type has no stored data. The node injects it.
pub type Remove = dyn Fn(String, String) -> BoxFuture<'static, Result<(), CallError>> + Send + Sync;

/// The service that describes and removes registered actor types.
#[derive(Clone)]
pub struct ActorTypes {
    view: watch::Receiver<Arc<ClusterView>>,
    activity: Arc<ActivityOf>,
    remove: Arc<Remove>,
}

impl fmt::Debug for ActorTypes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorTypes").finish_non_exhaustive()
    }
}

impl ActorTypes {
    /// Creates the service.
    #[must_use]
    pub fn new(
        view: watch::Receiver<Arc<ClusterView>>,
        activity: Arc<ActivityOf>,
        remove: Arc<Remove>,
    ) -> Self {
        Self { view, activity, remove }
    }

    fn list(
        &self,
        view: &ClusterView,
        auth: &AuthContext,
        system: &str,
    ) -> Result<ListActorTypesResponse, CallError> {
        // Report an unknown system only to callers with permission to view it. Others must not learn whether it exists.
        let sees = || auth.sees(&Target::system(system));
        if !system.is_empty() && !view.has_system(system) && sees() {
            return Err(unknown_system(system));
        }
        let is_selected = |found: &&Arc<TypeView>| {
            (system.is_empty() || *found.system == *system)
                && auth.sees(&Target::of_type(&found.system, &found.name))
        };
        let types = view.types.iter().filter(is_selected).map(|found| self.encode(view, found));
        Ok(ListActorTypesResponse { types: types.collect() })
    }

    fn get(
        &self,
        view: &ClusterView,
        auth: &AuthContext,
        request: &GetActorTypeRequest,
    ) -> Result<GetActorTypeResponse, CallError> {
        let system = match request.system.as_str() {
            "" => DEFAULT_SYSTEM,
            system => system,
        };
        auth.check(&Target::of_type(system, &request.r#type))?;
        let cluster = view;
        let view = require_type(view, system, &request.r#type)?;
        let shards = (0_u32..).zip(view.shards.iter()).map(|(shard, owner)| ShardOwner {
            shard,
            node_id: owner.node.0,
            epoch: owner.epoch.0,
        });
        let is_known = request.known_descriptor_hash == *view.descriptor_hash;
        let descriptor_set = if is_known { Vec::new() } else { view.descriptor_set.to_vec() };
        Ok(GetActorTypeResponse {
            r#type: Some(self.encode(cluster, view)),
            descriptor_set: descriptor_set.into(),
            shards: shards.collect(),
        })
    }

    fn encode(&self, cluster: &ClusterView, view: &TypeView) -> ActorType {
        let mut definition = encode_definition(&view.definition);
        if let Some(evolution) = cluster.evolutions.get(&view.id) {
            for action in &mut definition.actions {
                let recorded = evolution.history.interface.actions.get(&action.name);
                action.streaming = recorded.is_some_and(|signature| signature.streaming);
            }
        }
        let activity = (self.activity)(&view.system, &view.name);
        ActorType {
            system: view.system.to_string(),
            definition: Some(definition),
            descriptor_hash: view.descriptor_hash.to_string(),
            hosts: activity.hosts,
            active: activity.active,
        }
    }
}

/// Converts a definition to its proto form, with every default filled in.
#[must_use]
pub fn encode_definition(definition: &TypeDefinition) -> ActorTypeDefinition {
    let kind = match definition.kind {
        Kind::Named => pb::Kind::Named,
        Kind::Unnamed => pb::Kind::Unnamed,
        Kind::Pooled => pb::Kind::Pooled,
    };
    let durability = match definition.durability {
        Durability::Durable => pb::Durability::Durable,
        Durability::Snapshot => pb::Durability::Snapshot,
        Durability::Volatile => pb::Durability::Volatile,
    };
    let is_durable = definition.durability == Durability::Durable;
    let annotations = &definition.annotations;
    let schemas = |action: &str| annotations.schemas.get(action).cloned().unwrap_or_default();
    let actions = definition.actions.iter().map(|(name, action)| ActionDefinition {
        name: name.clone(),
        input_type: action.input_type.clone(),
        output_type: action.output_type.clone(),
        read_only: action.read_only,
        speculation_off: action.speculation_off,
        retry: None,
        turn_timeout_ms: 0,
        streaming: false,
        internal: annotations.internal.contains(name),
        tool: None,
        input_json_schema: schemas(name).argument.to_string(),
        output_json_schema: schemas(name).reply.to_string(),
    });
    ActorTypeDefinition {
        state_json_schema: annotations.state_schema.to_string(),
        name: definition.name.clone(),
        kind: kind.into(),
        durability: durability.into(),
        actions: actions.collect(),
        state_type: definition.state_type.clone(),
        service: definition.service.clone(),
        idle_timeout_ms: definition.idle_timeout_ms,
        snapshot_interval_ms: if is_durable {
            limits::SNAPSHOT_INTERVAL_DEFAULT_MS
        } else {
            definition.snapshot_interval_ms
        },
        turn_timeout_ms: definition.turn_timeout_ms,
        mailbox_limit: definition.mailbox_limit,
        shards: definition.shards,
        speculation_off: definition.speculation_off,
        timers: definition.settings.timers.iter().map(encode_timer).collect(),
        subscriptions: definition.settings.subscriptions.iter().map(encode_subscription).collect(),
        pool_min: definition.settings.pool.map_or(0, |pool| pool.min),
        pool_max: definition.settings.pool.map_or(0, |pool| pool.max),
        history_revisions: definition.settings.history.revisions,
        history_age_ms: definition.settings.history.age_ms,
        state_version: 0,
        outcomes_ms: if is_durable { definition.outcomes_ms().unsigned_abs() } else { 0 },
        // `QueriesService` lists the indexes, queries and sources.
        ..ActorTypeDefinition::default()
    }
}

fn encode_timer(timer: &Timer) -> pb::TimerDefinition {
    pb::TimerDefinition { action: timer.action.clone(), interval_ms: timer.interval_ms }
}

fn encode_subscription(subscription: &Subscription) -> pb::ChannelSubscription {
    let deliver = match subscription.deliver {
        Deliver::Active => pb::Deliver::Active,
        Deliver::Every => pb::Deliver::Every,
    };
    pb::ChannelSubscription {
        channel: subscription.channel.clone(),
        action: subscription.action.clone(),
        deliver: deliver.into(),
    }
}

/// Finds a type. The error states whether the system or the type is unknown.
pub(super) fn require_type<'a>(
    view: &'a ClusterView,
    system: &str,
    name: &str,
) -> Result<&'a Arc<TypeView>, CallError> {
    if !view.has_system(system) {
        return Err(unknown_system(system));
    }
    view.type_of(system, name).ok_or_else(|| {
        let text = format!(
            "no host ever registered type \"{}\" in system {system}; start a host that offers the type",
            name.escape_debug()
        );
        CallError::new(ErrorKind::UnknownType, text)
    })
}

fn unknown_system(system: &str) -> CallError {
    let text = format!("there is no system \"{}\"", system.escape_debug());
    CallError::new(ErrorKind::UnknownSystem, text)
}

#[tonic::async_trait]
impl ActorTypesService for ActorTypes {
    async fn remove_actor_type(
        &self,
        request: Request<RemoveActorTypeRequest>,
    ) -> Result<Response<RemoveActorTypeResponse>, Status> {
        let auth = AuthContext::of(&request);
        let RemoveActorTypeRequest { system, r#type } = request.into_inner();
        let system = if system.is_empty() { DEFAULT_SYSTEM.to_owned() } else { system };
        let admitted = auth.check(&Target::of_type(&system, &r#type));
        admitted.map_err(|error| to_status(&error))?;
        let removed = (self.remove)(system, r#type).await;
        removed.map_err(|error| to_status(&error))?;
        Ok(Response::new(RemoveActorTypeResponse {}))
    }

    async fn list_actor_types(
        &self,
        request: Request<ListActorTypesRequest>,
    ) -> Result<Response<ListActorTypesResponse>, Status> {
        let auth = AuthContext::of(&request);
        let answer = self.list(&current(&self.view), &auth, &request.get_ref().system);
        answer.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn get_actor_type(
        &self,
        request: Request<GetActorTypeRequest>,
    ) -> Result<Response<GetActorTypeResponse>, Status> {
        let auth = AuthContext::of(&request);
        let answer = self.get(&current(&self.view), &auth, request.get_ref());
        answer.map(Response::new).map_err(|error| to_status(&error))
    }
}
