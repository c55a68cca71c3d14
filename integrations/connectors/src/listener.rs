//! The limits of the HTTP servers on connections, time and memory.

use std::time::Duration;

use bytes::Bytes;
use callboard_http::Limits;
pub(crate) use callboard_http::text;
use http::{Response, StatusCode, header::RETRY_AFTER};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};

/// The idle timeout exceeds the 60 seconds of common load balancers, so that they close first.
pub(crate) const LIMITS: Limits =
    Limits { connections: 4_096, idle_timeout: Duration::from_secs(75) };
/// The largest body, before and after decompression.
pub(crate) const BODY_BYTES_MAX: usize = 4 << 20;
/// The bytes of all bodies in memory. A signature can be checked only after the whole body has arrived.
static BODY_BYTES: Semaphore = Semaphore::const_new(256 << 20);
/// The time limit for a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// A body that counts against [`BODY_BYTES`] for as long as any event refers to it.
struct CountedBody {
    data: Vec<u8>,
    _permit: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

fn reserve(bytes: usize) -> Option<SemaphorePermit<'static>> {
    BODY_BYTES.try_acquire_many(bytes.try_into().ok()?).ok()
}

/// Counts a decompressed body against the memory limit. Returns `None` if it does not fit.
pub(crate) fn counted(data: Vec<u8>) -> Option<Bytes> {
    Some(Bytes::from_owner(CountedBody { _permit: reserve(data.capacity())?, data }))
}

/// Reads a whole body, or returns the response that refuses it.
pub(crate) async fn read_body(mut body: Incoming) -> Result<Bytes, Response<Bytes>> {
    let reading = async {
        let mut data = Vec::new();
        let mut permit = reserve(0).ok_or_else(unavailable)?;
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else {
                return Err(text(StatusCode::BAD_REQUEST, "the body is incomplete"));
            };
            let chunk = frame.into_data().unwrap_or_default();
            if data.len() + chunk.len() > BODY_BYTES_MAX {
                drop((data, permit));
                // Many clients read the response only after they have sent everything.
                while let Some(Ok(_)) = body.frame().await {}
                return Err(text(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    &format!("the body has more than {BODY_BYTES_MAX} bytes"),
                ));
            }
            permit.merge(reserve(chunk.len()).ok_or_else(unavailable)?);
            data.extend_from_slice(&chunk);
        }
        Ok(Bytes::from_owner(CountedBody { data, _permit: permit }))
    };
    match timeout(READ_TIMEOUT, reading).await {
        Ok(result) => result,
        Err(_) => Err(text(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time")),
    }
}

/// Asks the sender to retry. The cause is only in the connector's status, because senders are outsiders.
pub(crate) fn unavailable() -> Response<Bytes> {
    let mut response = text(
        StatusCode::SERVICE_UNAVAILABLE,
        "the source is paused or unavailable; send the event again",
    );
    response.headers_mut().insert(RETRY_AFTER, 5.into());
    response
}
