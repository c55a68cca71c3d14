//! The local copy of the objects of one kind, which a watch keeps up to date.

use std::{collections::HashMap, fmt::Debug, sync::Arc};

use futures::{StreamExt, future::ready, stream::BoxStream};
use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Client, Resource, ResourceExt,
    runtime::{
        WatchStreamExt,
        reflector::{ObjectRef, Store, store::Writer},
        watcher::{self, Event},
    },
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::names::{COMPONENT, Owner};

/// The number of objects per page of the first list. A small page limits the peak memory use.
const PAGE_SIZE: u32 = 50;

/// A type of object that lives in a namespace.
pub(crate) trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Kind for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// Returns the API for one namespace, or for all of them.
fn api<K: Kind>(client: &Client, namespace: Option<&str>) -> Api<K> {
    namespace.map_or_else(|| Api::all(client.clone()), |it| Api::namespaced(client.clone(), it))
}

/// Watches the objects with these labels in one namespace, or in all of them. Errors are logged and retried.
pub(crate) fn events<K: Kind>(
    client: &Client,
    namespace: Option<&str>,
    labels: Option<&str>,
) -> BoxStream<'static, Event<K>> {
    without_errors(watch(client, namespace, labels))
}

/// Watches all objects, like [`events`]. The stream ends if the operator lacks or loses the permission.
pub(crate) fn events_while_allowed<K: Kind>(
    client: &Client,
    namespace: Option<&str>,
) -> BoxStream<'static, Event<K>> {
    let results = watch(client, namespace, None);
    without_errors(results.take_while(|it| ready(!it.as_ref().is_err_and(is_forbidden))).boxed())
}

fn is_forbidden(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status) => status.code == 403,
        _ => false,
    }
}

type Watch<K> = BoxStream<'static, watcher::Result<Event<K>>>;

fn watch<K: Kind>(client: &Client, namespace: Option<&str>, labels: Option<&str>) -> Watch<K> {
    let mut config = watcher::Config::default().page_size(PAGE_SIZE);
    config.label_selector = labels.map(str::to_owned);
    let events = watcher::watcher(api(client, namespace), config).default_backoff().modify(
        |object: &mut K| {
            object.meta_mut().managed_fields = None;
            object.annotations_mut().remove("kubectl.kubernetes.io/last-applied-configuration");
        },
    );
    events.boxed()
}

fn without_errors<K: Kind>(events: Watch<K>) -> BoxStream<'static, Event<K>> {
    let log =
        |error: &watcher::Error| tracing::warn!(kind = &*K::kind(&()), %error, "cannot watch");
    events.filter_map(move |event| ready(event.inspect_err(log).ok())).boxed()
}

pub(crate) struct Cache<K: Kind> {
    pub(crate) store: Store<K>,
    writer: Mutex<Writer<K>>,
}

impl<K: Kind> Default for Cache<K> {
    fn default() -> Self {
        let writer = Writer::default();
        Self { store: writer.as_reader(), writer: Mutex::new(writer) }
    }
}

impl<K: Kind> Cache<K> {
    /// Applies an event, and then passes the old and the new state of each affected object to `on_change`.
    pub(crate) fn update(&self, event: &Event<K>, on_change: impl Fn(Option<&K>, Option<&K>)) {
        let affected = || match event {
            Event::Apply(object) | Event::Delete(object) => {
                Vec::from_iter(self.store.get(&ObjectRef::from_obj(object)))
            }
            // A new list replaces the whole store, without events for the objects that were deleted in the meantime.
            Event::InitDone => self.store.state(),
            Event::Init | Event::InitApply(_) => Vec::new(),
        };
        let mut before: HashMap<_, _> = affected().into_iter().map(|it| (it.uid(), it)).collect();
        self.writer.lock().apply_watcher_event(event);
        let updated: Vec<_> =
            affected().into_iter().map(|it| (before.remove(&it.uid()), it)).collect();
        before.values().for_each(|old| on_change(Some(old), None));
        updated.iter().for_each(|(old, new)| on_change(old.as_deref(), Some(new)));
    }

    /// Returns when the objects have been listed once.
    pub(crate) async fn filled(&self) {
        // This fails only if the writer was dropped, and the cache owns it.
        let _ = self.store.wait_until_ready().await;
    }

    pub(crate) fn get(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        self.store.get(&ObjectRef::new(name).within(namespace))
    }

    pub(crate) fn list(&self, namespace: &str) -> Vec<Arc<K>> {
        self.store.state_filter(|it| it.meta().namespace.as_deref() == Some(namespace))
    }

    /// Returns the objects of one component of a resource, ordered by name.
    pub(crate) fn component(&self, owner: &Owner, component: &str) -> Vec<Arc<K>> {
        let mut objects = self.list(&owner.namespace);
        objects.retain(|it| {
            owner.matches(it.labels())
                && it.labels().get(COMPONENT).is_some_and(|it| it == component)
        });
        objects.sort_by(|a, b| a.meta().name.cmp(&b.meta().name));
        objects
    }
}
