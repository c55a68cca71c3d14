//! A host: one session with every node of a cluster, each for as long as there is the node.

use std::{collections::HashSet, sync::Arc, time::Duration};

use callboard_proto::{
    host::v1::{
        Drain, Register, Turn, host_frame::Frame, host_service_client::HostServiceClient,
        node_frame::Frame as NodeSays,
    },
    types::v1::{ActorTypeDefinition, NodeAddress},
};
use rand::Rng;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};
use tonic::transport::Endpoint;

use crate::{Context, Done, Error, Session, hello, session::message};

/// Addresses of nodes that wait to be looked at. One that finds no room is named again.
const FOUND_MAX: usize = 64;

/// Pause before a broken session is opened again, in milliseconds.
const AGAIN_MS: std::ops::Range<u64> = 10..100;

/// How long all sessions together may take to end in good order.
const LEAVE_MAX: Duration = Duration::from_secs(25);

/// How long a node may take to close its side of a session that has ended.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Actors, and what the nodes are to know of them.
#[derive(Debug, Clone)]
pub struct Host<A> {
    /// What the host calls itself.
    pub name: &'static str,
    /// How many turns it takes from a node at a time.
    pub credits: u32,
    /// What it offers.
    pub types: Vec<ActorTypeDefinition>,
    /// What runs their turns.
    pub act: A,
}

impl<A: Fn(Turn, Context<'_>) -> Done + Send + Sync + 'static> Host<A> {
    /// Answers every node of the cluster that the nodes at these addresses, separated by commas, belong to. When `leave`
    /// is over it lets all turns end but those that wait for a reader, and returns.
    ///
    /// # Errors
    /// If an address is none.
    pub async fn serve(self, servers: &str, leave: impl Future<Output = ()>) -> Result<(), Error> {
        let instance_id = uuid::Uuid::now_v7().to_string();
        let host = Arc::new(self);
        let (leaving, left) = watch::channel(false);
        let (found, mut nodes) = mpsc::channel(FOUND_MAX);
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
                let keeper = Keeper {
                    host: Arc::clone(&host),
                    instance_id: instance_id.clone(),
                    endpoint,
                    found: found.clone(),
                };
                sessions.spawn(keeper.keep(left.clone()));
            }
            tokio::select! {
                () = &mut leave => break,
                node = nodes.recv() => new.extend(node),
            }
        }
        // All sessions hear it; one that has ended already needs not.
        let _ = leaving.send(true);
        let all = async { while sessions.join_next().await.is_some() {} };
        // A node that never answers keeps nobody from leaving.
        let _ = timeout(LEAVE_MAX, all).await;
        Ok(())
    }
}

/// Keeps the session with one node.
struct Keeper<A> {
    host: Arc<Host<A>>,
    instance_id: String,
    endpoint: Endpoint,
    found: mpsc::Sender<String>,
}

impl<A: Fn(Turn, Context<'_>) -> Done> Keeper<A> {
    async fn keep(self, mut left: watch::Receiver<bool>) {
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
            let pause = rand::rng().random_range(AGAIN_MS);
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
        self.serve_also(std::mem::take(&mut session.welcome.nodes));
        Ok(session)
    }

    /// Answers the node until it has let the host go.
    async fn serve(
        &self,
        mut session: Session,
        left: &mut watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let outbox = session.outbox();
        let leave = async {
            // Whoever could say it is there for as long as the session is.
            let _ = left.wait_for(|left| *left).await;
            let drain = Frame::Drain(Drain { permanent: false });
            // Where this does not arrive the session has ended, which shows below.
            let _ = outbox.send(message(vec![drain])).await;
            std::future::pending::<Result<(), Error>>().await
        };
        let serve = async {
            loop {
                match session.serve(&self.host.act).await? {
                    NodeSays::Topology(topology) => self.serve_also(topology.nodes),
                    NodeSays::Drained(_) => return Ok(()),
                    _ => {}
                }
            }
        };
        tokio::select! { ended = serve => ended, never = leave => never }?;
        drop(outbox);
        session.finish();
        // The last results are on their way; the node closes its side when it has them.
        let _ = timeout(CLOSE_MAX, async { while session.next().await.is_ok() {} }).await;
        Ok(())
    }

    fn serve_also(&self, nodes: Vec<NodeAddress>) {
        for node in nodes {
            let _ = self.found.try_send(node.address);
        }
    }
}
