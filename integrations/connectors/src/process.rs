//! The values that all connectors of a process share.

use std::{collections::HashMap, sync::Arc, time::Duration};

use callboard::Host;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::{
    actors::{self, cursor, status::Share},
    cluster::Cluster,
    directory::Directory,
    error::{Error, Result},
    policy::Policy,
};

const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Process {
    /// The name of this process among the others.
    pub(crate) name: String,
    pub(crate) cluster: Cluster,
    pub(crate) policy: Arc<Policy>,
    pub(crate) directory: Arc<Directory>,
    /// This process's share of the work. It is the default while the cluster cannot be reached.
    pub(crate) share: watch::Sender<Share>,
    /// Wakes the supervisor, because a definition or a connector's state has changed.
    pub(crate) changed: Arc<Notify>,
    /// The host of the cursors of each system.
    cursor_hosts: Mutex<HashMap<String, Host>>,
}

impl Process {
    pub(crate) fn new(name: String, cluster: Cluster, policy: Policy) -> Arc<Self> {
        Arc::new(Self {
            name,
            cluster,
            policy: Arc::new(policy),
            directory: Arc::default(),
            share: watch::Sender::default(),
            changed: Arc::default(),
            cursor_hosts: Mutex::default(),
        })
    }

    pub(crate) fn is_connected(&self) -> bool {
        *self.share.borrow() != Share::default()
    }

    /// Makes this process a host of a system's cursors, unless it already is one.
    pub(crate) async fn host_cursors(&self, system: &str) -> Result<()> {
        let host = {
            let mut hosts = self.cursor_hosts.lock();
            if !hosts.contains_key(system) {
                let options = actors::host_options(self.cluster.connection.clone());
                let handler = Arc::new(cursor::Cursors(Arc::clone(&self.directory)));
                hosts.insert(
                    system.into(),
                    Host::start(options, vec![cursor::registration(system)], handler)?,
                );
            }
            hosts[system].clone()
        };
        registered(&host).await.inspect_err(|_| drop(self.cursor_hosts.lock().remove(system)))
    }

    pub(crate) async fn drain_cursors(&self) {
        let hosts = std::mem::take(&mut *self.cursor_hosts.lock());
        futures::future::join_all(hosts.values().map(Host::drain)).await;
    }
}

/// Waits for a host's registration. The SDK alone would wait without a limit.
pub(crate) async fn registered(host: &Host) -> Result<()> {
    let result =
        tokio::time::timeout(REGISTRATION_TIMEOUT, host.registered()).await.map_err(|_| {
            Error::Node(format!(
                "cannot connect to Callboard: {}",
                host.health().reason.unwrap_or_default()
            ))
        })?;
    Ok(result?)
}
