//! A host that keeps one session open with every node of a cluster.

use std::{collections::HashSet, sync::Arc, time::Duration};

use callboard_proto::{
    host::v1::{
        Drain, Register, Turn, host_frame::Frame, host_service_client::HostServiceClient,
        node_frame::Frame as NodeMessage,
    },
    types::v1::{ActorTypeDefinition, NodeAddress},
};
use rand::RngExt;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};
use tonic::transport::Endpoint;

use crate::{Context, Done, Error, Session, hello, session::message};

/// Capacity of the queue of discovered node addresses. An address that does not fit is dropped; the nodes report it
/// again later.
const DISCOVERED_MAX: usize = 64;

/// Delay before a broken session is reopened, in milliseconds.
const RECONNECT_DELAY_MS: std::ops::Range<u64> = 10..100;

/// Time limit for draining all sessions during a graceful shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);

/// Time limit for a node to close its side of a finished session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A host's actor code, and the settings that it registers with the nodes.
#[derive(Debug, Clone)]
pub struct Host<A> {
    /// The name that the host reports to the nodes.
    pub name: &'static str,
    /// The maximum number of concurrent turns that the host accepts from each node.
    pub credits: u32,
    /// The actor types to register.
    pub types: Vec<ActorTypeDefinition>,
    /// The function that runs every turn.
    pub act: A,
}

impl<A: Fn(Turn, Context<'_>) -> Done + Send + Sync + 'static> Host<A> {
    /// Serves turns for every node of a cluster. `servers` is a comma-separated list of node addresses; the remaining
    /// nodes are discovered from them.
    ///
    /// When `leave` completes, the host drains its sessions and returns. All turns finish first, except streaming turns
    /// that are waiting for their reader.
    ///
    /// # Errors
    /// Fails if an address is invalid.
    pub async fn serve(self, servers: &str, leave: impl Future<Output = ()>) -> Result<(), Error> {
        let instance_id = uuid::Uuid::now_v7().to_string();
        let host = Arc::new(self);
        let (leaving, left) = watch::channel(false);
        let (found, mut nodes) = mpsc::channel(DISCOVERED_MAX);
        let mut new: Vec<String> = servers.split(',').map(str::to_owned).collect();
        let mut served = HashSet::new();
        let mut sessions = JoinSet::new();
        let mut leave = std::pin::pin!(leave);
        loop {
            for server in new.drain(..).filter(|server| served.insert(server.clone())) {
                let endpoint = Endpoint::from_shared(format!("http://{server}"))?
                    .tcp_nodelay(true)
                    .connect_timeout(Duration::from_secs(1))
                    .http2_keep_alive_interval(Duration::from_secs(2))
                    .keep_alive_while_idle(true)
                    .keep_alive_timeout(Duration::from_secs(2));
                let task = SessionTask {
                    host: Arc::clone(&host),
                    instance_id: instance_id.clone(),
                    endpoint,
                    found: found.clone(),
                };
                sessions.spawn(task.run(left.clone()));
            }
            tokio::select! {
                () = &mut leave => break,
                node = nodes.recv() => new.extend(node),
            }
        }
        // Tell all sessions to shut down. Sending fails only if all of them have already ended.
        let _ = leaving.send(true);
        let all = async { while sessions.join_next().await.is_some() {} };
        // The timeout keeps an unresponsive node from blocking shutdown.
        let _ = timeout(DRAIN_TIMEOUT, all).await;
        Ok(())
    }
}

/// Keeps a session with one node open, and reconnects when it breaks.
struct SessionTask<A> {
    host: Arc<Host<A>>,
    instance_id: String,
    endpoint: Endpoint,
    found: mpsc::Sender<String>,
}

impl<A: Fn(Turn, Context<'_>) -> Done> SessionTask<A> {
    async fn run(self, mut left: watch::Receiver<bool>) {
        loop {
            let session = tokio::select! {
                session = self.open() => session,
                _ = left.wait_for(|left| *left) => return,
            };
            if let Ok(session) = session
                && self.serve(session, &mut left).await.is_ok()
            {
                return;
            }
            let pause = rand::rng().random_range(RECONNECT_DELAY_MS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn open(&self) -> Result<Session, Error> {
        let Host { name, credits, types, .. } = &*self.host;
        let client = HostServiceClient::new(self.endpoint.connect().await?);
        let mut hello = hello(name, *credits);
        hello.instance_id.clone_from(&self.instance_id);
        let mut session = Session::open(client, hello).await?;
        let register = Register { register_id: 1, types: types.clone(), ..Register::default() };
        session.register(register).await?;
        self.add_nodes(std::mem::take(&mut session.welcome.nodes));
        Ok(session)
    }

    /// Serves turns until the node confirms that the host is drained.
    async fn serve(
        &self,
        mut session: Session,
        left: &mut watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let sender = session.sender();
        let leave = async {
            // The sender outlives the session, so waiting cannot fail.
            let _ = left.wait_for(|left| *left).await;
            let drain = Frame::Drain(Drain { permanent: false });
            // Sending fails only if the session has ended, which `serve` below reports.
            let _ = sender.send(message(vec![drain])).await;
            std::future::pending::<Result<(), Error>>().await
        };
        let serve = async {
            loop {
                match session.serve(&self.host.act).await? {
                    NodeMessage::Topology(topology) => self.add_nodes(topology.nodes),
                    NodeMessage::Drained(_) => return Ok(()),
                    _ => {}
                }
            }
        };
        tokio::select! { ended = serve => ended, never = leave => never }?;
        drop(sender);
        session.finish();
        // The last results are still in flight. The node closes its side once it has received them.
        let _ = timeout(CLOSE_TIMEOUT, async { while session.next().await.is_ok() {} }).await;
        Ok(())
    }

    fn add_nodes(&self, nodes: Vec<NodeAddress>) {
        for node in nodes {
            let _ = self.found.try_send(node.address);
        }
    }
}
