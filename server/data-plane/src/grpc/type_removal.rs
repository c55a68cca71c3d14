//! Checks and cleans up the stored data of a type that is being removed.

use callboard_statestore::{Error, OutboxRow};
use callboard_types::{
    ActorId, CallError, Durability, ErrorKind, Millis, actor_id::check_name,
    call_history::stored_type,
};

use super::control::Actors;
use crate::{convert::DEFAULT_SYSTEM, deliveries::Item};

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
        let in_use = |obstacle: &str| {
            let text = format!("type {name} cannot be removed: {obstacle}");
            Err(CallError::new(ErrorKind::IncompatibleType, text))
        };
        let flag = system_flag(system);
        let purge = format!("callboard purge --type {name}{flag}");
        if hosts > 0 {
            return in_use(&format!(
                "a host offers it. Stop its hosts, which `callboard hosts list{flag}` shows"
            ));
        }
        let stored = self.store.list(system, name, "", "", 1).await;
        if let Some(one) = stored.map_err(|error| store_unavailable(&error))?.first() {
            return in_use(&format!(
                "it still has a stored actor, {:?}. To delete all its actors and cancel the calls to them, run `{purge}`",
                one.id.key
            ));
        }
        let catalog = self.router.catalog_reader().load_full();
        let Some(known) = catalog.type_of(system, name) else { return Ok(()) };
        if known.definition.durability == Durability::Snapshot && known.active() > 0 {
            return in_use(
                "some of its actors are in memory and may not be saved yet. Wait for their idle timeout",
            );
        }
        for shard in (0..).take(known.view.shards.len()).map(|it| known.view.shard_id(it)) {
            let calls = self.store.inbox(&shard, 0, 1).await;
            if let Some(call) = calls.map_err(|error| store_unavailable(&error))?.first() {
                return in_use(&format!(
                    "a call to its actor {:?} was accepted and has not run yet. Start a host to run the call. To \
                     cancel all calls to the type's actors and delete them, run `{purge}`",
                    call.id.key
                ));
            }
            let outbox = self.store.outbox(&shard, (Millis(0), 0), Millis(i64::MAX), 1).await;
            if let Some(row) = outbox.map_err(|error| store_unavailable(&error))?.first() {
                return in_use(&undelivered(&known.view.actor_id(&row.key), row, &purge));
            }
        }
        Ok(())
    }

    /// Deletes the shard records of a removed type, so that outcomes are not retained for it. Also deletes its call history,
    /// which nothing would expire any more.
    ///
    /// # Errors
    /// Returns `StoreUnavailable`, after which the call can be retried.
    pub async fn forget_type(&self, system: &str, name: &str) -> Result<(), CallError> {
        let unavailable = |error| store_unavailable(&error);
        self.store.forget_shards(system, name).await.map_err(unavailable)?;
        let calls = stored_type(name);
        while self.store.expire_log(system, &calls, Millis(i64::MAX)).await.map_err(unavailable)? {}
        Ok(())
    }
}

fn system_flag(system: &str) -> String {
    if system == DEFAULT_SYSTEM { String::new() } else { format!(" --system {system}") }
}

/// Explains how to get rid of an outbox row. `purge` is the command that purges the sender's type.
fn undelivered(sender: &ActorId, row: &OutboxRow, purge: &str) -> String {
    let key = &sender.key;
    let item = Item::decode(&row.item);
    let target = match &item {
        Ok(Item::Call(call)) => Some((&*call.target.actor_type, &call.target.system)),
        _ => None,
    };
    match target {
        Some((name, _)) if item.as_ref().is_ok_and(Item::is_change) => format!(
            "the projection {name} has not applied a change of its actor {key:?} yet. Keep a host of {name} connected \
             until it has, or remove that type first"
        ),
        Some((name, system)) if *name == *sender.actor_type && *system == sender.system => format!(
            "its actor {key:?} has a pending timer or tell to the same type. To cancel all calls to the type's actors, \
             run `{purge}`"
        ),
        _ => format!(
            "a side effect of its actor {key:?} has not been delivered yet. It is delivered when it is due and its \
             target has a host. To cancel all side effects of the type's actors instead, run `{purge} --sent`"
        ),
    }
}

fn store_unavailable(error: &Error) -> CallError {
    CallError::new(ErrorKind::StoreUnavailable, format!("{error}. Nothing was removed; try again"))
}
