//! Watches the custom resources, and the objects and Pods that the operator has created.

use std::{collections::HashMap, sync::Arc};

use futures::{Stream, StreamExt, future::ready, stream::select_all};
use kube::{
    Api, Client, ResourceExt,
    api::DynamicObject,
    runtime::{
        WatchStreamExt,
        reflector::{ObjectRef, Store, store::Writer},
        watcher::{self, Event},
    },
};
use serde_json::json;

use super::kind::Kind;
use crate::names::{COMPONENT, MANAGED_BY, OPERATOR, Owner, hash};

/// The number of objects per page of the first list. A small page limits the peak memory use.
const PAGE_SIZE: u32 = 50;

pub(crate) struct Cache(HashMap<Kind, Store<DynamicObject>>);

/// A change that the cache already contains.
pub(crate) struct Change {
    pub(crate) kind: Kind,
    pub(crate) old: Option<Arc<DynamicObject>>,
    pub(crate) new: Option<Arc<DynamicObject>>,
}

impl Cache {
    /// Returns a cache, and the stream that must be polled to fill it.
    pub(crate) fn watch(
        client: &Client,
        namespace: Option<&str>,
    ) -> (Self, impl Stream<Item = Change> + use<>) {
        let mut stores = HashMap::new();
        let mut streams = Vec::new();
        for kind in Kind::CUSTOM.into_iter().chain(Kind::OWNED).chain([Kind::Pod]) {
            let api = match namespace {
                Some(namespace) => {
                    Api::namespaced_with(client.clone(), namespace, &kind.resource())
                }
                None => Api::all_with(client.clone(), &kind.resource()),
            };
            let mut config = watcher::Config::default().page_size(PAGE_SIZE);
            if !Kind::CUSTOM.contains(&kind) {
                config = config.labels(&format!("{MANAGED_BY}={OPERATOR}"));
            }
            let mut writer = Writer::new(kind.resource());
            stores.insert(kind, writer.as_reader());
            let changes = watcher::watcher(api, config)
                .default_backoff()
                .modify(move |object| summarize(kind, object))
                .filter_map(move |event| {
                    ready(
                        event
                            .inspect_err(|error| tracing::warn!(?kind, %error, "cannot watch"))
                            .ok(),
                    )
                })
                .flat_map(move |event| futures::stream::iter(store(kind, &mut writer, &event)));
            streams.push(changes.boxed());
        }
        (Self(stores), select_all(streams))
    }

    /// Returns when every kind has been listed once.
    pub(crate) async fn filled(&self) {
        for store in self.0.values() {
            // This fails only if the stream was dropped, which also ends the caller.
            let _ = store.wait_until_ready().await;
        }
    }

    pub(crate) fn store(&self, kind: Kind) -> Store<DynamicObject> {
        self.0[&kind].clone()
    }

    pub(crate) fn get(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> Option<Arc<DynamicObject>> {
        self.0[&kind].get(&ObjectRef::new_with(name, kind.resource()).within(namespace))
    }

    pub(crate) fn list(&self, kind: Kind, namespace: &str) -> Vec<Arc<DynamicObject>> {
        self.0[&kind].state_filter(|it| it.metadata.namespace.as_deref() == Some(namespace))
    }

    /// Returns the objects of one component of a resource, ordered by name.
    pub(crate) fn of(&self, kind: Kind, owner: &Owner, component: &str) -> Vec<Arc<DynamicObject>> {
        let mut objects = self.list(kind, &owner.namespace);
        objects.retain(|it| {
            owner.matches(it.labels())
                && it.labels().get(COMPONENT).is_some_and(|it| it == component)
        });
        objects.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
        objects
    }
}

/// Applies an event to the store, and returns the changes.
fn store(
    kind: Kind,
    writer: &mut Writer<DynamicObject>,
    event: &Event<DynamicObject>,
) -> Vec<Change> {
    let reader = writer.as_reader();
    let key = |object: &DynamicObject| ObjectRef::from_obj_with(object, kind.resource());
    let affected = || match event {
        Event::Apply(object) | Event::Delete(object) => {
            reader.get(&key(object)).into_iter().collect()
        }
        // A new list replaces the whole store, without events for the objects that were deleted in the meantime.
        Event::InitDone => reader.state(),
        Event::Init | Event::InitApply(_) => Vec::new(),
    };
    let mut before: HashMap<_, _> = affected().into_iter().map(|old| (old.uid(), old)).collect();
    writer.apply_watcher_event(event);
    let updated = affected().into_iter().map(|new| Change {
        kind,
        old: before.remove(&new.uid()),
        new: Some(new),
    });
    let updated: Vec<Change> = updated.collect();
    before
        .into_values()
        .map(|old| Change { kind, old: Some(old), new: None })
        .chain(updated)
        .collect()
}

/// Drops the parts of an object that the operator does not read. A fingerprint replaces the spec.
pub(super) fn summarize(kind: Kind, object: &mut DynamicObject) {
    object.metadata.managed_fields = None;
    object.annotations_mut().remove("kubectl.kubernetes.io/last-applied-configuration");
    let data = &object.data;
    let metadata = &object.metadata;
    if kind == Kind::Pod {
        object.data = json!({"status": data["status"]});
    } else if Kind::OWNED.contains(&kind) {
        let fingerprint =
            hash(&json!([data["spec"], data["data"], metadata.labels, metadata.owner_references]));
        object.data = json!({"fingerprint": fingerprint, "replicas": data["spec"]["replicas"], "status": data["status"]});
    }
}
