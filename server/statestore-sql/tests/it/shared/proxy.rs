//! A TCP proxy that injects faults into commits. A single-statement commit on PostgreSQL counts as a COMMIT too.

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
    sync::{Notify, watch},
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
    /// The client's connection is cut, and the server receives the COMMIT only at [`Proxy::deliver`].
    Delay,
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
    requests: AtomicUsize,
    scripts: AtomicUsize,
    /// Changes whenever a response is withheld from the client.
    swallowed: watch::Sender<()>,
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
            requests: AtomicUsize::new(0),
            scripts: AtomicUsize::new(0),
            swallowed: watch::Sender::new(()),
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

    /// Forwards the delayed COMMIT, and waits for the server's response.
    pub(crate) async fn deliver(&self) {
        let mut swallowed = self.shared.swallowed.subscribe();
        self.release();
        swallowed.changed().await.expect("running");
    }

    /// Returns the number of requests since the last call. A request that exceeds one packet may count several times.
    pub(crate) fn take_round_trips(&self) -> usize {
        self.shared.requests.swap(0, Ordering::SeqCst)
    }

    /// Returns how many requests in MySQL transactions had several statements.
    pub(crate) fn scripts(&self) -> usize {
        self.shared.scripts.load(Ordering::SeqCst)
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

/// How the requests of one connection control its responses.
#[derive(Default)]
struct Responses {
    /// Whether the next response closes the connection instead of being forwarded.
    swallow: AtomicBool,
    cut_client: Notify,
}

/// Recognises the commits of one connection.
#[derive(Default)]
struct Commits {
    /// The names of the prepared single-statement commits.
    prepared: Vec<Vec<u8>>,
}

impl Commits {
    fn is_commit(&mut self, request: &[u8]) -> bool {
        // A PostgreSQL message has a type and a length. Parse and Bind continue with two strings.
        let mut strings = request.get(5..).unwrap_or_default().split(|byte| *byte == 0);
        match (request[0], strings.next(), strings.next()) {
            (b'P', Some(name), Some(text)) if text.starts_with(b"WITH guard ") => {
                self.prepared.push(name.to_vec());
                false
            }
            (b'B', _, Some(name)) if self.prepared.iter().any(|known| known == name) => true,
            _ => COMMIT.iter().any(|end| request.ends_with(end)),
        }
    }
}

async fn carry(client: TcpStream, server: TcpStream, shared: Arc<Shared>) {
    client.set_nodelay(true).expect("open");
    server.set_nodelay(true).expect("open");
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let mut cut = shared.cut.subscribe();
    let responses = Responses::default();
    // Both ends are dropped together, whichever direction ends first.
    tokio::select! {
        () = requests(from_client, to_server, &shared, &responses) => {}
        () = answers(from_server, to_client, &shared, &responses) => {}
        _ = cut.changed() => {}
    }
}

async fn requests(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    shared: &Shared,
    responses: &Responses,
) {
    let mut commits = Commits::default();
    let mut in_transaction = false;
    let mut buffer = vec![0; 64 * 1_024];
    loop {
        let Ok(count @ 1..) = from.read(&mut buffer).await else { return };
        let part = &buffer[..count];
        shared.requests.fetch_add(1, Ordering::SeqCst);
        let is_script = in_transaction && part.windows(2).any(|pair| pair == b"; ");
        shared.scripts.fetch_add(is_script.into(), Ordering::SeqCst);
        in_transaction = part.ends_with(b"BEGIN") || in_transaction && !part.ends_with(b"COMMIT");
        let fault = match commits.is_commit(part) {
            true => shared.next.swap(Fault::None as u8, Ordering::SeqCst),
            false => Fault::None as u8,
        };
        shared.hit.fetch_add(usize::from(fault != Fault::None as u8), Ordering::SeqCst);
        if fault == Fault::CutBefore as u8 {
            return;
        }
        let is_delayed = fault == Fault::Delay as u8;
        if fault == Fault::Hold as u8 || is_delayed {
            shared.held.send_replace(true);
            if is_delayed {
                responses.cut_client.notify_one();
            }
            let mut held = shared.held.subscribe();
            let _gone = held.wait_for(|held| !*held).await;
        }
        responses.swallow.store(fault == Fault::CutAfter as u8 || is_delayed, Ordering::SeqCst);
        if to.write_all(part).await.is_err() || fault == Fault::CutAtOnce as u8 {
            return;
        }
        if is_delayed {
            // The client is gone, but the server's connection must stay open until it has responded.
            return std::future::pending().await;
        }
    }
}

async fn answers(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    shared: &Shared,
    responses: &Responses,
) {
    let mut buffer = vec![0; 64 * 1_024];
    loop {
        let read = tokio::select! {
            read = from.read(&mut buffer) => read,
            () = responses.cut_client.notified() => {
                let _gone = to.shutdown().await;
                continue;
            }
        };
        let Ok(count @ 1..) = read else { return };
        if responses.swallow.load(Ordering::SeqCst) {
            shared.swallowed.send_replace(());
            return;
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}
