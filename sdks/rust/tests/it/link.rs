//! A TCP relay in front of a node, whose connections a test can break.

use std::{sync::Arc, time::Duration};

use callboard::{Client, Connection, Result, raw::BoxStream, testing::TestNode};
use futures::TryStreamExt;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::Mutex,
    task::JoinSet,
    time::timeout,
};

pub(crate) struct Link {
    pub(crate) client: Client,
    pub(crate) address: String,
    connections: Arc<Mutex<JoinSet<()>>>,
}

impl Link {
    pub(crate) async fn to(node: &TestNode) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let own_address = listener.local_addr().unwrap().to_string();
        let client = Client::new(Connection::new(&own_address)).unwrap();
        let link = Self { client, address: own_address, connections: Arc::default() };
        let connections = link.connections.clone();
        let address = node.address().to_owned();
        tokio::spawn(async move {
            while let Ok((mut caller, _)) = listener.accept().await {
                let mut node = TcpStream::connect(&address).await.unwrap();
                let relay = async move { _ = copy_bidirectional(&mut caller, &mut node).await };
                connections.lock().await.spawn(relay);
            }
        });
        link
    }

    /// Breaks the connections, and relays no new one until `work` is done.
    pub(crate) async fn while_broken<T>(&self, work: impl Future<Output = T>) -> T {
        let mut connections = self.connections.lock().await;
        connections.shutdown().await;
        work.await
    }
}

/// Returns the next item of a stream that must not end.
pub(crate) async fn next<T>(stream: &mut BoxStream<'_, Result<T>>) -> T {
    timeout(Duration::from_mins(1), stream.try_next()).await.unwrap().unwrap().unwrap()
}
