//! The HTTP/2 limits of every listener. tonic's defaults are unsafe on an exposed port, because they do not limit the
//! number of streams.

use std::time::Duration;

use http::Request;
use tonic::{body::Body, transport::Server};
use tower::{layer::util::Stack, util::MapRequestLayer};

use crate::accept::ConnectInfo;

/// The maximum number of open streams per connection.
///
/// Unary callers share one connection, and each call that waits for its actor holds a stream, so the limit must allow
/// for 1,000 callers of a busy actor. An idle stream uses about 10 KiB, so a hostile connection can hold at most 40
/// MiB.
pub const STREAMS_MAX: u32 = 4_096;
/// The flow control window of a connection and of a stream, in bytes.
///
/// With a small window and small frames, h2 closes the connection ("too_many_data_frames") once a few hundred calls are
/// in flight. 16 MiB was enough for 8,192 calls. The adaptive window is disabled because it starts small.
pub const WINDOW_BYTES: u32 = 16 * 1024 * 1024;
/// The maximum HTTP/2 frame size. Larger frames would let one message delay the others on its connection.
pub const FRAME_BYTES_MAX: u32 = 64 * 1024;
/// The maximum size of a request's headers. It is large enough for the largest token.
pub const HEADER_LIST_BYTES_MAX: u32 = 64 * 1024;
/// The number of streams that a client may reset before the server has accepted them. If it resets more, its connection
/// is closed. This defends against the rapid reset attack.
pub const PENDING_RESETS_MAX: usize = 64;
/// The number of streams that the server resets because of a client's errors before it closes the connection. This
/// defends against the MadeYouReset attack.
pub const LOCAL_RESETS_MAX: usize = 1_024;
/// How long a connection may be idle before a ping is sent.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(20);
/// How long to wait for the response to a ping.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A layer that adds [`TcpConnectInfo`](tonic::transport::server::TcpConnectInfo) to the extensions of each request,
/// where libraries expect it.
pub type ConnectInfoLayer = MapRequestLayer<fn(Request<Body>) -> Request<Body>>;

fn add_connect_info(mut request: Request<Body>) -> Request<Body> {
    if let Some(info) = request.extensions().get::<ConnectInfo>() {
        let tcp = info.tcp().clone();
        request.extensions_mut().insert(tcp);
    }
    request
}

/// Applies the limits to a server. Message size must be limited on each service, with
/// `max_decoding_message_size(callboard_types::limits::MESSAGE_BYTES_MAX)`.
///
/// [`crate::accept`] sets the TCP options, because tonic ignores its own when it is given a stream of connections.
#[must_use]
pub fn configure<L>(server: Server<L>) -> Server<Stack<ConnectInfoLayer, L>> {
    server
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_adaptive_window(Some(false))
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .http2_max_local_error_reset_streams(Some(LOCAL_RESETS_MAX))
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .layer(MapRequestLayer::new(add_connect_info as fn(_) -> _))
}

#[cfg(test)]
mod tests;
