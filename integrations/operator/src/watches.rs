//! Fills the caches, and queues the resources that a change in Kubernetes or in a Callboard cluster affects.

use std::time::Duration;

use futures::{
    StreamExt,
    future::{join_all, ready},
};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{Resource, ResourceExt, core::PartialObjectMeta, runtime::watcher::Event};

use crate::{
    context::{Context, Tracked, key},
    host::Hosts,
    kubernetes::cache::{Cache, Kind, events, events_while_allowed},
    names::{HOST_LABEL, KEY_ANNOTATION, MANAGED_BY, OPERATOR, SYSTEM_LABEL},
    resources::{Custom, Spec, system::System},
};

/// How often the nodes are asked for their members, their health and their keys. They have no API for watching these.
const CLUSTER_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How often Secrets are read again if the operator may not watch them.
const SECRET_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// After this many polls, the operator tries to watch Secrets again.
const SECRET_POLLS_MAX: usize = 20;

pub(crate) struct Watches<'a> {
    pub(crate) cx: &'a Context,
    /// `None` stands for all namespaces.
    pub(crate) namespace: Option<&'a str>,
}

impl Watches<'_> {
    pub(crate) async fn run(&self, hosts: &Hosts) {
        let cx = self.cx;
        let kubernetes = &cx.kubernetes;
        tokio::join!(
            self.custom(&cx.systems, |old, new| self.on_system(old, new)),
            self.custom(&cx.hosts, |old, new| {
                if let Some(old) = deleted(old, new) {
                    hosts.forget(&key(old));
                    // The ActorSystem revokes the host's key.
                    cx.systems.wake_namespace(&key(old).0);
                }
            }),
            self.custom(&cx.activators, |old, new| {
                // The ActorSystem removes the schedules and connectors that are no longer declared.
                if let Some(activator) = changed(old, new, |it| it.metadata.generation) {
                    cx.systems.wake_namespace(&key(activator).0);
                }
            }),
            self.owned(&kubernetes.autoscalers, |_| {}),
            self.owned(&kubernetes.budgets, |_| {}),
            self.owned(&kubernetes.config_maps, |_| {}),
            self.owned(&kubernetes.deployments, |_| {}),
            self.owned(&kubernetes.pods, |pod: &mut Pod| pod.spec = None),
            self.owned(&kubernetes.services, |_| {}),
            self.owned(&kubernetes.stateful_sets, |_| {}),
            self.secrets(),
            self.clusters(),
        );
    }

    async fn custom<S: Spec>(
        &self,
        tracked: &Tracked<S>,
        on_change: impl Fn(Option<&Custom<S>>, Option<&Custom<S>>),
    ) {
        let mut events = events(&self.cx.kubernetes.client, self.namespace, None);
        while let Some(event) = events.next().await {
            tracked.cache.update(&event, |old, new| {
                // A write of the status must not cause another reconciliation.
                let inputs = |it: &Custom<S>| (it.metadata.generation, it.annotations().clone());
                if let Some(object) = changed(old, new, inputs) {
                    tracked.wake(key(object));
                }
                if let Some(old) = deleted(old, new) {
                    let key = key(old);
                    tracked.histories.lock().remove(&key);
                    let labels = [Custom::<S>::kind(&()).into_owned(), key.0, key.1];
                    // This fails only if the resource has no such metric.
                    let _ = self.cx.telemetry.resource_ready.remove_label_values(&labels);
                }
                on_change(old, new);
            });
        }
    }

    fn on_system(&self, old: Option<&System>, new: Option<&System>) {
        let cx = self.cx;
        if let Some(old) = deleted(old, new) {
            cx.clusters.forget(&key(old));
        }
        let inputs = |System { metadata, status, .. }: &System| {
            (metadata.generation, status.cluster_id.clone(), status.image.clone(), status.is_down())
        };
        if let Some(system) = changed(old, new, inputs) {
            cx.wake_dependents(&key(system).0);
        }
        // Two ActorSystems must not have the same cluster.
        if changed(old, new, |it| it.status.cluster_id.clone()).is_some() {
            cx.systems.wake_everywhere();
        }
    }

    /// Watches the objects that the operator has created. `trim` drops the parts that it does not read.
    async fn owned<K: Kind>(&self, cache: &Cache<K>, trim: fn(&mut K)) {
        let cx = self.cx;
        let labels = format!("{MANAGED_BY}={OPERATOR}");
        let on_change = |old: Option<&K>, new: Option<&K>| {
            for object in old.into_iter().chain(new) {
                let namespace = object.namespace().unwrap_or_default();
                let owner = |label| Some((namespace.clone(), object.labels().get(label)?.clone()));
                owner(SYSTEM_LABEL).into_iter().for_each(|key| cx.systems.wake(key));
                owner(HOST_LABEL).into_iter().for_each(|key| cx.hosts.wake(key));
                // This may have been the last Pod with a key that has been replaced.
                if new.is_none() && object.annotations().contains_key(KEY_ANNOTATION) {
                    cx.systems.wake_namespace(&namespace);
                }
            }
        };
        let mut events = events(&cx.kubernetes.client, self.namespace, Some(&labels));
        while let Some(event) = events.next().await {
            cache.update(&event.modify(trim), on_change);
        }
    }

    /// Watches only the metadata of Secrets, and stores none of it.
    async fn secrets(&self) {
        let cx = self.cx;
        let wake_all = || {
            cx.systems.wake_everywhere();
            cx.hosts.wake_everywhere();
        };
        let on_event = |event: Event<PartialObjectMeta<Secret>>| match event {
            Event::Apply(secret) | Event::Delete(secret) => {
                let (namespace, name) = key(&secret);
                // A generated Secret has its owner's name, and a suffix of one word.
                if let Some((owner, _)) = name.rsplit_once('-') {
                    cx.systems.wake((namespace.clone(), owner.to_owned()));
                    cx.hosts.wake((namespace.clone(), owner.to_owned()));
                }
                for system in cx.systems.cache.list(&namespace) {
                    if system.spec.as_ref().is_ok_and(|spec| spec.names_secret(&name)) {
                        cx.systems.wake(key(&*system));
                    }
                }
            }
            // Any Secret may have changed while there was no watch.
            Event::InitDone => wake_all(),
            Event::Init | Event::InitApply(_) => {}
        };
        loop {
            let events = events_while_allowed(&cx.kubernetes.client, self.namespace);
            events.map(on_event).for_each(ready).await;
            tracing::info!(interval = ?SECRET_POLL_INTERVAL, "the operator may not watch Secrets, so it polls them");
            for _ in 0..SECRET_POLLS_MAX {
                tokio::time::sleep(SECRET_POLL_INTERVAL).await;
                wake_all();
            }
        }
    }

    async fn clusters(&self) {
        let cx = self.cx;
        loop {
            tokio::time::sleep(CLUSTER_POLL_INTERVAL).await;
            let polls = cx.clusters.all().into_iter().map(|(key, cluster)| async move {
                let new = Box::pin(cluster.summarize()).await.ok();
                let old = std::mem::replace(&mut *cluster.summary.lock(), new.clone());
                // The nodes answer again, or a key is gone and its host needs a new one.
                let old_keys = old.as_ref().map(|it| &it.keys);
                if new
                    .as_ref()
                    .is_some_and(|new| old_keys.is_none_or(|it| !it.is_subset(&new.keys)))
                {
                    cx.wake_dependents(&key.0);
                }
                // A reconciliation may have reached the nodes between two failed polls.
                let system = cx.systems.cache.get(&key.0, &key.1);
                let shows_leader = system.is_some_and(|it| it.status.leader.is_some());
                if old != new || (new.is_none() && shows_leader) {
                    cx.systems.wake(key);
                }
            });
            join_all(polls).await;
        }
    }
}

fn deleted<'a, K>(old: Option<&'a K>, new: Option<&K>) -> Option<&'a K> {
    old.filter(|_| new.is_none())
}

/// Returns the object if it was created or deleted, or if this part of it has changed.
fn changed<'a, K, T: PartialEq>(
    old: Option<&'a K>,
    new: Option<&'a K>,
    part: impl Fn(&K) -> T,
) -> Option<&'a K> {
    new.or(old).filter(|_| old.map(&part) != new.map(&part))
}
