//! A TCP relay on loopback that adds latency, like a database in another availability zone.
//!
//! It uses threads, because Tokio's timers round up to whole milliseconds. Only responses are delayed, so that a round trip
//! includes the error of only one timer. Pipelined data is delayed once, as on a network.

use std::{
    io::{self, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;

use crate::{error::Error, measure};

/// The maximum size of one read.
const CHUNK_BYTES: usize = 64 * 1024;

/// The maximum number of delayed chunks on one connection.
const CHUNKS_MAX: usize = 1_024;

/// The number of round trips in one calibration step.
const PINGS: usize = 101;

/// A listening relay. Its connections last until either side closes them.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    /// The measured median time that the relay adds to a round trip.
    pub(super) added: Duration,
    _accepting: AbortOnDropHandle<io::Result<()>>,
}

impl Relay {
    /// Starts a relay that adds `latency` to each round trip, including its own overhead.
    pub(super) async fn start(target: String, latency: Duration) -> Result<Self, Error> {
        let calibrated = spawn_blocking(move || calibrate(latency)).await;
        let (delay, added) = calibrated.map_err(io::Error::from)??;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let accepting = tokio::spawn(async move {
            loop {
                let client = listener.accept().await?.0.into_std()?;
                client.set_nonblocking(false)?;
                relay(client, TcpStream::connect(&target)?, delay)?;
            }
        });
        Ok(Self { address, added, _accepting: AbortOnDropHandle::new(accepting) })
    }
}

#[expect(clippy::disallowed_methods, reason = "the relay's own thread sleeps to add latency")]
fn relay(mut client: TcpStream, mut server: TcpStream, delay: Duration) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut from_client = client.try_clone()?;
    let mut from_server = server.try_clone()?;
    let (sender, delayed) = mpsc::sync_channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    thread::spawn(move || {
        read_chunks(&mut from_client, |chunk| server.write_all(chunk).is_ok());
        server.shutdown(Shutdown::Both)
    });
    thread::spawn(move || {
        read_chunks(&mut from_server, |chunk| sender.send((measure::now(), chunk.into())).is_ok());
    });
    thread::spawn(move || {
        for (received, chunk) in delayed {
            thread::sleep(delay.saturating_sub(received.elapsed()));
            client.write_all(&chunk)?;
        }
        client.shutdown(Shutdown::Both)
    });
    Ok(())
}

/// Reads until the connection ends or `consume` returns false.
fn read_chunks(socket: &mut TcpStream, mut consume: impl FnMut(&[u8]) -> bool) {
    let mut chunk = vec![0; CHUNK_BYTES];
    while matches!(socket.read(&mut chunk), Ok(bytes @ 1..) if consume(&chunk[..bytes])) {}
}

/// Returns the delay that compensates for the relay's overhead, and the latency that the relay adds with that delay.
fn calibrate(latency: Duration) -> io::Result<(Duration, Duration)> {
    let direct = round_trip(None)?;
    let overhead = round_trip(Some(latency))?.saturating_sub(direct + latency);
    // A larger overhead comes from other load on the machine, which may end.
    let delay = latency - overhead.min(latency / 5);
    Ok((delay, round_trip(Some(delay))?.saturating_sub(direct)))
}

/// Returns the median round trip to an echo thread, through a relay if there is a delay.
fn round_trip(delay: Option<Duration>) -> io::Result<Duration> {
    let (mut client, mut echo) = socket_pair()?;
    let mut replies = echo.try_clone()?;
    thread::spawn(move || read_chunks(&mut echo, |chunk| replies.write_all(chunk).is_ok()));
    if let Some(delay) = delay {
        let (outer, accepted) = socket_pair()?;
        relay(accepted, client, delay)?;
        client = outer;
    }
    let mut times = [Duration::ZERO; PINGS];
    for time in &mut times {
        let sent = measure::now();
        client.write_all(&[0])?;
        client.read_exact(&mut [0])?;
        *time = sent.elapsed();
    }
    times.sort_unstable();
    Ok(times[PINGS / 2])
}

fn socket_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
}
