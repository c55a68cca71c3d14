//! The connections to the nodes of each ActorSystem, and the polling of their demand.

pub(crate) mod keys;

use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use callboard::{
    ClientOptions, Code, Connection, Transport,
    proto::control::v1::{
        GetClusterStatusRequest, GetClusterStatusResponse, GetDemandRequest, GetHealthRequest,
        HealthReport, Node, NodeState, cluster_service_client::ClusterServiceClient,
        demand_service_client::DemandServiceClient, node_service_client::NodeServiceClient,
    },
    raw::{Channel, Client},
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{Response, Status};

use crate::{
    clock::{self, Time},
    context::Key,
    demand::Demand,
    kubernetes::secret::Secret,
    names::Addresses,
    problem::{Problem, Result},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// This interval is the largest part of the operator's delay in starting a host.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// How many polls an unchanged kind of error keeps its message.
const ERROR_REFRESH_POLLS: u64 = 10;
/// How long nodes without a health report are not asked again. Each request adds a line to their audit log.
const HEALTH_RETRY_DELAY: Duration = Duration::from_secs(120);
const DEMAND_BYTES_MAX: usize = 64 << 20;

/// The last result of polling, or `None` before the first.
pub(crate) type Sample = Option<Result<Arc<Demand>>>;

#[derive(Default)]
pub(crate) struct Clusters(Mutex<HashMap<Key, Arc<Cluster>>>);

impl Clusters {
    pub(crate) fn get(&self, key: &Key) -> Option<Arc<Cluster>> {
        self.0.lock().get(key).cloned()
    }

    pub(crate) fn all(&self) -> HashMap<Key, Arc<Cluster>> {
        self.0.lock().clone()
    }

    /// Creates or updates a connection with the nodes' Secret. Also returns whether the CA has changed.
    pub(crate) fn connect(
        &self,
        key: Key,
        addresses: &Addresses,
        secret: &Secret,
    ) -> Result<(Arc<Cluster>, bool)> {
        let ca = secret.require("ca.crt")?;
        let tokens =
            [secret.require("adminKey")?].into_iter().chain(secret.get("previousAdminKey"));
        let tokens: Vec<String> = tokens.map(str::to_owned).collect();
        let cluster = Arc::clone(self.0.lock().entry(key).or_insert_with(|| {
            let link =
                Mutex::new(Link { ca: ca.to_owned(), tokens: tokens.clone(), ..Link::default() });
            let cluster = Arc::new(Cluster {
                url: addresses.url(),
                accepted_id: Mutex::default(),
                summary: Mutex::default(),
                health_due_at: Mutex::default(),
                link,
                keys: Mutex::default(),
                samples: watch::Sender::new(None),
            });
            tokio::spawn(poll(Arc::downgrade(&cluster)));
            cluster
        }));
        let mut link = cluster.link.lock();
        let has_new_ca = link.ca != ca;
        if has_new_ca || link.tokens != tokens {
            *link = Link { ca: ca.to_owned(), tokens, ..Link::default() };
        }
        drop(link);
        Ok((cluster, has_new_ca))
    }

    pub(crate) fn forget(&self, key: &Key) {
        self.0.lock().remove(key);
    }
}

pub(crate) struct Cluster {
    pub(crate) url: String,
    /// The id in the ActorSystem's status. No other cluster gets API keys.
    pub(crate) accepted_id: Mutex<Option<String>>,
    /// The last summary, or `None` if the nodes did not answer.
    pub(crate) summary: Mutex<Option<Summary>>,
    health_due_at: Mutex<Time>,
    link: Mutex<Link>,
    keys: Mutex<keys::KeyList>,
    samples: watch::Sender<Sample>,
}

/// The part of a cluster's state on which its ActorSystem depends. It does not change with the load or the time.
#[derive(Clone, PartialEq)]
pub(crate) struct Summary {
    cluster_id: String,
    leader: Option<u64>,
    /// Each node's id, whether it votes, and whether it is up.
    nodes: BTreeSet<(u64, bool, bool)>,
    /// The reasons in the health report, and whether each stops calls.
    problems: BTreeSet<(String, bool)>,
    /// Whether a backup can be restored, and the time of the newest one unless it is continuous.
    backup: Option<(bool, Option<i64>)>,
    /// The operator's API keys that are old enough to be revoked.
    pub(crate) keys: BTreeSet<String>,
}

#[derive(Default)]
struct Link {
    ca: String,
    /// The admin keys. There are two during a rotation, and each node accepts one of them.
    tokens: Vec<String>,
    /// The key to try first.
    preferred: Arc<AtomicUsize>,
    client: Option<Client>,
    /// The URL of the leader and a client for it, if `client` leads to another node.
    leader: Option<(String, Client)>,
}

impl Link {
    fn connect(&self, url: &str) -> callboard::Result<Client> {
        // Switching the key must keep the connection, because a new one may lead to a node with the other key.
        let tokens = self.tokens.clone();
        let preferred = Arc::clone(&self.preferred);
        let token = move || tokens[preferred.load(Ordering::Relaxed) % tokens.len()].clone();
        let connection = Connection::new(url).ca_pem(&self.ca).token_provider(token);
        Client::new(ClientOptions {
            connection,
            transport: Transport::Unary,
            timeout: REQUEST_TIMEOUT,
        })
    }

    fn leader_client(&mut self, url: String) -> callboard::Result<Client> {
        let client = match self.leader.take() {
            Some((known, client)) if known == url => client,
            _ => self.connect(&url)?,
        };
        self.leader = Some((url, client.clone()));
        Ok(client)
    }
}

impl Cluster {
    pub(crate) fn ca(&self) -> String {
        format!("{}\n", self.link.lock().ca)
    }

    pub(crate) fn samples(&self) -> watch::Receiver<Sample> {
        self.samples.subscribe()
    }

    /// Returns the last demand. Callers use its error to avoid waiting for nodes that are known to be unreachable.
    pub(crate) async fn demand(&self) -> Result<Arc<Demand>> {
        let sample = self.samples().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        sample
            .unwrap_or_else(|| Err(Problem::new("NodesUnreachable", "the ActorSystem was deleted")))
    }

    pub(crate) async fn status(&self) -> Result<GetClusterStatusResponse> {
        let status = self.rpc(GetClusterStatusRequest {}, |channel, request| async move {
            ClusterServiceClient::new(channel).get_cluster_status(request).await
        });
        Ok(status.await?)
    }

    /// Returns a node's health report, or `None` if the node's release has none.
    pub(crate) async fn health(&self) -> Result<Option<HealthReport>> {
        if clock::now() < *self.health_due_at.lock() {
            return Ok(None);
        }
        let answer = self.rpc(GetHealthRequest {}, |channel, request| async move {
            NodeServiceClient::new(channel).get_health(request).await
        });
        match answer.await {
            Err(error) if error.code() == Code::Unimplemented => {
                *self.health_due_at.lock() = clock::now() + HEALTH_RETRY_DELAY;
                Ok(None)
            }
            answer => Ok(answer?.health),
        }
    }

    /// Returns the health report of the leader, which is the node that takes the backups.
    pub(crate) async fn leader_health(&self) -> Result<HealthReport> {
        let send = |channel, request| async move {
            NodeServiceClient::new(channel).get_health(request).await
        };
        let answer = self.rpc(GetHealthRequest {}, send).await?;
        let status = answer.status.unwrap_or_default();
        if status.node_id == status.leader_id {
            return Ok(answer.health.unwrap_or_default());
        }
        let leader = status.nodes.iter().find(|it| it.node_id == status.leader_id);
        let leader =
            leader.ok_or_else(|| Problem::new("NodesUnreachable", "the cluster has no leader"))?;
        let client = self.link.lock().leader_client(format!("https://{}", leader.address))?;
        let answer = Box::pin(client.rpc(GetHealthRequest {}, &send)).await;
        if answer.is_err() {
            self.link.lock().leader = None;
        }
        Ok(answer?.health.unwrap_or_default())
    }

    pub(crate) async fn summarize(&self) -> Result<Summary> {
        self.demand().await?;
        let status = self.status().await?;
        let HealthReport { mut problems, mut backup, .. } =
            self.health().await?.unwrap_or_default();
        if backup.is_some() && status.node_id != status.leader_id {
            let report = self.leader_health().await.unwrap_or_default();
            problems.extend(report.problems);
            backup = report.backup;
        }
        Ok(Summary {
            cluster_id: status.cluster_id,
            leader: (status.leader_answered && status.lease_held).then_some(status.leader_id),
            nodes: status.nodes.iter().map(|it| (it.node_id, it.voter, is_up(it))).collect(),
            problems: problems.into_iter().map(|it| (it.reason, it.blocking)).collect(),
            backup: backup.map(|it| (it.latest_ms > 0, (!it.continuous).then_some(it.latest_ms))),
            keys: keys::settled(self).await?,
        })
    }

    /// Fails if the nodes belong to a cluster that the ActorSystem has not accepted.
    async fn check_accepted(&self) -> Result<()> {
        let id = self.status().await?.cluster_id;
        if self.accepted_id.lock().as_ref() == Some(&id) {
            return Ok(());
        }
        let message =
            format!("the nodes belong to cluster {id}, which the ActorSystem has not accepted");
        Err(Problem::progress("WaitingForActorSystem", message))
    }

    /// Calls a method of a generated gRPC client. If the admin key is rejected, retries once with the next key.
    pub(crate) async fn rpc<Q: Clone, T, F>(
        &self,
        request: Q,
        send: impl Fn(Channel, Q) -> F,
    ) -> callboard::Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut has_retried = false;
        loop {
            let (client, index) = self.client()?;
            let result = Box::pin(client.rpc(request.clone(), &send)).await;
            let mut link = self.link.lock();
            match result.as_ref().map_err(callboard::Error::code) {
                Err(Code::Unauthenticated) if !has_retried => {
                    link.preferred.store(index + 1, Ordering::Relaxed);
                    has_retried = true;
                    continue;
                }
                // The connection may lead to a Pod that has vanished without closing it.
                Err(Code::DeadlineExceeded | Code::Unavailable) => link.client = None,
                _ => {}
            }
            return result;
        }
    }

    /// Returns a client, and the index of the admin key that it uses.
    fn client(&self) -> callboard::Result<(Client, usize)> {
        let mut link = self.link.lock();
        let index = link.preferred.load(Ordering::Relaxed);
        if let Some(client) = &link.client {
            return Ok((client.clone(), index));
        }
        let client = link.connect(&self.url)?;
        Ok((link.client.insert(client).clone(), index))
    }
}

pub(crate) fn is_up(node: &Node) -> bool {
    node.state() != NodeState::Down && !node.unresponsive
}

/// Turns the error for a missing type, system or schedule into an empty response.
pub(crate) fn or_missing<T: Default>(result: callboard::Result<T>) -> Result<T> {
    match result {
        Err(error) if error.code() == Code::NotFound => Ok(T::default()),
        result => Ok(result?),
    }
}

async fn poll(cluster: Weak<Cluster>) {
    let mut polls = 0_u64;
    while let Some(cluster) = cluster.upgrade() {
        let demand = cluster.rpc(GetDemandRequest {}, |channel, request| async move {
            DemandServiceClient::new(channel)
                .max_decoding_message_size(DEMAND_BYTES_MAX)
                .get_demand(request)
                .await
        });
        let sample =
            demand.await.map(|it| Arc::new(it.into())).map_err(|error| match error.code() {
                Code::Unimplemented => Problem::new(
                    "NodesTooOld",
                    "the operator needs nodes of version 0.1.0 or later",
                ),
                _ => Problem::from(error),
            });
        if sample.is_err() {
            // The cluster may return with other keys, for example from a backup.
            *cluster.keys.lock() = keys::KeyList::default();
        }
        // The wording of an error can vary between attempts, and each new message would rewrite every status.
        cluster.samples.send_modify(|last| match (&*last, &sample) {
            (Some(Err(old)), Err(new))
                if old.reason == new.reason && !polls.is_multiple_of(ERROR_REFRESH_POLLS) => {}
            _ => *last = Some(sample),
        });
        polls += 1;
        drop(cluster);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
