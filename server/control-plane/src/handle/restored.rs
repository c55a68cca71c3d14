//! Brings the cluster metadata in line with a database that was restored to an earlier point.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use async_recursion::async_recursion as boxed;
use callboard_proto::peer::v1::GreetRequest;
use callboard_types::{CallError, Durability, Epoch, ErrorKind, NodeId, ShardId};
use futures::future::join_all;

use super::Handle;
use crate::machine::{
    Command,
    command::{EpochRaise, RaiseEpochs, SetQueries},
};

/// The maximum number of shards in one command.
const RAISES_MAX: usize = 4_096;
/// How often a command is built again because another node has changed the same type.
const ROUNDS_MAX: usize = 20;
/// The cause with which projections are marked.
const DAMAGE: &str = "the database was restored to an earlier point";
/// How long a node may take to report its mark.
const MARK_TIMEOUT: Duration = Duration::from_secs(1);

impl Handle {
    /// Returns the [marks](crate::store_probe::StoreProbe::mark) of the other nodes that respond.
    #[boxed]
    pub async fn marks_of_peers(&self) -> BTreeMap<NodeId, u64> {
        let view = self.proposer.publisher.current();
        let others = view.nodes.iter().filter(|node| node.id != self.node);
        let greetings = others.map(|node| {
            let request = GreetRequest { node_id: self.node.0, ..GreetRequest::default() };
            self.proposer.peers.greet(&node.peer_address, request, MARK_TIMEOUT)
        });
        let replies = join_all(greetings).await.into_iter().flatten();
        let members = replies.filter(|reply| reply.cluster_id == view.cluster_id);
        members.map(|reply| (NodeId(reply.node_id), reply.store_mark)).collect()
    }

    /// Gives each shard of a stored type a new epoch, so that its owner discards the actors in its memory.
    ///
    /// Returns an epoch for each shard that is higher than any that was used before this call. With that epoch in its
    /// fence row, a shard accepts none of the commits that are still waiting.
    ///
    /// # Errors
    /// [`ErrorKind::StoreUnavailable`]; see [`Handle::register_types`].
    #[boxed]
    pub async fn restart_stored_shards(&self) -> Result<Vec<(ShardId, Epoch)>, CallError> {
        let machine = self.committed_metadata().await?.0.machine;
        let mut raises = Vec::new();
        let mut fences = Vec::new();
        for view in machine.types().filter(|it| it.definition.durability != Durability::Volatile) {
            for (number, owner) in (0..).zip(view.shards.iter()) {
                let above = owner.epoch.next();
                raises.push(EpochRaise { type_id: view.id, shard: number, above });
                let system = view.system.clone();
                fences.push((ShardId { system, actor_type: view.name.clone(), number }, above));
            }
        }
        for shards in raises.chunks(RAISES_MAX) {
            let command = Command::RaiseEpochs(RaiseEpochs { shards: shards.to_vec() });
            self.proposer.propose(&command).await?;
        }
        Ok(fences)
    }

    /// Starts the build of every index again, and marks the projections.
    ///
    /// # Errors
    /// [`ErrorKind::StoreUnavailable`]; see [`Handle::register_types`].
    #[boxed]
    pub async fn rebuild_derived_data(&self) -> Result<(), CallError> {
        let mut rebuilt = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let machine = self.committed_metadata().await?.0.machine;
            let mut commands: Vec<_> = SetQueries::after_restore(&machine, Some(DAMAGE)).collect();
            commands.retain(|(type_id, _)| !rebuilt.contains(type_id));
            if commands.is_empty() {
                return Ok(());
            }
            for (type_id, command) in commands {
                match self.proposer.propose(&command).await {
                    Ok(_) => rebuilt.extend([type_id]),
                    Err(error) if is_outdated(&error) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let text = "other nodes keep changing the indexes; try again";
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }
}

fn is_outdated(error: &CallError) -> bool {
    matches!(error.kind, ErrorKind::DescriptorChanged | ErrorKind::UnknownType)
}
