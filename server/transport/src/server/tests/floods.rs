//! Tests of floods of frames that are cheap to send but could be expensive for a server.

use super::*;

// Frame types and flags from RFC 9113.
const HEADERS: u8 = 1;
const PRIORITY: u8 = 2;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;
const CANCEL: u32 = 8;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
    let mut made = vec![length[1], length[2], length[3], kind, flags];
    made.extend(stream.to_be_bytes());
    made.extend(payload);
    made
}

/// Returns the header block of a call that stays open.
fn watch_headers() -> Vec<u8> {
    // POST and http are in HPACK's static table. The other headers have an indexed or literal name.
    let mut block = vec![0x83, 0x86];
    let named: [(&[u8], &str); 4] = [
        (&[0x04], "/grpc.health.v1.Health/Watch"),
        (&[0x01], "localhost"),
        (&[0x0f, 0x10], "application/grpc"),
        (&[0x00, 2, b't', b'e'], "trailers"),
    ];
    for (name, value) in named {
        block.extend(name);
        block.push(u8::try_from(value.len()).expect("short"));
        block.extend(value.as_bytes());
    }
    block
}

/// Sends frames for as long as the server accepts them, and discards its responses. Returns a task that completes when
/// the connection closes.
async fn flood(
    address: SocketAddr,
    frames: impl Iterator<Item = Vec<u8>>,
) -> tokio::task::JoinHandle<()> {
    let stream = TcpStream::connect(address).await.expect("connect");
    let (mut reading, mut writing) = stream.into_split();
    let ended = tokio::spawn(async move {
        let mut buffer = vec![0; 64 * 1024];
        while reading.read(&mut buffer).await.is_ok_and(|length| length > 0) {}
    });
    writing.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("send");
    writing.write_all(&frame(SETTINGS, 0, 0, &[])).await.expect("send");
    for frame in frames {
        if ended.is_finished() || writing.write_all(&frame).await.is_err() {
            break;
        }
    }
    // Keep the write half open, because dropping it would close the connection from the client side.
    tokio::spawn(async move {
        let _ = ended.await;
        drop(writing);
    })
}

#[tokio::test]
async fn headers_without_end_end_their_connection_only() {
    let (address, shutdown) = start();
    for more in [vec![], [0x00, 1, b'a', 1, b'b'].repeat(1_000)] {
        let first = frame(HEADERS, 0, 1, &watch_headers());
        let rest = (0..10_000).map(|_| frame(CONTINUATION, 0, 1, &more));
        let ended = flood(address, std::iter::once(first).chain(rest)).await;
        let ended = tokio::time::timeout(Duration::from_secs(60), ended).await;
        ended.expect("the connection is closed").expect("no panic");
        is_served(address).await;
    }
    shutdown.cancel();
}

#[tokio::test]
async fn rapid_resets_end_their_connection_only() {
    let (address, shutdown) = start();
    let headers = watch_headers();
    let streams = (0..10_000).map(|number| {
        let stream = 2 * number + 1;
        let request = frame(HEADERS, END_HEADERS, stream, &headers);
        [request, frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes())].concat()
    });
    let ended = flood(address, std::iter::once(streams.flatten().collect())).await;
    let ended = tokio::time::timeout(Duration::from_secs(60), ended).await;
    ended.expect("the connection is closed").expect("no panic");
    is_served(address).await;
    shutdown.cancel();
}

/// The MadeYouReset attack: each stream violates the protocol after its request is accepted, which makes the server
/// reset it.
#[tokio::test]
async fn streams_that_make_the_server_reset_them_end_their_connection_only() {
    let (address, shutdown) = start();
    let headers = watch_headers();
    for increment in [0_u32, 0x7fff_ffff] {
        let streams = (0..10_000).map(|number| {
            let stream = 2 * number + 1;
            let request = frame(HEADERS, END_HEADERS, stream, &headers);
            [request, frame(WINDOW_UPDATE, 0, stream, &increment.to_be_bytes())].concat()
        });
        let ended = flood(address, streams).await;
        let ended = tokio::time::timeout(Duration::from_secs(60), ended).await;
        ended.expect("the connection is closed").expect("no panic");
        is_served(address).await;
    }
    shutdown.cancel();
}

#[tokio::test]
async fn a_flood_of_control_frames_does_not_block_other_clients() {
    let (address, shutdown) = start();
    let idle = [
        frame(PING, 0, 0, &[7; 8]),
        frame(SETTINGS, 0, 0, &[]),
        frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0xff, 0xff]),
        frame(PRIORITY, 0, 1, &[0, 0, 0, 0, 16]),
    ];
    for one in idle {
        let held = flood(address, (0..5_000).map(|_| one.clone())).await;
        is_served(address).await;
        held.abort();
    }
    shutdown.cancel();
}

#[tokio::test]
async fn malformed_bodies_are_rejected_and_the_connection_stays_open() {
    let (address, shutdown) = start();
    let stream = TcpStream::connect(address).await.expect("connect");
    let (mut sending, connection) = h2::client::handshake(stream).await.expect("handshake");
    tokio::spawn(connection);
    let length = u32::try_from(MESSAGE_BYTES_MAX + 1).expect("it fits").to_be_bytes();
    let bodies: [(&str, &str, Vec<u8>); 6] = [
        ("nothing", "", vec![]),
        ("half a prefix", "", vec![0, 0]),
        ("less than it says", "", vec![0, 0, 0, 0, 9, 1]),
        ("a byte too much", "", [&[0][..], &length].concat()),
        ("compressed without a word", "", vec![1, 0, 0, 0, 1, 0]),
        ("compressed", "gzip", vec![1, 0, 0, 0, 2, 0x1f, 0x8b]),
    ];
    for (what, encoding, body) in bodies {
        let uri = format!("http://{address}/grpc.health.v1.Health/Check");
        let request = http::Request::post(uri).header("content-type", "application/grpc");
        let request =
            if encoding.is_empty() { request } else { request.header("grpc-encoding", encoding) };
        sending = sending.ready().await.expect("the connection goes on");
        let request = request.body(()).expect("a request");
        let (answer, mut sent) = sending.send_request(request, false).expect("send");
        sent.send_data(body.into(), true).expect("send");
        let mut response = answer.await.expect("an answer");
        let status = match response.headers().get("grpc-status").cloned() {
            Some(status) => status,
            None => {
                while response.body_mut().data().await.is_some() {}
                let trailers = response.body_mut().trailers().await.expect("an end");
                trailers.expect("trailers").get("grpc-status").expect("a status").clone()
            }
        };
        assert_ne!(status, "0", "{what} is no request");
    }
    is_served(address).await;
    shutdown.cancel();
}
