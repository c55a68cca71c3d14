//! Reads data that only an actor's owner has: whether the actor is active, and the state of volatile actors.

mod usage;
mod usage_monitor;

use std::{sync::Arc, time::Duration};

use callboard_proto::{
    peer::v1::{ActorState, ReadStateRequest, read_state_response::Outcome},
    types::v1 as pb,
};
use callboard_statestore::StateStore;
use callboard_transport::status;
use callboard_types::{CallError, Durability, ErrorKind, NodeId, Tick};
use tokio::sync::oneshot;

use crate::{
    convert,
    forward::Peers,
    router::{Route, Router},
    store::read_error,
    worker::lease_lost,
    workers::{ActorStats, Message},
};

pub(crate) use usage::usage_report as told_usage;

/// How long a read tries to reach the owner, in milliseconds.
const INSPECT_TIMEOUT_MS: u64 = 5_000;
/// The delay before a retry, unless the cluster view changes first.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Reads actors at their owners. Cheap to clone.
#[derive(Clone)]
pub struct Inspector {
    router: Router,
    store: Arc<dyn StateStore>,
    peers: Peers,
}

impl std::fmt::Debug for Inspector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Looker").finish_non_exhaustive()
    }
}

impl Inspector {
    pub(crate) fn new(router: Router, store: Arc<dyn StateStore>, peers: Peers) -> Self {
        Self { router, store, peers }
    }

    /// Reads an actor's state and status from its owner, on any node.
    ///
    /// # Errors
    /// Returns `NotOwner` if no owner responds in time, or `StoreUnavailable` if the owner cannot read the actor's row.
    pub async fn inspect(&self, route: &Route) -> Result<ActorState, CallError> {
        let until = Tick::now().plus_millis(INSPECT_TIMEOUT_MS);
        let mut catalog = self.router.catalog_reader();
        let view = &route.actor_type.view;
        loop {
            let newest = catalog.load_full();
            let runtime = newest.type_of(&view.system, &view.name);
            let owner = runtime.and_then(|found| found.view.shards.get(route.shard as usize));
            let owner = owner.map_or(NodeId::ZERO, |owner| owner.node);
            if owner == self.router.node() {
                return self.inspect_local(route).await;
            }
            let left = until.duration_after(Tick::now());
            if let Some((_, mut client)) = self.peers.client(&newest.view, owner) {
                let actor = Some(convert::actor_id_to_proto(&route.actor_id()));
                let request = ReadStateRequest { actor, view_version: newest.view.version };
                let result = tokio::time::timeout(left, client.read_state(request)).await;
                // Any other result means that the owner has moved or is unreachable. Reads are safe to retry.
                if let Ok(Ok(response)) = result {
                    match response.into_inner().outcome {
                        Some(Outcome::State(state)) => return Ok(state),
                        Some(Outcome::Error(error)) => match status::from_proto(error) {
                            // The peer's cluster view is older than ours.
                            error if error.kind == ErrorKind::NotOwner => {}
                            error => return Err(error),
                        },
                        Some(Outcome::Redirect(_)) | None => {}
                    }
                }
            }
            if Tick::now() >= until {
                return Err(CallError::new(
                    ErrorKind::NotOwner,
                    "no owner of the actor's shard responded in time. Retry the read",
                ));
            }
            tokio::select! {
                () = catalog.changed() => {}
                () = tokio::time::sleep(RETRY_DELAY) => {}
            }
        }
    }

    /// Reads the state and status of an actor in a shard that this node owns.
    ///
    /// # Errors
    /// Returns `StoreUnavailable` if the actor's row cannot be read, or `LeaseLost` if the actor is volatile and this
    /// node may have been replaced.
    pub(crate) async fn inspect_local(&self, route: &Route) -> Result<ActorState, CallError> {
        let volatile = route.actor_type.definition.durability == Durability::Volatile;
        let record = if volatile {
            None
        } else {
            let rows =
                self.store.load(&[route.actor_id()]).await.map_err(|error| read_error(&error))?;
            rows.into_iter().next().flatten().filter(|row| !row.deleted)
        };
        let (to, stats) = oneshot::channel();
        let type_id = route.actor_type.view.id;
        let question = Message::Inspect { type_id, key: route.key.clone(), to };
        self.router.workers().send(route.worker, question).await;
        let stats = match stats.await {
            Ok(stats) => stats,
            // A volatile actor has no stored state to fall back on.
            Err(_) if volatile => return Err(lease_lost()),
            Err(_) => ActorStats::default(),
        };
        let unknown = record.is_none() && !stats.active && stats.depth == 0;
        let (state, tags, revision, updated_at_ms) = match record {
            Some(record) => (record.state, record.tags, record.revision.0, record.updated_at.0),
            None if volatile => (stats.state, stats.tags, stats.revision.0, 0),
            None => Default::default(),
        };
        Ok(ActorState {
            active: stats.active,
            state: state.map(|state| pb::Payload {
                content_type: state.content_type,
                type_url: state.type_url,
                data: state.data,
            }),
            revision,
            mailbox_depth: u32::try_from(stats.depth).unwrap_or(u32::MAX),
            tags: convert::tags_to_proto(&tags),
            updated_at_ms,
            unknown,
            trouble: stats.blocking_error.as_ref().map(convert::error_to_proto),
            doing: stats.activity,
        })
    }
}
