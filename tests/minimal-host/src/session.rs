//! A session with one node.

use std::vec::IntoIter;

use callboard_proto::host::v1::{
    ConnectRequest, ConnectResponse, Hello, HostFrame, NodeFrame, Pong, Register, Turn, Welcome,
    host_frame::Frame, host_service_client::HostServiceClient, node_frame::Frame as NodeMessage,
};
use futures::FutureExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming, transport::Channel};

use crate::{Context, Done, Error, streams::Streams, turns};

/// The capacity of the send buffer, in gRPC messages. Each message holds a batch of frames: the responses to the frames
/// that have arrived since the previous batch.
const SEND_BUFFER_MESSAGES: usize = 16;

/// The maximum number of received messages whose responses are batched together.
const INBOX_MESSAGES_MAX: usize = 64;

/// The size at which a batch of responses is split into several messages: half of a node's message size limit.
const BATCH_BYTES: usize = 2 << 20;

/// A bidirectional stream of frames with a node. Dropping it aborts the session without draining, like a crash.
#[derive(Debug)]
pub struct Session {
    sender: mpsc::Sender<ConnectRequest>,
    inbox: Streaming<ConnectResponse>,
    /// Frames that were received but not yet processed.
    received: IntoIter<NodeFrame>,
    streams: Streams,
    /// The node's `Welcome` frame. Its node list is updated during each registration.
    pub welcome: Welcome,
}

/// Returns the `Hello` frame for a host that does not cache actor state.
#[must_use]
pub fn hello(name: &str, credits: u32) -> Hello {
    Hello {
        protocol_major: 1,
        sdk_name: name.to_owned(),
        sdk_version: env!("CARGO_PKG_VERSION").to_owned(),
        runtime: "Rust".to_owned(),
        instance_id: uuid::Uuid::now_v7().to_string(),
        credits,
        conditional_turns: true,
        ..Hello::default()
    }
}

impl Session {
    /// Sends `Hello` and waits for `Welcome`.
    ///
    /// # Errors
    /// Fails if the node rejects the host.
    pub async fn open(client: HostServiceClient<Channel>, hello: Hello) -> Result<Self, Error> {
        Self::open_as(client, hello, None).await
    }

    /// Like [`Self::open`], but authenticates with `token`: an API key or another bearer token.
    ///
    /// # Errors
    /// Fails if the node rejects the host, or if the token is not a valid header value.
    pub async fn open_as(
        mut client: HostServiceClient<Channel>,
        hello: Hello,
        token: Option<&str>,
    ) -> Result<Self, Error> {
        let (sender, requests) = mpsc::channel(SEND_BUFFER_MESSAGES);
        // Cannot fail: the channel is empty and its receiver is still alive.
        let _ = sender.try_send(message(vec![Frame::Hello(hello)]));
        let mut request = Request::new(ReceiverStream::new(requests));
        if let Some(token) = token {
            let value = format!("Bearer {token}").parse();
            let value = value.map_err(|_| {
                Box::new(Status::invalid_argument("the token is not a valid header value"))
            })?;
            request.metadata_mut().insert("authorization", value);
        }
        let inbox = client.connect(request).await.map_err(Box::new)?;
        let inbox = inbox.into_inner();
        let received = Vec::new().into_iter();
        let welcome = Welcome::default();
        let mut session = Self { sender, inbox, received, streams: Streams::default(), welcome };
        loop {
            if let NodeMessage::Welcome(welcome) = session.next().await? {
                session.welcome = welcome;
                return Ok(session);
            }
        }
    }

    /// Registers actor types and waits until the node accepts them. The node sends no turns for a type before that.
    ///
    /// # Errors
    /// Fails if the node rejects the types.
    pub async fn register(&mut self, register: Register) -> Result<(), Error> {
        self.send(vec![Frame::Register(register)]).await?;
        loop {
            match self.next().await? {
                NodeMessage::Registered(registered) => {
                    let refused = registered.error.map(|error| Error::Refused(Box::new(error)));
                    return refused.map_or(Ok(()), Err);
                }
                NodeMessage::Topology(topology) => self.welcome.nodes = topology.nodes,
                _ => {}
            }
        }
    }

