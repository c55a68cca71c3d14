//! Assigns calls to the instances of a pooled type.

use callboard_types::{ActorId, CallError, ErrorKind, Kind, NodeId, ShardOwner, shard::shard_of};

use super::TypeRuntime;
use crate::pools::{PoolPermit, PoolRequest};

impl TypeRuntime {
    /// Checks a call to this type with which a host writes to a resumable stream.
    pub(crate) fn check_stream_write(
        &self,
        target: &callboard_types::ActorId,
        action: &str,
    ) -> Result<(), CallError> {
        if !self.definition.is_stream() || action != callboard_types::streams::WRITE {
            let text = format!("cannot write to {target}, because its type is not a stream type");
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        self.usage().check_log_growth()
    }

    /// Chooses a pool instance for a call and returns a permit for it, or `None` if the type is not a pool. `key` is
    /// the call's key, which must be empty or the type's name, as for a NAMED actor.
    ///
    /// # Errors
    /// Returns `InvalidActorKey` if the call names an instance, which only Callboard may choose. Returns `CallCycle` if
    /// every instance is waiting for this call.
    pub fn acquire_pool_permit(
        &self,
        key: &str,
        request: PoolRequest<'_>,
    ) -> Result<Option<PoolPermit>, CallError> {
        let Some(pool) = self.pool() else { return Ok(None) };
        if !key.is_empty() && *key != *self.view.name {
            let text = format!(
                "type {} is a pool, so Callboard chooses the instance; omit the key. The call was not run",
                self.view.name
            );
            return Err(CallError::new(ErrorKind::InvalidActorKey, text));
        }
        let waits = |number: u32| {
            let number = number.to_string();
            let is = |actor: &&ActorId| {
                *actor.key == *number
                    && actor.actor_type == self.view.name
                    && actor.system == self.view.system
            };
            request.chain.iter().any(|actor| is(&actor))
        };
        let barred = |number| !request.chain.is_empty() && waits(number);
        match pool.choose(self.instances(), request, barred) {
            Some(number) => Ok(Some(pool.acquire(number))),
            None => Err(CallError::new(
                ErrorKind::CallCycle,
                format!(
                    "every instance of the pool {} is waiting for this call, so running it would deadlock; the call \
                         was not made",
                    self.view.name
                ),
            )),
        }
    }

    /// Returns a permit for the instance that runs the step of a pipe or forward with this request id, or `None` if the
    /// type is not a pool. The step and the `$outcome` call that fetches its reply are routed separately, possibly by
    /// different nodes, so the choice depends only on the id.
    pub(crate) fn chain_step_permit(&self, request_id: &str) -> Option<PoolPermit> {
        let pool = self.pool()?;
        let count = u32::try_from(self.instances().len()).ok()?;
        let mut permit = pool.acquire(shard_of(request_id, count.max(1)));
        permit.pinned = true;
        Some(permit)
    }

    /// Returns the owners of the instances that the pool may use. The pool may have shrunk since it was first
    /// registered.
    fn instances(&self) -> &[ShardOwner] {
        let pool_max = self.definition.settings.pool.map_or(usize::MAX, |pool| pool.max as usize);
        &self.view.shards[..pool_max.min(self.view.shards.len())]
    }

    /// Returns the number of instances that are kept in memory.
    #[must_use]
    pub fn min_instances(&self) -> u32 {
        match self.definition.settings.pool {
            Some(pool) if self.definition.kind == Kind::Pooled => pool.min,
            _ => 0,
        }
    }

    /// Returns a permit for a different instance of the pool, after the first choice turned out to have a full mailbox.
    /// Returns `None` if the call is pinned to its instance, or if there is no other instance.
    pub(crate) fn other_pool_permit(
        &self,
        node: NodeId,
        permit: &PoolPermit,
    ) -> Option<PoolPermit> {
        let pool = self.pool().filter(|_| !permit.pinned)?;
        let request = PoolRequest { node, asynchronous: false, chain: &[] };
        let number = pool.choose(self.instances(), request, |number| number == permit.number())?;
        let mut other = pool.acquire(number);
        other.pinned = true;
        Some(other)
    }
}
