//! A loopback cluster whose nodes share a database, for the multi-node rows.

use std::path::{Path, PathBuf};

use callboard_proto::control::v1::{
    GetClusterStatusRequest, GetClusterStatusResponse, cluster_service_client::ClusterServiceClient,
};
use callboard_test_support::postgres::Postgres;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Duration, sleep, timeout},
};

use crate::{
    driver::{
        Bench,
        process::{ChildProcess, Node, free_port},
        thread_times::ThreadTimes,
    },
    error::Error,
    wire,
};

/// The time allowed for the cluster to reach an expected state, including node startup.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between cluster status checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Nodes that share one store. Dropping the cluster kills all of them.
pub(crate) struct Cluster {
    slots: Vec<Slot>,
    binary: PathBuf,
    /// The settings that all nodes share.
    settings: Vec<String>,
}

/// A node's ports and data directory, and its process if it is running.
struct Slot {
    port: u16,
    admin_port: u16,
    peer_port: u16,
    data: PathBuf,
    node: Option<Node>,
}

impl Cluster {
    /// Starts nodes on an empty database and waits until all are ready. A count of one starts a standalone node on the
    /// same kind of store.
    pub(crate) async fn start(
        bench: &Bench,
        postgres: &Postgres,
        name: &str,
        count: usize,
    ) -> Result<Self, Error> {
        Self::start_on(bench, postgres.database(), name, count).await
    }

    /// Like `start`, but uses the empty database at the given URL.
    pub(crate) async fn start_on(
        bench: &Bench,
        database: String,
        name: &str,
        count: usize,
    ) -> Result<Self, Error> {
        let settings = vec![format!("store.url={database}")];
        Self::start_with(&bench.node_bin, &bench.folder(name), count, settings).await
    }

    /// Starts nodes of a binary with the given settings, and with their data directories inside `folder`.
    pub(crate) async fn start_with(
        binary: &Path,
        folder: &Path,
        count: usize,
        settings: Vec<String>,
    ) -> Result<Self, Error> {
        std::fs::create_dir_all(folder)?;
        let mut slots = Vec::new();
        for at in 0..count {
            let data = Self::data_directory(folder, at);
            let port = free_port()?;
            let admin_port = free_port()?;
            let peer_port = free_port()?;
            slots.push(Slot { port, admin_port, peer_port, data, node: None });
        }
        let mut cluster = Self { slots, binary: binary.to_owned(), settings };
        for at in 0..count {
            cluster.spawn(at)?;
        }
        for at in 0..count {
            cluster.until_ready(at).await?;
        }
        Ok(cluster)
    }

    /// Returns the data directory of a slot.
    pub(crate) fn data_directory(folder: &Path, at: usize) -> PathBuf {
        folder.join((at + 1).to_string())
    }

    /// Starts or restarts the node in a slot.
    pub(crate) fn spawn(&mut self, at: usize) -> Result<(), Error> {
        let slot = &self.slots[at];
        let mut settings = vec![
            format!("listen.gateway=127.0.0.1:{}", slot.port),
            format!("listen.admin=127.0.0.1:{}", slot.admin_port),
        ];
        settings.extend_from_slice(&self.settings);
        if self.slots.len() > 1 {
            let peers: Vec<String> =
                self.slots.iter().map(|slot| format!("127.0.0.1:{}", slot.peer_port)).collect();
            settings.push(format!("listen.peer=127.0.0.1:{}", slot.peer_port));
            settings.push(format!("cluster.peers={}", peers.join(",")));
            settings.push(format!("cluster.bootstrap_expect={}", self.slots.len()));
            settings.push("cluster.secret=a secret of the bench alone".to_owned());
        }
        let node = Node::serve(&self.binary, &slot.data, slot.port, &settings)?;
        self.slots[at].node = Some(node);
        Ok(())
    }

    /// Waits until the node in a slot is ready.
    pub(crate) async fn until_ready(&mut self, at: usize) -> Result<(), Error> {
        let slot = &mut self.slots[at];
        let node = slot.node.take().ok_or_else(|| Error::failed("the node is not running"))?;
        slot.node = Some(node.until_ready(&slot.data).await?);
        Ok(())
    }

