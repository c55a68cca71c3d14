//! An accepted TCP connection, with or without TLS. It is closed unless the client starts HTTP within a deadline.

use std::{
    future::Future,
    io::{self, IoSlice},
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    sync::oneshot,
    time::Sleep,
};
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::{
    Accepted, Incoming,
    connection_limits::Permit,
    refusal::{Refusal, Refusals},
    tls::{Binding, HANDSHAKE_RECORD, Pipe, TlsInfo, Wire},
};
use crate::certificates::PeerCertificate;

/// The connection preface that every HTTP/2 client sends first.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection that counts against the connection limits until it is dropped.
#[derive(Debug)]
pub struct Connection {
    wire: Wire,
    remote_address: SocketAddr,
    local_address: SocketAddr,
    shared: Arc<Shared>,
    /// The progress of the HTTP/2 preface check. It becomes `None` once the whole preface has arrived.
    waiting: Option<PrefaceCheck>,
    refusals: Arc<Refusals>,
    permit: Option<Permit>,
}

/// Information about the connection that a request arrived on. Services find it in the request's extensions.
#[derive(Clone, Debug)]
pub struct ConnectInfo {
    tcp: TcpConnectInfo,
    shared: Arc<Shared>,
}

/// The state that a connection shares with its requests.
#[derive(Debug, Default)]
struct Shared {
    /// The result of the TLS handshake, which completes before the first request.
    secured: OnceLock<TlsInfo>,
    /// The connection's next owner; see [`ConnectInfo::upgrade`].
    upgrade: Mutex<Option<oneshot::Sender<Connection>>>,
}

#[derive(Debug)]
struct PrefaceCheck {
    seen: usize,
    http1: bool,
    deadline: Pin<Box<Sleep>>,
}

// === impl ConnectInfo ===

impl ConnectInfo {
    /// Returns the local and remote addresses.
    #[must_use]
    pub fn tcp(&self) -> &TcpConnectInfo {
        &self.tcp
    }

    /// Returns the client's verified certificate, if it presented one.
    #[must_use]
    pub fn certificate(&self) -> Option<&PeerCertificate> {
        self.shared.secured.get()?.certificate.as_ref()
    }

    /// Returns the TLS channel binding, which authentication proofs on this connection must cover. `None` for plain
    /// text.
    #[must_use]
    pub fn binding(&self) -> Option<&Binding> {
        self.shared.secured.get().map(|secured| &secured.binding)
    }

    /// Returns a receiver that gets the connection when the HTTP server has finished with it. The caller must respond
    /// with `101 Switching Protocols`. The connection still counts against the connection limits.
    ///
    /// tonic's server does not support HTTP upgrades. After a 101 response, it drops the connection without shutting it
    /// down. Any bytes that the client sent before it received that response may be lost.
    #[must_use]
    pub fn upgrade(&self) -> oneshot::Receiver<Connection> {
        let (sender, receiver) = oneshot::channel();
        *self.shared.upgrade.lock() = Some(sender);
        receiver
    }
}

// === impl Connection ===

impl Connection {
    pub(super) fn new(accepted: Accepted, incoming: &Incoming) -> io::Result<Self> {
        Ok(Self {
            wire: Wire::new(TcpStream::from_std(accepted.stream)?, incoming.tls.as_ref()),
            remote_address: accepted.remote_address,
            local_address: accepted.local_address,
            shared: Arc::default(),
            waiting: Some(PrefaceCheck {
                seen: 0,
                deadline: Box::pin(tokio::time::sleep(incoming.preface_timeout)),
                http1: incoming.http1,
            }),
            refusals: Arc::clone(&incoming.refusals),
            permit: Some(accepted.permit),
        })
    }

    /// Returns the client's address.
    #[must_use]
    pub fn remote_address(&self) -> SocketAddr {
        self.remote_address
    }

    fn refuse(&self, refusal: &Refusal) -> io::Error {
        self.refusals.close(refusal, self.remote_address, self.local_address)
    }

    /// Drives the TLS handshake, subject to the preface deadline, and then returns the stream that carries HTTP.
    fn poll_pipe(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Pipe>>> {
        if self.wire.is_opening() {
            self.check_deadline(cx)?;
            match ready!(self.wire.poll_open(cx)) {
                Ok(Some(secured)) => drop(self.shared.secured.set(secured)),
                Ok(None) => {}
                Err(refusal) => return Poll::Ready(Err(self.refuse(&refusal))),
            }
        }
        Poll::Ready(self.wire.pipe().ok_or_else(|| io::ErrorKind::NotConnected.into()))
    }

    /// Fails if the preface deadline has passed. Partial data does not extend the deadline.
    fn check_deadline(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let deadline = self.waiting.as_mut().map(|waiting| waiting.deadline.as_mut());
        match deadline.map(|deadline| deadline.poll(cx)) {
            Some(Poll::Ready(())) => Err(self.refuse(&Refusal::TimedOut)),
            _ => Ok(()),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let Some(next_owner) = self.shared.upgrade.lock().take() else { return };
        let _closed_if_unwanted = next_owner.send(Self {
            wire: std::mem::replace(&mut self.wire, Wire::Closed),
            remote_address: self.remote_address,
            local_address: self.local_address,
            shared: Arc::clone(&self.shared),
            waiting: None,
            refusals: Arc::clone(&self.refusals),
            permit: self.permit.take(),
        });
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        let tcp = TcpConnectInfo {
            local_addr: Some(self.local_address),
            remote_addr: Some(self.remote_address),
        };
        ConnectInfo { tcp, shared: Arc::clone(&self.shared) }
    }
}

impl PrefaceCheck {
    /// Compares the received bytes with the rest of the preface. Returns true if the preface is complete or the client
    /// uses HTTP/1.
    fn check(&mut self, arrived: &[u8]) -> Result<bool, Refusal> {
        let rest = &PREFACE[self.seen..];
        let length = arrived.len().min(rest.len());
        if arrived[..length] != rest[..length] {
            // An upper-case letter this early means an HTTP/1 method name. A method can match at most the first two
            // bytes of the preface ("PR", as in PROPFIND).
            if self.http1 && self.seen <= 2 && arrived[0].is_ascii_uppercase() {
                return Ok(true);
            }
            return Err(match arrived {
                [HANDSHAKE_RECORD, ..] if self.seen == 0 => Refusal::Tls,
                _ if arrived.windows(7).any(|part| part == b"HTTP/1.") => Refusal::Http1,
                _ => Refusal::Garbage,
            });
        }
        self.seen += length;
        Ok(self.seen == PREFACE.len())
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.waiting.is_none() {
            return ready!(this.poll_pipe(cx))?.poll_read(cx, buffer);
        }
        this.check_deadline(cx)?;
        let before = buffer.filled().len();
        ready!(ready!(this.poll_pipe(cx))?.poll_read(cx, buffer))?;
        let arrived = &buffer.filled()[before..];
        match this.waiting.as_mut().map(|waiting| waiting.check(arrived)) {
            Some(Err(refusal)) => return Poll::Ready(Err(this.refuse(&refusal))),
            Some(Ok(true)) => this.waiting = None,
            _ => {}
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_pipe(cx))?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.get_mut().poll_pipe(cx))?.poll_write_vectored(cx, slices)
    }

    /// Always returns true. This method is called before the handshake, when the kind of stream is still unknown, but
    /// both plain and TLS streams support vectored writes.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.get_mut().poll_pipe(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut().wire.pipe() {
            Some(pipe) => pipe.poll_shutdown(cx),
            // Dropping the connection closes the socket.
            None => Poll::Ready(Ok(())),
        }
    }
}
