//! Requests about an actor that run no action: activating it, and reading its state.

use std::collections::HashMap;

use callboard_proto::{
    gateway::v1::{GetStateRequest, GetStateResponse, SpawnResponse, SpawnResult},
    types::v1 as pb,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, Durability, ErrorKind, Permission, Tick, limits};
use tokio::sync::oneshot;

use super::{Gateway, stopped};
use crate::{
    call::{Call, ErrorRedaction, Outcome, Payload, ReplyTo, generate_id},
    convert,
    router::Route,
    store::read_error,
    transcode,
};

impl Gateway {
    /// Activates actors and returns a result for each.
    pub(crate) async fn activate_all(
        &self,
        auth: &AuthContext,
        actors: Vec<pb::ActorId>,
    ) -> Result<SpawnResponse, CallError> {
        if actors.len() > limits::SPAWN_ACTORS_MAX {
            let text = "too many actors in one Spawn request; split it into smaller requests";
            let error = CallError::new(ErrorKind::InvalidArgument, text);
            return Err(error.with("limit", limits::SPAWN_ACTORS_MAX));
        }
        let mut waiting = Vec::with_capacity(actors.len());
        for actor in actors {
            waiting.push((actor.clone(), self.activate(auth, actor).await));
        }
        let mut results = Vec::with_capacity(waiting.len());
        for (actor, outcome) in waiting {
            let outcome = match outcome {
                Ok(outcome) => outcome.await.unwrap_or_else(|_| Err(stopped())),
                Err(error) => Err(error),
            };
            let (error, revision) = match outcome {
                Ok(reply) => (None, reply.revision.0),
                Err(error) => {
                    let sees_failures = auth.may(Permission::View, &convert::target_of(&actor));
                    let request_id = generate_id(self.router.clock().now());
                    let concealed = (!sees_failures).then_some(ErrorRedaction { request_id });
                    (
                        Some(convert::error_to_proto(&ErrorRedaction::apply(
                            concealed.as_ref(),
                            error,
                        ))),
                        0,
                    )
                }
            };
            results.push(SpawnResult { actor: Some(actor), error, revision });
        }
        Ok(SpawnResponse { results })
    }

    async fn activate(
        &self,
        auth: &AuthContext,
        actor: pb::ActorId,
    ) -> Result<oneshot::Receiver<Outcome>, CallError> {
        self.router.admit(auth, &convert::target_of(&actor))?;
        self.router.budget().admit()?;
        let (to, outcome) = oneshot::channel();
        let catalog = self.router.catalog();
        let route = self.router.route(&catalog, actor)?;
        drop(catalog);
        let queue = self.router.queue_of(&route);
        let now = Tick::now();
        let permit = route.actor_type.usage().admit(now)?;
        let routed = route.with_call(Call { permit, ..Call::activation(ReplyTo::Unary(to), now) });
        self.router.send(queue, vec![routed]).await;
        Ok(outcome)
    }

    /// Reads the committed state of an actor.
    ///
    /// # Errors
    /// Fails if the caller may not read the state, the actor's name is invalid, or the store or owner is unavailable.
    pub async fn read_state(
        &self,
        auth: &AuthContext,
        request: GetStateRequest,
    ) -> Result<GetStateResponse, CallError> {
        let actor = request.actor.unwrap_or_default();
        self.router.admit(auth, &convert::target_of(&actor))?;
        let catalog = self.router.catalog();
        let route = self.router.route(&catalog, actor)?;
        drop(catalog);
        let _permit = route.actor_type.usage().admit(Tick::now())?;
        if route.pool_permit.is_some() {
            // Instances of a pool have no state.
            return Ok(GetStateResponse::default());
        }
        if route.actor_type.definition.durability == Durability::Volatile {
            return self.read_volatile(route, (request.as_json, request.as_json_text)).await;
        }
        let rows =
            self.store.load(&[route.actor_id()]).await.map_err(|error| read_error(&error))?;
        let row = rows.into_iter().next().flatten().filter(|row| !row.deleted);
        let Some(record) = row else {
            return Ok(GetStateResponse::default());
        };
        let state = record.state.map(|state| Payload {
            content_type: state.content_type,
            type_url: state.type_url,
            data: state.data,
        });
        let tags = convert::tags_to_proto(&record.tags);
        let formats = (request.as_json, request.as_json_text);
        Ok(show_state(&route, state, record.revision.0, tags, formats))
    }

    /// Reads the state of a volatile actor from its owner's memory.
    async fn read_volatile(
        &self,
        route: Route,
        shown: (bool, bool),
    ) -> Result<GetStateResponse, CallError> {
        let seen = self.inspector.inspect(&route).await?;
        if !seen.active {
            return Ok(GetStateResponse::default());
        }
        let state = seen.state.map(|state| convert::payload_from_proto(Some(state)));
        Ok(show_state(&route, state, seen.revision, seen.tags, shown))
    }
}

fn show_state(
    route: &Route,
    state: Option<Payload>,
    revision: u64,
    tags: HashMap<String, String>,
    (as_json, as_text): (bool, bool),
) -> GetStateResponse {
    // A state that does not match its content type is still returned, but not as JSON.
    let shown = state.as_ref().filter(|_| as_json);
    let json = shown.and_then(|state| transcode::value(&route.actor_type, state).ok().flatten());
    let text_source = state.as_ref().filter(|_| as_text);
    let text =
        text_source.and_then(|state| transcode::text(&route.actor_type, state).ok().flatten());
    GetStateResponse {
        exists: true,
        state: state.and_then(convert::payload_to_proto),
        json,
        json_text: text.unwrap_or_default(),
        revision,
        tags,
    }
}
