//! Accepts connections and enforces the limits that tonic does not.
//!
//! Each listener has one [`Acceptor`]. It checks the connection limits, and distributes connections round-robin to
//! bounded queues, one per serving runtime. Each [`Incoming`] reads one queue and can be passed to
//! `tonic::transport::Server::serve_with_incoming`.
//!
//! * Connections use TLS if certificates are configured.
//! * A connection is closed unless the client sends the HTTP/2 preface in time. If HTTP/1 is enabled, the start of an
//!   HTTP/1 request also counts.
//! * Each connection holds a permit until it closes, so the limits count the connections that are actually open.

mod connection;
mod connection_limits;
mod refusal;
mod tls;

pub use connection::{ConnectInfo, Connection};
pub use tls::{Binding, Tls, binding_of};

use std::{
    io,
    net::{SocketAddr, TcpListener as StdListener, TcpStream as StdStream},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::Stream;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::{net::TcpListener, sync::mpsc};
use tokio_util::sync::CancellationToken;

use crate::metrics::CONNECTIONS_ACCEPTED;
use connection_limits::{ConnectionLimits, Permit};
use refusal::{Refusals, count as refuse};
use tls::Handshakes;

/// The capacity of each connection queue. The serving runtime normally drains it immediately.
const QUEUE_CAPACITY: usize = 256;
/// The number of connections that the kernel queues while the acceptor is busy.
const BACKLOG: i32 = 1_024;
/// The pause after a failed accept, which avoids a busy loop when file descriptors run out.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The limits of one listener.
#[derive(Clone, Debug)]
pub struct Options {
    /// The maximum number of open connections. Each uses a file descriptor and about 20 KiB.
    pub connections_max: usize,
    /// The maximum number of open connections per IP address. It must allow for many callers behind one NAT or on one
    /// machine.
    pub connections_per_ip_max: usize,
    /// How long a connection may take to send the 24-byte HTTP/2 preface, including the TLS handshake.
    pub preface_timeout: Duration,
    /// The idle time before the kernel sends TCP keepalive probes.
    pub keepalive: Duration,
    /// The TLS configuration. `None` means plain text.
    pub tls: Option<Tls>,
    /// Whether HTTP/1 is also served. The HTTP server enforces the timeout for HTTP/1 headers.
    pub http1: bool,
    /// While at most this many connections are open, new ones go to the first queue.
    pub spread_above: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            connections_max: 16_384,
            connections_per_ip_max: 4_096,
            preface_timeout: Duration::from_secs(5),
            keepalive: Duration::from_secs(60),
            tls: None,
            http1: false,
            spread_above: 0,
        }
    }
}

/// Accepts connections from a bound listener, starting when [`Acceptor::run`] is called.
#[derive(Debug)]
pub struct Acceptor {
    listener: StdListener,
    local_address: SocketAddr,
    options: Options,
    caps: Arc<ConnectionLimits>,
    queues: Vec<mpsc::Sender<Accepted>>,
    next_queue: usize,
}

/// The stream of connections for one serving runtime. It never yields an error, and ends when the acceptor stops.
#[derive(Debug)]
pub struct Incoming {
    accepted: mpsc::Receiver<Accepted>,
    preface_timeout: Duration,
    http1: bool,
    tls: Option<Arc<Handshakes>>,
    refusals: Arc<Refusals>,
}

/// A connection that is being passed from the acceptor to its serving runtime.
#[derive(Debug)]
struct Accepted {
    stream: StdStream,
    remote_address: SocketAddr,
    local_address: SocketAddr,
    permit: Permit,
}

