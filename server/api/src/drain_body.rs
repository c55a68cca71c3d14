//! Drains the body of an HTTP/1 request whose response was sent before the body was read.
//!
//! Otherwise hyper closes the connection without notice. A client that is still sending would never see the response,
//! and a client with a connection pool would lose its next request.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use connectrpc::http_body::{Body as HttpBody, Frame, SizeHint};
use http::{Request, Version, header::EXPECT};
use http_body_util::BodyExt as _;
use tonic::{Status, body::Body};

/// The maximum size and duration for draining a body. The connection is closed if either is exceeded.
const LINGER_BYTES_MAX: usize = 64 * 1024 * 1024;
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);

struct DrainOnDrop(Body);

/// Wraps the request so that its body is read to the end even if the handler drops it.
pub(crate) fn drain_on_drop(request: Request<Body>) -> Request<Body> {
    // Do not drain after `Expect: 100-continue`. That client may never send the body, and its next request must not be
    // mistaken for the body.
    if request.version() == Version::HTTP_2 || request.headers().contains_key(EXPECT) {
        return request;
    }
    request.map(|body| Body::new(DrainOnDrop(body)))
}

impl HttpBody for DrainOnDrop {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = Pin::new(&mut self.0).poll_frame(cx);
        if matches!(frame, Poll::Ready(None | Some(Err(_)))) {
            self.0 = Body::empty();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for DrainOnDrop {
    fn drop(&mut self) {
        if !self.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(discard(std::mem::take(&mut self.0)));
        }
    }
}

async fn discard(mut body: Body) {
    let reading = async {
        let mut bytes = 0;
        while bytes < LINGER_BYTES_MAX
            && let Some(Ok(frame)) = body.frame().await
        {
            bytes += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    let _late = tokio::time::timeout(LINGER_TIMEOUT, reading).await;
}
