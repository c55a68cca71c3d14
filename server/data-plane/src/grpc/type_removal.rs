//! Checks and cleans up the stored data of a type that is being removed.

use callboard_statestore::Error;
use callboard_types::{CallError, Durability, ErrorKind, Millis, ShardId, actor_id::check_name};

use super::control::Actors;

impl Actors {
    /// Checks that no host serves a type and that its removal would not orphan any stored data.
    ///
    /// # Errors
    /// Returns `IncompatibleType` with the reason if the type is in use, or `StoreUnavailable`.
    pub async fn check_unused(
        &self,
        system: &str,
        name: &str,
        hosts: u32,
    ) -> Result<(), CallError> {
        check_name("system", system)?;
        check_name("type", name)?;
        if hosts > 0 {
            return Err(type_in_use(
                name,
                "a host offers it; `callboard hosts list` shows the connected hosts",
            ));
        }
        let stored = self
            .store
            .list(system, name, "", "", 1)
            .await
            .map_err(|error| store_unavailable(&error))?;
        if let Some(one) = stored.first() {
            return Err(type_in_use(
                name,
                &format!("it still has a stored actor, \"{}\"", one.id.key),
            ));
        }
        let catalog = self.router.catalog_reader().load_full();
        let known = catalog.type_of(system, name);
        let shards = known.map_or(0, |known| known.view.shards.len());
        let unsaved = known.is_some_and(|known| {
            known.definition.durability == Durability::Snapshot && known.active() > 0
        });
        if unsaved {
            let what = "some of its actors are in memory and may not be saved yet; wait for their idle timeout";
            return Err(type_in_use(name, what));
        }
        for number in (0_u32..).take(shards) {
            let shard = ShardId { system: system.into(), actor_type: name.into(), number };
            let calls =
                self.store.inbox(&shard, 0, 1).await.map_err(|error| store_unavailable(&error))?;
            if !calls.is_empty() {
                return Err(type_in_use(
                    name,
                    "a call to one of its actors was accepted and has not run yet",
                ));
            }
            let until = Millis(i64::MAX);
            let outbox = self.store.outbox(&shard, (Millis(0), 0), until, 1).await;
            if !outbox.map_err(|error| store_unavailable(&error))?.is_empty() {
                return Err(type_in_use(
                    name,
                    "a side effect of one of its actors has not been delivered yet",
                ));
            }
        }
        Ok(())
    }

    /// Deletes the shard records of a removed type, so that outcomes are not retained for it.
    ///
    /// # Errors
    /// Returns `StoreUnavailable`, after which the call can be retried.
    pub async fn forget_type(&self, system: &str, name: &str) -> Result<(), CallError> {
        self.store.forget_shards(system, name).await.map_err(|error| store_unavailable(&error))
    }
}

fn type_in_use(name: &str, what: &str) -> CallError {
    let text = format!(
        "type {name} cannot be removed: {what}. `callboard actors list {name}` shows its actors, and `callboard actors \
         delete` removes one"
    );
    CallError::new(ErrorKind::IncompatibleType, text)
}

fn store_unavailable(error: &Error) -> CallError {
    CallError::new(ErrorKind::StoreUnavailable, format!("{error}. Nothing was removed; try again"))
}
