//! Lets HTTP requests, cursors and reports find a running connector by its name.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use callboard_connect_api::Connector;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::{
    broker::Webhook, event::Event, monitor::Monitor, routing::Router,
    schema_registry::SchemaRegistry,
};

/// The parts of a connector that other tasks use. They outlive changes to its definition.
pub(crate) struct Handle {
    pub(crate) monitor: Monitor,
    /// The current router of a source, once its target is registered.
    pub(crate) router: watch::Sender<Option<Arc<Router>>>,
    /// The schema registry of a source that has one.
    pub(crate) schemas: watch::Sender<Option<Arc<SchemaRegistry>>>,
    /// The receiver of HTTP requests, while a webhook is running.
    pub(crate) endpoint: watch::Sender<Endpoint>,
}

/// The handles of the connectors, by name.
#[derive(Default)]
pub(crate) struct Directory(Mutex<BTreeMap<String, Arc<Handle>>>);

impl Directory {
    pub(crate) fn get(&self, name: &str) -> Option<Arc<Handle>> {
        self.0.lock().get(name).cloned()
    }

    pub(crate) fn all(&self) -> BTreeMap<String, Arc<Handle>> {
        self.0.lock().clone()
    }

    pub(crate) fn get_or_create(&self, name: &str, changed: &Arc<Notify>) -> Arc<Handle> {
        Arc::clone(self.0.lock().entry(name.to_owned()).or_insert_with(|| {
            Arc::new(Handle {
                monitor: Monitor::new(name, Arc::clone(changed)),
                router: Default::default(),
                schemas: Default::default(),
                endpoint: Default::default(),
            })
        }))
    }

    pub(crate) fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.0.lock().retain(|name, _| keep(name));
    }
}

/// The events of one request. Dropping it tells the request that they may not be stored.
pub(crate) struct Submission {
    pub(crate) events: Vec<Event>,
    pub(crate) reply: oneshot::Sender<()>,
    /// Keeps the request counted against the memory limit, even if its sender has stopped waiting.
    pub(crate) _body: Bytes,
}

/// The receiver of a connector's HTTP requests.
#[derive(Clone, Default)]
pub(crate) enum Endpoint {
    /// The connector is not a webhook.
    #[default]
    None,
    Starting,
    Open(Arc<dyn Webhook>, mpsc::Sender<Submission>),
}

impl Endpoint {
    pub(crate) fn before_start(connector: &Connector) -> Self {
        if connector.broker == "webhook" { Self::Starting } else { Self::None }
    }
}