    /// Returns the next frame. Pings are answered here and are not returned.
    ///
    /// # Errors
    /// Fails if the session has ended.
    pub async fn next(&mut self) -> Result<NodeMessage, Error> {
        loop {
            match self.received.next() {
                Some(NodeFrame { frame: Some(NodeMessage::Ping(ping)) }) => {
                    self.send(vec![Frame::Pong(Pong { nonce: ping.nonce })]).await?;
                }
                Some(NodeFrame { frame: Some(frame) }) => return Ok(frame),
                // Ignore an unknown frame, which comes from a newer protocol version.
                Some(NodeFrame { frame: None }) => {}
                None => self.received = frames(self.inbox.message().await)?,
            }
        }
    }

    /// Sends frames in one message.
    ///
    /// # Errors
    /// Fails if the session has ended.
    pub async fn send(&self, frames: Vec<Frame>) -> Result<(), Error> {
        self.sender.send(message(frames)).await.map_err(|_| Error::Closed)
    }

    /// Runs turns and replies to pings. When the node sends any other kind of frame, returns that frame. If several
    /// turns arrive together, their results are sent in one batch.
    ///
    /// # Errors
    /// Fails if the session has ended.
    pub async fn serve(
        &mut self,
        act: &impl Fn(Turn, Context<'_>) -> Done,
    ) -> Result<NodeMessage, Error> {
        let mut batch = ResponseBatch::default();
        let mut messages = 0;
        loop {
            let Some(frame) = self.received.next() else {
                let more = match messages {
                    INBOX_MESSAGES_MAX => None,
                    _ => self.inbox.message().now_or_never(),
                };
                messages += 1;
                if more.is_none() {
                    batch.send(&self.sender).await?;
                    messages = 0;
                }
                self.received = frames(match more {
                    Some(message) => message,
                    None => self.inbox.message().await,
                })?;
                continue;
            };
            match frame.frame {
                Some(NodeMessage::Run(run)) => {
                    if let Some(turn) = turns::run(run, act, |end| batch.add(Frame::Result(end))) {
                        self.streams.send_pending(turn, |frame| batch.add(frame));
                    }
                }
                Some(NodeMessage::Window(window)) => {
                    self.streams.grow_window(window, |frame| batch.add(frame));
                }
                Some(NodeMessage::Ping(ping)) => batch.add(Frame::Pong(Pong { nonce: ping.nonce })),
                Some(NodeMessage::Cancel(cancel)) => {
                    self.streams.cancel(cancel.turn_id, |frame| batch.add(frame));
                }
                None => {}
                Some(other) => {
                    batch.send(&self.sender).await?;
                    return Ok(other);
                }
            }
            if !batch.full.is_empty() {
                batch.send(&self.sender).await?;
            }
        }
    }

    /// Returns a sender for sending frames while `serve` is running.
    pub(crate) fn sender(&self) -> mpsc::Sender<ConnectRequest> {
        self.sender.clone()
    }

    /// Closes the host's side of the stream.
    pub fn finish(&mut self) {
        self.sender = mpsc::channel(1).0;
    }
}

/// A batch of response frames that are waiting to be sent.
#[derive(Default)]
struct ResponseBatch {
    /// Messages that have reached the size limit.
    full: Vec<ConnectRequest>,
    frames: Vec<HostFrame>,
    bytes: usize,
}

impl ResponseBatch {
    fn add(&mut self, frame: Frame) {
        let bytes = frame.encoded_len();
        if self.bytes + bytes > BATCH_BYTES && !self.frames.is_empty() {
            self.full.push(ConnectRequest { frames: std::mem::take(&mut self.frames) });
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.frames.push(HostFrame { frame: Some(frame) });
    }

    async fn send(&mut self, sender: &mpsc::Sender<ConnectRequest>) -> Result<(), Error> {
        for message in self.full.drain(..) {
            sender.send(message).await.map_err(|_| Error::Closed)?;
        }
        self.bytes = 0;
        let frames = std::mem::take(&mut self.frames);
        if frames.is_empty() {
            return Ok(());
        }
        sender.send(ConnectRequest { frames }).await.map_err(|_| Error::Closed)
    }
}

/// Wraps frames in one message.
pub(crate) fn message(frames: Vec<Frame>) -> ConnectRequest {
    let frames = frames.into_iter().map(|frame| HostFrame { frame: Some(frame) });
    ConnectRequest { frames: frames.collect() }
}

fn frames(message: Result<Option<ConnectResponse>, Status>) -> Result<IntoIter<NodeFrame>, Error> {
    let message = message.map_err(Box::new)?.ok_or(Error::Closed)?;
    Ok(message.frames.into_iter())
}
