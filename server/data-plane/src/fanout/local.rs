//! Delivers a message on this node: to its subscribed clients, and to its shards, which record it or push it to their
//! active actors.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::settings::Deliver;
use tokio::sync::oneshot;

use super::Subscribers;
use crate::{
    catalog::{CatalogReader, TypeShard},
    channels::message::{Publication, subscriptions},
    workers::{BroadcastReceipt, Message, WorkerBroadcast, Workers},
};

/// Shard numbers, by type name.
pub(super) type Shards = BTreeMap<Arc<str>, Vec<u32>>;

/// The result of delivering a message to a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NodeReceipt {
    /// The shards that have durably recorded the message.
    pub recorded: Shards,
    /// The shards that have reached their limit of undelivered messages.
    pub full: Shards,
}

/// The receiving side of the fan-out on this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LocalDelivery {
    subscribers: Subscribers,
    catalog: CatalogReader,
    workers: Workers,
}

impl LocalDelivery {
    /// Creates the receiving side for these subscribers and workers.
    #[must_use]
    pub fn new(subscribers: Subscribers, catalog: CatalogReader, workers: Workers) -> Self {
        Self { subscribers, catalog, workers }
    }

    /// Returns the subscribed clients.
    #[must_use]
    pub fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    /// Delivers a message to local subscribers and to the given shards. Dropping the future stops the wait but does not
    /// undo the delivery.
    pub async fn deliver(&self, message: &Arc<Publication>, shards: &Shards) -> NodeReceipt {
        self.subscribers.publish(message);
        let mut node_receipt = NodeReceipt::default();
        if shards.is_empty() {
            return node_receipt;
        }
        let catalog = self.catalog.load_full();
        let mut names = BTreeMap::new();
        let mut record = Vec::new();
        let mut push = Vec::new();
        for (name, numbers) in shards {
            let Some(found) = catalog.type_of(&message.system, name) else { continue };
            let id = found.view.id;
            names.insert(id, Arc::clone(name));
            let listens = |how| subscriptions(found, &message.channel, how).next().is_some();
            let valid_numbers =
                numbers.iter().filter(|number| (**number as usize) < found.view.shards.len());
            let places = valid_numbers.map(|number| (id, *number));
            if listens(Deliver::Active) {
                push.extend(places.clone());
            }
            if listens(Deliver::Every) {
                record.extend(places);
            } else {
                // The type has no subscription for all actors, so there is nothing to record.
                node_receipt.recorded.insert(Arc::clone(name), numbers.clone());
            }
        }
        let push =
            if push.is_empty() { push } else { self.subscribers.mark_pushed(message, &push) };
        for receipt in self.ask_workers(message, &record, &push).await {
            put(&mut node_receipt.recorded, &names, &receipt.recorded);
            put(&mut node_receipt.full, &names, &receipt.full);
        }
        node_receipt
    }

    async fn ask_workers(
        &self,
        message: &Arc<Publication>,
        record: &[TypeShard],
        push: &[TypeShard],
    ) -> Vec<BroadcastReceipt> {
        let mut waiting = Vec::new();
        for worker in 0..self.workers.count() {
            let of_worker = |places: &[TypeShard]| -> Vec<TypeShard> {
                let worker_places =
                    places.iter().filter(|(id, at)| self.workers.of(*id, *at) == worker);
                worker_places.copied().collect()
            };
            let record = of_worker(record);
            let push = of_worker(push);
            if record.is_empty() && push.is_empty() {
                continue;
            }
            let (to, receipt) = oneshot::channel();
            let broadcast = WorkerBroadcast { message: Arc::clone(message), record, push, to };
            self.workers.send(worker, Message::Broadcast(broadcast)).await;
            waiting.push(receipt);
        }
        let mut answers = Vec::with_capacity(waiting.len());
        for receipt in waiting {
            answers.push(receipt.await.unwrap_or_default());
        }
        answers
    }
}

fn put(into: &mut Shards, names: &BTreeMap<u32, Arc<str>>, places: &[TypeShard]) {
    for (id, number) in places {
        if let Some(name) = names.get(id) {
            into.entry(Arc::clone(name)).or_default().push(*number);
        }
    }
}
