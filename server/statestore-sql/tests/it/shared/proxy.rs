//! A TCP proxy that recognises COMMIT statements and injects faults into them.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::watch,
};

/// The last bytes of a simple query that commits, for PostgreSQL and for MySQL.
const COMMIT: [&[u8]; 2] = [b"COMMIT\0", b"COMMIT"];

/// The fault to inject into the next COMMIT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Fault {
    /// No fault.
    None,
    /// The connection is cut before the server receives the COMMIT.
    CutBefore,
    /// The COMMIT is forwarded, and the connection is cut immediately afterwards.
    CutAtOnce,
    /// The server responds to the COMMIT, and the connection is cut before the client receives the response.
    CutAfter,
    /// The COMMIT is held back, with the connection open, until [`Proxy::release`].
    Hold,
}

/// A running proxy.
#[derive(Debug)]
pub(crate) struct Proxy {
    port: u16,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    next: AtomicU8,
    hit: AtomicUsize,
    held: watch::Sender<bool>,
    cut: watch::Sender<u64>,
}

impl Proxy {
    /// Starts a proxy for the server in `url`. Also returns the URL that connects through the proxy.
    pub(crate) async fn start(url: &str) -> (Self, String) {
        let (front, database) = url.rsplit_once('/').expect("a database");
        let (front, port) = front.rsplit_once(':').expect("a port");
        let server: u16 = port.parse().expect("a port");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let port = listener.local_addr().expect("bound").port();
        let shared = Arc::new(Shared {
            next: AtomicU8::new(Fault::None as u8),
            hit: AtomicUsize::new(0),
            held: watch::Sender::new(false),
            cut: watch::Sender::new(0),
        });
        let serving = Arc::clone(&shared);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let Ok(server) = TcpStream::connect(("127.0.0.1", server)).await else { continue };
                tokio::spawn(carry(client, server, Arc::clone(&serving)));
            }
        });
        (Self { port, shared }, format!("{front}:{port}/{database}"))
    }

    /// Sets the fault for the next COMMIT only.
    pub(crate) fn next(&self, fault: Fault) {
        self.shared.next.store(fault as u8, Ordering::SeqCst);
    }

    /// Returns the number of faults injected so far.
    pub(crate) fn hits(&self) -> usize {
        self.shared.hit.load(Ordering::SeqCst)
    }

    /// Waits until a COMMIT is held back.
    pub(crate) async fn holds(&self) {
        let mut held = self.shared.held.subscribe();
        held.wait_for(|held| *held).await.expect("running");
    }

    /// Forwards the held COMMIT.
    pub(crate) fn release(&self) {
        self.shared.held.send_replace(false);
    }

    /// Cuts every connection.
    pub(crate) fn cut_all(&self) {
        self.shared.cut.send_modify(|count| *count += 1);
    }

    /// Returns the proxy's port.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }
}

async fn carry(client: TcpStream, server: TcpStream, shared: Arc<Shared>) {
    client.set_nodelay(true).expect("open");
    server.set_nodelay(true).expect("open");
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let mut cut = shared.cut.subscribe();
    let swallow = AtomicBool::new(false);
    // Both ends are dropped together, whichever direction ends first.
    tokio::select! {
        () = requests(from_client, to_server, &shared, &swallow) => {}
        () = answers(from_server, to_client, &swallow) => {}
        _ = cut.changed() => {}
    }
}

async fn requests(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    shared: &Shared,
    swallow: &AtomicBool,
) {
    let mut buffer = vec![0; 64 * 1_024];
    loop {
        let Ok(count @ 1..) = from.read(&mut buffer).await else { return };
        let part = &buffer[..count];
        let fault = match COMMIT.iter().any(|end| part.ends_with(end)) {
            true => shared.next.swap(Fault::None as u8, Ordering::SeqCst),
            false => Fault::None as u8,
        };
        shared.hit.fetch_add(usize::from(fault != Fault::None as u8), Ordering::SeqCst);
        if fault == Fault::CutBefore as u8 {
            return;
        }
        if fault == Fault::Hold as u8 {
            shared.held.send_replace(true);
            let mut held = shared.held.subscribe();
            let _gone = held.wait_for(|held| !*held).await;
        }
        // For `CutAfter`, the next response closes the connection.
        swallow.store(fault == Fault::CutAfter as u8, Ordering::SeqCst);
        if to.write_all(part).await.is_err() || fault == Fault::CutAtOnce as u8 {
            return;
        }
    }
}

async fn answers(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, swallow: &AtomicBool) {
    let mut buffer = vec![0; 64 * 1_024];
    loop {
        let Ok(count @ 1..) = from.read(&mut buffer).await else { return };
        if swallow.load(Ordering::SeqCst) || to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}