/// Binds a listener and creates `queues` streams of connections. The kernel starts queueing connections as soon as this
/// returns.
///
/// # Errors
/// Fails if the address cannot be bound or a handshake thread cannot be started.
///
/// # Panics
/// Panics if `queues` is 0.
pub fn listen(
    address: SocketAddr,
    options: Options,
    queues: usize,
) -> io::Result<(Acceptor, Vec<Incoming>)> {
    assert!(queues > 0, "a listener needs at least one connection queue");
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted node must be able to bind its port while old connections are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    let listener = StdListener::from(socket);
    let (senders, receivers): (Vec<_>, Vec<_>) =
        (0..queues).map(|_| mpsc::channel(QUEUE_CAPACITY)).unzip();
    let refusals = Arc::<Refusals>::default();
    let incoming = receivers.into_iter().map(|accepted| {
        Ok(Incoming {
            accepted,
            preface_timeout: options.preface_timeout,
            http1: options.http1,
            tls: options.tls.clone().map(Handshakes::start).transpose()?,
            refusals: Arc::clone(&refusals),
        })
    });
    let incoming = incoming.collect::<io::Result<_>>()?;
    let acceptor = Acceptor {
        local_address: listener.local_addr()?,
        listener,
        caps: ConnectionLimits::new(options.connections_max, options.connections_per_ip_max),
        options,
        queues: senders,
        next_queue: 0,
    };
    Ok((acceptor, incoming))
}

// === impl Acceptor ===

impl Acceptor {
    /// Returns the bound address, with the actual port if port 0 was requested.
    #[must_use]
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Accepts connections until `shutdown` is cancelled or every [`Incoming`] is dropped, then closes the port.
    ///
    /// # Errors
    /// Fails if the listener cannot be registered with the runtime. A failed accept is logged and retried.
    pub async fn run(mut self, shutdown: CancellationToken) -> io::Result<()> {
        let listener = TcpListener::from_std(self.listener.try_clone()?)?;
        while self.queues.iter().any(|queue| !queue.is_closed()) {
            let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await else {
                break;
            };
            match accepted.and_then(|(stream, from)| Ok((stream.into_std()?, from))) {
                Ok((stream, from)) => self.admit(stream, from),
                Err(error) => {
                    tracing::warn!(%error, address = %self.local_address, "accept failed");
                    let pause = tokio::time::sleep(ERROR_PAUSE);
                    shutdown.run_until_cancelled(pause).await;
                }
            }
        }
        Ok(())
    }

    /// Passes a connection to the next queue that has capacity. Closes the connection if a limit is reached or all
    /// queues are full.
    fn admit(&mut self, stream: StdStream, from: SocketAddr) {
        let permit = match self.caps.admit(from.ip()) {
            Ok(permit) => permit,
            Err(reason) => return refuse(reason.label()),
        };
        if let Err(error) = self.tune(&stream) {
            // The client disconnected before it was served.
            tracing::debug!(%error, %from, "connection closed immediately");
            return refuse("gone");
        }
        let mut accepted =
            Accepted { stream, remote_address: from, local_address: self.local_address, permit };
        if self.caps.open() <= self.options.spread_above {
            self.next_queue = 0;
        }
        for _ in 0..self.queues.len() {
            let queue = self.next_queue;
            self.next_queue = (queue + 1) % self.queues.len();
            match self.queues[queue].try_send(accepted) {
                Ok(()) => return ::metrics::counter!(CONNECTIONS_ACCEPTED).increment(1),
                Err(
                    mpsc::error::TrySendError::Full(back) | mpsc::error::TrySendError::Closed(back),
                ) => accepted = back,
            }
        }
        refuse("lanes_full");
    }

    fn tune(&self, stream: &StdStream) -> io::Result<()> {
        let socket = SockRef::from(stream);
        // Disable Nagle's algorithm. It makes each small frame wait for the previous one's ACK, which cuts throughput
        // by 97%.
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(self.options.keepalive))
    }
}

// === impl Incoming ===

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    /// Must be polled on the serving runtime, because it registers each connection with the current runtime.
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(accepted) = ready!(self.accepted.poll_recv(cx)) else {
                return Poll::Ready(None);
            };
            match Connection::new(accepted, &self) {
                Ok(connection) => return Poll::Ready(Some(Ok(connection))),
                // Do not yield the error. It affects only one connection, but would stop the accept loop of some
                // servers.
                Err(error) => tracing::warn!(%error, "failed to register a connection"),
            }
        }
    }
}

#[cfg(test)]
mod tests;
