//! Delivers a message on this node: to its subscribed clients, and to its shards, which record it or push it to their
//! active actors.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::settings::Deliver;
use tokio::sync::oneshot;

use super::Listeners;
use crate::{
    catalog::{CatalogReader, Place},
    channels::message::{Said, subscriptions},
    workers::{HeardHere, Message, SaidHere, Workers},
};

/// Shard numbers, by type name.
pub(super) type Shards = BTreeMap<Arc<str>, Vec<u32>>;

/// The result of delivering a message to a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// The shards that have durably recorded the message.
    pub recorded: Shards,
    /// The shards that have reached their limit of undelivered messages.
    pub full: Shards,
}

/// The receiving side of the fan-out on this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Local {
    listeners: Listeners,
    catalog: CatalogReader,
    workers: Workers,
}

impl Local {
    /// Creates the receiving side for these subscribers and workers.
    #[must_use]
    pub fn new(listeners: Listeners, catalog: CatalogReader, workers: Workers) -> Self {
        Self { listeners, catalog, workers }
    }

    /// Returns the subscribed clients.
    #[must_use]
    pub fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// Delivers a message to local subscribers and to the given shards. Dropping the future stops the wait but does not
    /// undo the delivery.
    pub async fn take(&self, said: &Arc<Said>, shards: &Shards) -> Taken {
        self.listeners.hear(said);
        let mut taken = Taken::default();
        if shards.is_empty() {
            return taken;
        }
        let catalog = self.catalog.load_full();
        let (mut names, mut record, mut push) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (name, numbers) in shards {
            let Some(found) = catalog.type_of(&said.system, name) else { continue };
            let id = found.view.id;
            names.insert(id, Arc::clone(name));
            let listens = |how| subscriptions(found, &said.channel, how).next().is_some();
            let known =
                numbers.iter().filter(|number| (**number as usize) < found.view.shards.len());
            let places = known.map(|number| (id, *number));
            if listens(Deliver::Active) {
                push.extend(places.clone());
            }
            if listens(Deliver::Every) {
                record.extend(places);
            } else {
                // The type has no subscription for all actors, so there is nothing to record.
                taken.recorded.insert(Arc::clone(name), numbers.clone());
            }
        }
        let push = if push.is_empty() { push } else { self.listeners.push(said, &push) };
        for heard in self.ask_workers(said, &record, &push).await {
            put(&mut taken.recorded, &names, &heard.recorded);
            put(&mut taken.full, &names, &heard.full);
        }
        taken
    }

    async fn ask_workers(
        &self,
        said: &Arc<Said>,
        record: &[Place],
        push: &[Place],
    ) -> Vec<HeardHere> {
        let mut waiting = Vec::new();
        for worker in 0..self.workers.count() {
            let of_worker = |places: &[Place]| -> Vec<Place> {
                let mine = places.iter().filter(|(id, at)| self.workers.of(*id, *at) == worker);
                mine.copied().collect()
            };
            let (record, push) = (of_worker(record), of_worker(push));
            if record.is_empty() && push.is_empty() {
                continue;
            }
            let (to, heard) = oneshot::channel();
            let here = SaidHere { said: Arc::clone(said), record, push, to };
            self.workers.send(worker, Message::Said(here)).await;
            waiting.push(heard);
        }
        let mut answers = Vec::with_capacity(waiting.len());
        for heard in waiting {
            answers.push(heard.await.unwrap_or_default());
        }
        answers
    }
}

fn put(into: &mut Shards, names: &BTreeMap<u32, Arc<str>>, places: &[Place]) {
    for (id, number) in places {
        if let Some(name) = names.get(id) {
            into.entry(Arc::clone(name)).or_default().push(*number);
        }
    }
}
