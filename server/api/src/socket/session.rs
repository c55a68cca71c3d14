//! One WebSocket connection: authenticates the client, starts its requests, and closes the socket.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use callboard_data_plane::convert::system_or_default;
use callboard_transport::{accept::Connection, auth::AuthContext};
use callboard_types::{CallError, ErrorKind, Retry, limits};
use futures::{SinkExt as _, StreamExt as _, stream::SplitStream};
use http::header::AUTHORIZATION;
use tokio::{
    io::{self, AsyncReadExt as _, AsyncWriteExt as _, Join, ReadHalf, Take, WriteHalf},
    sync::oneshot,
    task::{self, AbortHandle, JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        self, Message,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use tokio_util::sync::CancellationToken;

use super::{
    frames::{ClientFrame, FirstFrame, NodeFrame, Op},
    request::{Context, Request, shutting_down},
    writer,
};
use crate::{api::Api, error::invalid};

/// How long a client may take to authenticate, and how many bytes it may send until then.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
const HELLO_BYTES_MAX: u64 = 64 * 1024;
/// The largest frame of a client. It exceeds the payload limit, so that a slightly larger argument fails only its call.
const FRAME_BYTES_MAX: usize = 2 * limits::PAYLOAD_BYTES_MAX;
/// The initial size of a socket's buffers. It is small because most sockets are idle.
const BUFFER_BYTES: usize = 8 * 1024;
/// How long a client may send nothing, not even the response to a ping.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a stopping node keeps a socket open for calls in progress. The client resends the remaining calls.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a closing socket waits for the client to read the last frames.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(250);

/// A WebSocket with an adjustable limit on the bytes that it reads.
type Socket = WebSocketStream<Join<Take<ReadHalf<Connection>>, WriteHalf<Connection>>>;

/// Serves a connection from the end of its handshake until it is closed.
pub(super) async fn run(
    api: Arc<Api>,
    upgrade: oneshot::Receiver<Connection>,
    head: http::Request<()>,
    closing: CancellationToken,
) {
    let Ok(Ok(connection)) = timeout(HELLO_TIMEOUT, upgrade).await else { return };
    let (read, write) = io::split(connection);
    let config = WebSocketConfig::default()
        .read_buffer_size(BUFFER_BYTES)
        .write_buffer_size(BUFFER_BYTES)
        .max_frame_size(Some(FRAME_BYTES_MAX))
        .max_message_size(Some(FRAME_BYTES_MAX));
    let limited = io::join(read.take(HELLO_BYTES_MAX), write);
    let mut socket = Socket::from_raw_socket(limited, Role::Server, Some(config)).await;
    let late = "timed out while waiting for the `hello` frame";
    let authenticated = tokio::select! {
        authenticated = authenticate(&api, &mut socket, head) => authenticated,
        () = sleep(HELLO_TIMEOUT) => Err(CallError::new(ErrorKind::DeadlineExceeded, late)),
        () = closing.cancelled() => Err(shutting_down()),
    };
    let end = match authenticated {
        Ok((auth, system)) => {
            socket.get_mut().reader_mut().set_limit(u64::MAX);
            let (output, writer) = writer::queue(api.gateway.router().budget().clone());
            let context = Arc::new(Context { api, system, output, closing });
            let session =
                Session { context, auth, tasks: JoinSet::new(), requests: HashMap::new() };
            let (mut sink, frames) = (&mut socket).split();
            let mut writing = pin!(writer.run(&mut sink));
            let end = tokio::select! {
                end = session.run(frames) => end,
                () = &mut writing => return,
            };
            let _too_slow = timeout(CLOSE_TIMEOUT, writing).await;
            end
        }
        Err(error) => Err(error),
    };
    let _disconnected = timeout(CLOSE_TIMEOUT, close(&mut socket, end.err())).await;
}

/// Reads the `hello` frame, and returns the caller and the system.
async fn authenticate(
    api: &Api,
    socket: &mut Socket,
    mut head: http::Request<()>,
) -> Result<(AuthContext, String), CallError> {
    let first = loop {
        match socket.next().await {
            Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
            Some(Ok(Message::Text(text))) => break serde_json::from_str(&text).ok(),
            _ => break None,
        }
    };
    let Some(FirstFrame::Hello { token, system }) = first else {
        return Err(invalid(format!(
            r#"the first frame must be {{"op": "hello", "token": TOKEN}}, in at most {HELLO_BYTES_MAX} bytes"#
        )));
    };
    if let Some(token) = token.filter(|token| !token.is_empty()) {
        let malformed =
            |_| CallError::new(ErrorKind::Unauthenticated, "the token contains control characters");
        head.headers_mut()
            .insert(AUTHORIZATION, format!("Bearer {token}").parse().map_err(malformed)?);
    }
    let auth = api.authenticator.authenticate(&head, "socket")?;
    Ok((auth, system_or_default(&system.unwrap_or_default()).to_owned()))
}

/// Reports the error, if there is one, and performs the closing handshake.
async fn close(socket: &mut Socket, error: Option<CallError>) -> tungstenite::Result<()> {
    if let Some(error) = error {
        let code = match error.kind {
            ErrorKind::ShuttingDown => CloseCode::Away,
            ErrorKind::PayloadTooLarge => CloseCode::Size,
            _ if error.retry() == Retry::Never => CloseCode::Policy,
            _ => CloseCode::Again,
        };
        socket.feed(Message::text(NodeFrame::error(None, &error, None).encode())).await?;
        socket.close(Some(CloseFrame { code, reason: error.reason().into() })).await?;
    }
    while let Some(Ok(_)) = socket.next().await {}
    socket.get_mut().shutdown().await?;
    // Closing a TCP connection with unread data resets it, which could discard the error before the client reads it.
    socket.get_mut().reader_mut().set_limit(u64::MAX);
    io::copy(socket.get_mut(), &mut io::sink()).await?;
    Ok(())
}

/// The requests of an authenticated socket. Dropping the session cancels them.
///
/// Each request is a task, so that a slow client cannot suspend work that holds shared resources. A worker's runtime has
/// one thread and starts tasks in the order of their creation, which keeps calls in the order of their frames.
struct Session {
    context: Arc<Context>,
    auth: AuthContext,
    tasks: JoinSet<Result<u64, CallError>>,
    /// The task of each request, by the id that the client chose.
    requests: HashMap<u64, AbortHandle>,
}

impl Session {
    /// Returns `Ok` if the client closed the socket, and otherwise the reason why the node closes it.
    async fn run(mut self, frames: SplitStream<&mut Socket>) -> Result<(), CallError> {
        let revoked = self.context.api.authenticator.until_revoked(self.auth.clone());
        let closing = self.context.closing.clone();
        let drain_timeout = async {
            closing.cancelled().await;
            sleep(DRAIN_TIMEOUT).await;
        };
        tokio::select! {
            error = revoked => Err(error),
            () = drain_timeout => Err(shutting_down()),
            end = self.read(frames) => end,
        }
    }

    async fn read(&mut self, mut frames: SplitStream<&mut Socket>) -> Result<(), CallError> {
        self.context.output.send(NodeFrame::Welcome).await;
        let mut idle = pin!(sleep(IDLE_TIMEOUT));
        loop {
            // One read can buffer hundreds of frames, and this thread also runs actors.
            task::coop::consume_budget().await;
            let is_drained = self.tasks.is_empty();
            let message = tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next() => {
                    self.on_task_end(ended)?;
                    continue;
                }
                () = self.context.closing.cancelled(), if is_drained => return Err(shutting_down()),
                message = frames.next() => message,
                () = &mut idle => {
                    return Err(CallError::new(ErrorKind::DeadlineExceeded, "the client did not respond to pings"));
                }
            };
            idle.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
            match message.transpose().map_err(|why| read_error(&why))? {
                Some(Message::Text(text)) => self.on_frame(&text).await?,
                // The library buffers a pong for each ping. Waiting for the writer limits that buffer.
                Some(Message::Ping(_)) => self.context.output.flush().await,
                Some(Message::Pong(_) | Message::Frame(_)) => {}
                Some(Message::Binary(_)) => {
                    return Err(invalid("frames must be JSON text, not binary"));
                }
                Some(Message::Close(_)) | None => return Ok(()),
            }
        }
    }

    async fn on_frame(&mut self, text: &str) -> Result<(), CallError> {
        let (id, parsed) = match ClientFrame::parse(text) {
            Ok(ClientFrame { op: Some(Op::Ping), .. }) => {
                self.context.output.send(NodeFrame::Pong).await;
                return Ok(());
            }
            Ok(frame) => (frame.id.ok_or_else(|| invalid("the frame has no `id`"))?, Ok(frame)),
            Err((Some(id), error)) => (id, Err(error)),
            Err((None, error)) => return Err(error),
        };
        // A client that has received a request's last frame may reuse its id and its capacity at once.
        while let Some(ended) = self.tasks.try_join_next() {
            self.on_task_end(ended)?;
        }
        if let Ok(ClientFrame { op: Some(Op::Cancel), .. }) = parsed {
            if let Some(task) = self.requests.remove(&id) {
                task.abort();
            }
            return Ok(());
        }
        if self.requests.contains_key(&id) {
            return Err(invalid(format!(
                "the id {id} belongs to a request that is still in progress"
            )));
        }
        let auth = self.context.api.authenticator.next_request(&self.auth)?;
        match self.admit().and(parsed) {
            Ok(frame) => {
                let request = Request { context: Arc::clone(&self.context), auth, id };
                self.requests.insert(id, self.tasks.spawn(request.run(frame)));
            }
            Err(error) => self.context.output.send(NodeFrame::error(Some(id), &error, None)).await,
        }
        Ok(())
    }

    fn admit(&self) -> Result<(), CallError> {
        if self.context.closing.is_cancelled() {
            return Err(shutting_down());
        }
        let limit = limits::SOCKET_REQUESTS_MAX;
        if self.requests.len() >= limit {
            let text = format!(
                "the socket already has {limit} calls and subscriptions; nothing was run. Retry when one has ended"
            );
            return Err(CallError::new(ErrorKind::MailboxFull, text).with("limit", limit));
        }
        Ok(())
    }

    fn on_task_end(
        &mut self,
        ended: Result<Result<u64, CallError>, JoinError>,
    ) -> Result<(), CallError> {
        match ended {
            Ok(id) => drop(self.requests.remove(&id?)),
            Err(error) if error.is_cancelled() => {}
            Err(_) => {
                return Err(CallError::new(
                    ErrorKind::Internal,
                    "a request panicked; see the node's log",
                ));
            }
        }
        Ok(())
    }
}

fn read_error(why: &tungstenite::Error) -> CallError {
    if matches!(why, tungstenite::Error::Capacity(_)) {
        let text = format!("a frame exceeds the limit of {FRAME_BYTES_MAX} bytes");
        return CallError::new(ErrorKind::PayloadTooLarge, text).with("limit", FRAME_BYTES_MAX);
    }
    invalid(format!("cannot read the frame: {why}"))
}