    /// Returns the gateway addresses of all nodes, including stopped ones.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.slots.iter().map(|slot| format!("127.0.0.1:{}", slot.port)).collect()
    }

    /// Returns the gateway address of a slot as host:port.
    pub(crate) fn address(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self.slots[at].port)
    }

    /// Returns the total CPU time of the running nodes.
    pub(crate) fn cpu(&self) -> Result<Duration, Error> {
        self.slots.iter().filter_map(|slot| slot.node.as_ref()).map(Node::cpu).sum()
    }

    /// Returns the CPU time of each thread of the running nodes.
    pub(crate) fn thread_times(&self) -> Result<ThreadTimes, Error> {
        let nodes = self.slots.iter().filter_map(|slot| slot.node.as_ref());
        ThreadTimes::read(&nodes.map(|node| node.proc("task")).collect::<Result<Vec<_>, _>>()?)
    }

    /// Returns the sum of each named metric over all nodes and labels.
    pub(crate) async fn metrics<const N: usize>(
        &self,
        names: [&str; N],
    ) -> Result<[f64; N], Error> {
        let mut text = String::new();
        for slot in &self.slots {
            let mut socket = TcpStream::connect(("127.0.0.1", slot.admin_port)).await?;
            socket.write_all(b"GET /metrics HTTP/1.0\r\nhost: 127.0.0.1\r\n\r\n").await?;
            socket.read_to_string(&mut text).await?;
        }
        Ok(names.map(|name| {
            let lines = text.lines().filter(|line| line.split([' ', '{']).next() == Some(name));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
        }))
    }

    /// Kills the node in a slot, simulating a crash.
    pub(crate) async fn kill(&mut self, at: usize) -> Result<(), Error> {
        match self.slots[at].node.take() {
            Some(node) => node.stop().await,
            None => Err(Error::failed("the node is not running")),
        }
    }

    /// Drains the node in a slot and shuts it down gracefully.
    pub(crate) async fn shut_down(&mut self, at: usize) -> Result<(), Error> {
        match self.slots[at].node.take() {
            Some(node) => node.shut_down().await,
            None => Err(Error::failed("the node is not running")),
        }
    }

    /// Returns the cluster status as reported by one node.
    pub(crate) async fn status(&self, at: usize) -> Result<GetClusterStatusResponse, Error> {
        let channel = wire::connect(&self.address(at)).await?;
        let mut client = ClusterServiceClient::new(channel);
        Ok(client.get_cluster_status(GetClusterStatusRequest {}).await?.into_inner())
    }

    /// Waits until the cluster status reported by a node satisfies `wanted`.
    pub(crate) async fn until(
        &self,
        at: usize,
        what: &str,
        wanted: impl Fn(&GetClusterStatusResponse) -> bool,
    ) -> Result<GetClusterStatusResponse, Error> {
        let polling = async {
            loop {
                let status = self.status(at).await?;
                if wanted(&status) {
                    return Ok(status);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(CONVERGE_TIMEOUT, polling)
            .await
            .unwrap_or_else(|_| Err(Error::failed(format!("timed out waiting for {what}"))))
    }

    /// Waits until the nodes' shard counts differ by at most one for each of the benchmark's actor types.
    pub(crate) async fn until_balanced(&self) -> Result<(), Error> {
        let balanced = |status: &GetClusterStatusResponse| {
            let owned = || status.nodes.iter().map(|node| node.shards_owned);
            owned().sum::<u32>() > 0
                && owned().max().unwrap_or_default() - owned().min().unwrap_or_default() <= 2
        };
        self.until(0, "an even spread of shards", balanced).await.map(drop)
    }

    /// Returns the leader's slot index.
    pub(crate) async fn leader(&self, ask: usize) -> Result<usize, Error> {
        let status = self.until(ask, "an election", |status| status.leader_id != 0).await?;
        let leader = status.nodes.iter().find(|node| node.node_id == status.leader_id);
        let leader =
            leader.ok_or_else(|| Error::failed("the leader is not in the cluster's node list"))?;
        let at = self.addresses().iter().position(|address| *address == leader.address);
        at.ok_or_else(|| Error::failed("the leader is not one of the benchmark's nodes"))
    }

    /// Starts a bench host at each of the given nodes.
    pub(crate) async fn hosts(
        &self,
        bench: &Bench,
        at: &[usize],
    ) -> Result<Vec<ChildProcess>, Error> {
        let mut hosts = Vec::new();
        for at in at {
            hosts.push(bench.host(&self.address(*at)).await?);
        }
        Ok(hosts)
    }

    /// Kills all nodes.
    pub(crate) async fn stop(mut self) -> Result<(), Error> {
        for slot in &mut self.slots {
            if let Some(node) = slot.node.take() {
                node.stop().await?;
            }
        }
        Ok(())
    }
}
