//! `callboard.control.v1.EvolutionService`.

use std::{fmt, sync::Arc};

use callboard_proto::control::v1::{
    self as pb, CompatibilityPolicy, ListEvolutionsRequest, ListEvolutionsResponse,
    PruneActorTypeRequest, PruneActorTypeResponse, UpdateEvolutionRequest, UpdateEvolutionResponse,
    evolution_service_server::EvolutionService, update_evolution_request::Change,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    CallError, ClusterView, ErrorKind, Target, TypeView,
    actor_id::check_name,
    evolution::{Evolution, Policy},
    rollout::Keys,
};
use futures::future::BoxFuture;
use tonic::{Request, Response, Status};

use super::{actor_types::require_type, current};
use crate::{
    Handle,
    machine::{
        DEFAULT_SYSTEM,
        command::{ChangeEvolution, EvolutionChange},
    },
};

/// A callback that prunes the schema of a type, given its system and name. The node injects the callback, because only
/// the data plane tracks hosts.
pub type Prune = dyn Fn(String, String) -> BoxFuture<'static, Result<(), CallError>> + Send + Sync;

/// The service that manages compatibility policies and rollouts.
#[derive(Clone)]
pub struct Evolutions {
    control: Handle,
    prune: Arc<Prune>,
}

impl fmt::Debug for Evolutions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Evolutions").finish_non_exhaustive()
    }
}

impl Evolutions {
    /// Creates the service.
    #[must_use]
    pub fn new(control: Handle, prune: Arc<Prune>) -> Self {
        Self { control, prune }
    }

    fn admit(&self, auth: &AuthContext, system: &str, name: &str) -> Result<(), CallError> {
        check_name("system", system)?;
        check_name("type", name)?;
        auth.check(&Target::of_type(system, name))
    }

    fn one(&self, system: &str, name: &str) -> Result<pb::Evolution, CallError> {
        let view = current(&self.control.view());
        Ok(to_proto(&view, require_type(&view, system, name)?))
    }

    fn list(
        &self,
        auth: &AuthContext,
        system: &str,
        name: &str,
    ) -> Result<Vec<pb::Evolution>, CallError> {
        if !name.is_empty() {
            self.admit(auth, system, name)?;
            return Ok(vec![self.one(system, name)?]);
        }
        let view = current(&self.control.view());
        let is_set = |it: &Arc<Evolution>| it.policy != Policy::default() || !it.rollout.is_empty();
        let types = view.types.iter().filter(|found| {
            *found.system == *system
                && view.evolutions.get(&found.id).is_some_and(is_set)
                && auth.sees(&Target::of_type(system, &found.name))
        });
        Ok(types
            .map(|found| pb::Evolution { removed: Vec::new(), ..to_proto(&view, found) })
            .collect())
    }

    async fn update(
        &self,
        auth: &AuthContext,
        request: UpdateEvolutionRequest,
    ) -> Result<pb::Evolution, CallError> {
        let system = or_default(&request.system);
        let name = &request.r#type;
        self.admit(auth, system, name)?;
        let change = request.change.and_then(read).ok_or_else(|| {
            CallError::new(
                ErrorKind::InvalidArgument,
                "the requested change is missing or not supported by this node",
            )
        })?;
        let change = ChangeEvolution { system: system.to_owned(), name: name.clone(), change };
        self.control.change_evolution(change).await?;
        self.one(system, name)
    }
}

fn or_default(system: &str) -> &str {
    if system.is_empty() { DEFAULT_SYSTEM } else { system }
}

fn read(change: Change) -> Option<EvolutionChange> {
    Some(match change {
        Change::Policy(policy) => EvolutionChange::Policy(match policy.try_into().ok()? {
            CompatibilityPolicy::Unspecified => return None,
            CompatibilityPolicy::None => Policy::None,
            CompatibilityPolicy::Wire => Policy::Wire,
            CompatibilityPolicy::Json => Policy::Json,
            CompatibilityPolicy::Strict => Policy::Strict,
        }),
        Change::Weights(weights) => {
            EvolutionChange::Weights(weights.percents.into_iter().collect())
        }
        Change::Pin(pin) => {
            EvolutionChange::Pin(Keys { key: pin.key, prefix: pin.prefix }, pin.version)
        }
        Change::Unpin(pin) => EvolutionChange::Unpin(Keys { key: pin.key, prefix: pin.prefix }),
        Change::ClearRollout(clear) => clear.then_some(EvolutionChange::ClearRollout)?,
    })
}

fn to_proto(view: &ClusterView, actor_type: &TypeView) -> pb::Evolution {
    let evolution = view.evolutions.get(&actor_type.id).cloned().unwrap_or_default();
    let Evolution { policy, rollout, history } = &*evolution;
    let policy = match policy {
        Policy::None => CompatibilityPolicy::None,
        Policy::Wire => CompatibilityPolicy::Wire,
        Policy::Json => CompatibilityPolicy::Json,
        Policy::Strict => CompatibilityPolicy::Strict,
    };
    let percents = rollout.weights().map(|(version, percent)| (version.to_owned(), percent));
    let pins = rollout.pins().iter().cloned();
    let pins = pins.map(|(Keys { key, prefix }, version)| pb::RolloutPin { key, prefix, version });
    let interface = &history.interface;
    let state_type = if history.schemas.is_empty() {
        &actor_type.definition.state_type
    } else {
        &interface.state_type
    };
    pb::Evolution {
        r#type: actor_type.name.to_string(),
        policy: policy.into(),
        weights: Some(pb::RolloutWeights { percents: percents.collect() }),
        pins: pins.collect(),
        state_type: state_type.clone(),
        state_version: interface.state_version,
        removed: interface.removed.iter().cloned().collect(),
    }
}

#[tonic::async_trait]
impl EvolutionService for Evolutions {
    async fn list_evolutions(
        &self,
        request: Request<ListEvolutionsRequest>,
    ) -> Result<Response<ListEvolutionsResponse>, Status> {
        let ListEvolutionsRequest { system, r#type } = request.get_ref();
        let result = self.list(&AuthContext::of(&request), or_default(system), r#type);
        let evolutions = result.map_err(|error| to_status(&error))?;
        Ok(Response::new(ListEvolutionsResponse { evolutions }))
    }

    async fn update_evolution(
        &self,
        request: Request<UpdateEvolutionRequest>,
    ) -> Result<Response<UpdateEvolutionResponse>, Status> {
        let updated = self.update(&AuthContext::of(&request), request.into_inner()).await;
        let evolution = Some(updated.map_err(|error| to_status(&error))?);
        Ok(Response::new(UpdateEvolutionResponse { evolution }))
    }

    async fn prune_actor_type(
        &self,
        request: Request<PruneActorTypeRequest>,
    ) -> Result<Response<PruneActorTypeResponse>, Status> {
        let auth = AuthContext::of(&request);
        let PruneActorTypeRequest { system, r#type } = request.into_inner();
        let system = or_default(&system);
        self.admit(&auth, system, &r#type).map_err(|error| to_status(&error))?;
        (self.prune)(system.to_owned(), r#type).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(PruneActorTypeResponse {}))
    }
}
