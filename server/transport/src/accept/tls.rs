//! TLS on accepted connections.

use std::{
    fmt,
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use parking_lot::RwLock;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    runtime,
};
use tokio_rustls::{
    Accept, TlsAcceptor,
    rustls::{self, ConnectionCommon, ServerConfig},
    server::TlsStream,
};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::AbortOnDropHandle,
};

use super::refusal::Refusal;
use crate::certificates::PeerCertificate;

/// The first byte of every TLS connection, which is the type of a handshake record.
pub(super) const HANDSHAKE_RECORD: u8 = 22;

/// A TLS channel binding: a value that only the two ends of one connection know (RFC 9266).
pub type Binding = [u8; 32];

/// The TLS configuration of a listener. Cheap to clone; all clones share the configuration.
#[derive(Clone)]
pub struct Tls {
    config: Arc<RwLock<Arc<ServerConfig>>>,
    /// Whether plain text connections are also accepted.
    takes_plain: bool,
}

/// The result of a successful handshake.
#[derive(Clone, Debug)]
pub(super) struct TlsInfo {
    pub(super) binding: Binding,
    /// The client's certificate, if it presented one.
    pub(super) certificate: Option<PeerCertificate>,
}

/// The underlying stream of a connection, in each stage of TLS setup.
pub(super) enum Wire {
    Plain(TcpStream),
    /// Waiting for the first byte, which shows whether the client uses TLS.
    AwaitingFirstByte(TcpStream, Arc<Handshakes>),
    Opening(Handshake),
    Secure(Box<TlsStream<TcpStream>>),
    /// The handshake failed.
    Closed,
}

/// The thread that performs TLS handshakes for one serving runtime. A handshake costs as much as dozens of calls, so on
/// the serving thread a thousand reconnecting clients would delay all calls.
#[derive(Debug)]
pub(super) struct Handshakes {
    tls: Tls,
    runtime: runtime::Handle,
    _stop: DropGuard,
}

/// A handshake in progress. It is aborted when its connection is dropped, so the connection limits also bound
/// handshakes.
type Handshake = AbortOnDropHandle<io::Result<TlsStream<TcpStream>>>;

/// A byte stream that HTTP can run on.
pub(super) trait Pipe: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Pipe for T {}

/// Returns the channel binding of a connection.
///
/// # Errors
/// Fails if the handshake is not complete.
pub fn binding_of<Data>(connection: &ConnectionCommon<Data>) -> Result<Binding, rustls::Error> {
    connection.export_keying_material(Binding::default(), b"EXPORTER-Channel-Binding", None)
}

// === impl Tls ===

impl Tls {
    /// Creates a configuration that requires TLS.
    #[must_use]
    pub fn new(config: ServerConfig) -> Self {
        let config = Arc::new(RwLock::new(Arc::new(config)));
        Self { config, takes_plain: false }
    }

    /// Creates a configuration that also accepts plain text. The services must check which kind of connection a request
    /// uses.
    #[must_use]
    pub fn or_plain(config: ServerConfig) -> Self {
        Self { takes_plain: true, ..Self::new(config) }
    }

    /// Replaces the configuration for new connections. Existing connections are not affected.
    pub fn replace(&self, config: ServerConfig) {
        *self.config.write() = Arc::new(config);
    }

    pub(crate) fn accept(&self, stream: TcpStream) -> Accept<TcpStream> {
        TlsAcceptor::from(Arc::clone(&self.config.read())).accept(stream)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

// === impl Handshakes ===

impl Handshakes {
    pub(super) fn start(tls: Tls) -> io::Result<Arc<Self>> {
        // This runtime has no I/O or timer driver. The serving runtime still drives the sockets and deadlines.
        let runtime = runtime::Builder::new_current_thread().build()?;
        let handle = runtime.handle().clone();
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        std::thread::Builder::new()
            .name("handshakes".into())
            .spawn(move || runtime.block_on(stopped))?;
        Ok(Arc::new(Self { tls, runtime: handle, _stop: stop.drop_guard() }))
    }

    fn begin(&self, stream: TcpStream) -> Handshake {
        AbortOnDropHandle::new(self.runtime.spawn(self.tls.accept(stream)))
    }
}

// === impl Wire ===

impl Wire {
    pub(super) fn new(stream: TcpStream, tls: Option<&Arc<Handshakes>>) -> Self {
        match tls {
            None => Self::Plain(stream),
            Some(tls) => Self::AwaitingFirstByte(stream, Arc::clone(tls)),
        }
    }

    pub(super) fn is_opening(&self) -> bool {
        matches!(self, Self::AwaitingFirstByte(..) | Self::Opening(_))
    }

    /// Drives the handshake. Resolves to its result, or to `None` if the connection uses plain text.
    pub(super) fn poll_open(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<TlsInfo>, Refusal>> {
        // Peek at the first byte to distinguish plain text from a failed handshake.
        if let Self::AwaitingFirstByte(stream, handshakes) = self {
            let is_tls = match ready!(first_byte(stream, cx))? {
                HANDSHAKE_RECORD => true,
                _ if handshakes.tls.takes_plain => false,
                _ => return Poll::Ready(Err(Refusal::PlainText)),
            };
            if let Self::AwaitingFirstByte(stream, handshakes) =
                std::mem::replace(self, Self::Closed)
            {
                *self = match is_tls {
                    true => Self::Opening(handshakes.begin(stream)),
                    false => Self::Plain(stream),
                };
            }
        }
        let Self::Opening(handshake) = self else {
            return Poll::Ready(Ok(None));
        };
        let opened = ready!(Pin::new(handshake).poll(cx));
        // Mark the connection closed unless the checks below pass, so that a finished handshake is never polled again.
        *self = Self::Closed;
        let stream = opened.map_err(io::Error::from)?.map_err(failure)?;
        let connection = stream.get_ref().1;
        let leaf = connection.peer_certificates().and_then(<[_]>::first);
        let certificate = leaf.map(PeerCertificate::read).transpose().map_err(Refusal::Nameless)?;
        let binding =
            binding_of(connection).map_err(|error| Refusal::Handshake(io::Error::other(error)))?;
        *self = Self::Secure(Box::new(stream));
        Poll::Ready(Ok(Some(TlsInfo { binding, certificate })))
    }

    /// Returns the stream that carries HTTP, or `None` if the handshake is pending or has failed.
    pub(super) fn pipe(&mut self) -> Option<Pin<&mut dyn Pipe>> {
        match self {
            Self::Plain(stream) => Some(Pin::new(stream)),
            Self::Secure(stream) => Some(Pin::new(stream.as_mut())),
            Self::AwaitingFirstByte(..) | Self::Opening(_) | Self::Closed => None,
        }
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plain(_) => "Plain",
            Self::AwaitingFirstByte(..) => "AwaitingFirstByte",
            Self::Opening(_) => "Opening",
            Self::Secure(_) => "Secure",
            Self::Closed => "Closed",
        })
    }
}

fn first_byte(stream: &TcpStream, cx: &mut Context<'_>) -> Poll<io::Result<u8>> {
    let mut first = [0];
    let seen = ready!(stream.poll_peek(cx, &mut ReadBuf::new(&mut first)))?;
    Poll::Ready(if seen == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(first[0]) })
}

fn failure(error: io::Error) -> Refusal {
    match error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>()) {
        Some(_) => Refusal::Handshake(error),
        None => Refusal::Disconnected(error),
    }
}

#[cfg(test)]
mod tests;
