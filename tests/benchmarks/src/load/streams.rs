//! The streams of one caller: the primary stream to the given server, and a direct stream to each other node.
//!
//! This is a simple form of the SDKs' routing, for a stable cluster. It has no failover, and does not keep the order of an
//! actor's calls when the routes change.

use std::collections::HashMap;

use callboard_proto::gateway::v1::{InvokeStreamRequest, InvokeStreamResponse, StreamCall};
use callboard_types::shard::shard_of;
use futures::{StreamExt, stream::SelectAll};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{cli::LoadArgs, error::Error, load::gateway, wire};

/// The capacity of a send buffer, in messages. One message may contain all in-flight calls.
const SEND_BUFFER_MESSAGES: usize = 16;

/// The index of the primary stream.
const PRIMARY: usize = 0;

/// Streams, each on its own connection, and the routes of the load's actor type.
pub(super) struct Streams {
    args: LoadArgs,
    /// The sender and the next message of each stream.
    outgoing: Vec<(mpsc::Sender<InvokeStreamRequest>, InvokeStreamRequest)>,
    incoming: SelectAll<Streaming<InvokeStreamResponse>>,
    /// The stream index of each node id.
    by_node: HashMap<u64, usize>,
    /// The stream index of each shard. Empty until routes arrive.
    by_shard: Vec<usize>,
}

impl Streams {
    /// Opens the primary stream.
    pub(super) async fn open(args: &LoadArgs) -> Result<Self, Error> {
        let mut streams = Self {
            args: args.clone(),
            outgoing: Vec::new(),
            incoming: SelectAll::new(),
            by_node: HashMap::new(),
            by_shard: Vec::new(),
        };
        streams.connect(&args.server).await?;
        streams.outgoing[PRIMARY].1.want_routes = !args.no_routing;
        Ok(streams)
    }

    async fn connect(&mut self, address: &str) -> Result<usize, Error> {
        let channel = wire::connect_over(address, self.args.ca.as_deref()).await?;
        let (sender, requests) = mpsc::channel(SEND_BUFFER_MESSAGES);
        let mut client = gateway(&self.args, &channel)?;
        self.incoming.push(client.invoke_stream(ReceiverStream::new(requests)).await?.into_inner());
        self.outgoing.push((sender, InvokeStreamRequest::default()));
        Ok(self.outgoing.len() - 1)
    }

    /// Adds a call to the next message for its actor's owner.
    pub(super) fn push(&mut self, call: StreamCall) {
        let shards = self.by_shard.len() as u32;
        let stream = match call.call.as_ref().and_then(|call| call.actor.as_ref()) {
            Some(actor) if shards > 0 => self.by_shard[shard_of(&actor.key, shards) as usize],
            _ => PRIMARY,
        };
        self.outgoing[stream].1.calls.push(call);
    }

    /// Sends the calls that were added.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        for (sender, message) in &mut self.outgoing {
            if !message.calls.is_empty() && sender.send(std::mem::take(message)).await.is_err() {
                return Err(Error::failed("the stream was closed while calls were in flight"));
            }
        }
        Ok(())
    }

    /// Returns the next message from any stream. Cancelling this function loses no message.
    pub(super) async fn next(&mut self) -> Result<InvokeStreamResponse, Error> {
        let message = self.incoming.next().await.transpose()?;
        message.ok_or_else(|| Error::failed("the server ended the stream"))
    }

    /// Applies the routes in a message, if it has any, and connects to new nodes.
    pub(super) async fn apply_routes(
        &mut self,
        message: &InvokeStreamResponse,
    ) -> Result<(), Error> {
        let (Some(routes), Some(identity)) = (&message.routes, &message.identity) else {
            return Ok(());
        };
        self.by_node.insert(identity.node_id, PRIMARY);
        for node in &routes.nodes {
            if self.by_node.contains_key(&node.node_id) {
                continue;
            }
            let stream = Box::pin(self.connect(&node.address)).await?;
            self.by_node.insert(node.node_id, stream);
        }
        // A load calls only one type.
        if let Some(routes) = routes.types.last() {
            let stream_of = |owner| self.by_node.get(owner).copied().unwrap_or(PRIMARY);
            self.by_shard = routes.owners.iter().map(stream_of).collect();
        }
        Ok(())
    }
}
