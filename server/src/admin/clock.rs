//! The admin endpoints of the test clock: `GET /clock` and `POST /clock/advance`.

use std::sync::{Arc, OnceLock};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use callboard_data_plane::test_clock::{Error, TestClock};
use callboard_types::limits::TEST_CLOCK_BODY_BYTES_MAX;
use serde::Deserialize;
use serde_json::{Value, json};

const JSON: &str = "application/json";

/// The node's test clock. It stays empty on a node that has none.
pub(crate) type ClockSlot = Arc<OnceLock<TestClock>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Advance {
    ms: u64,
}

/// An error response.
struct Rejection(StatusCode, String);

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        respond(self.0, &json!({"message": self.1}))
    }
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::TooFar => StatusCode::BAD_REQUEST,
            Error::Unsettled(_) | Error::TooManySteps | Error::TimedOut => StatusCode::CONFLICT,
            Error::Stopped => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(status, error.to_string())
    }
}

pub(super) fn routes(slot: ClockSlot) -> Router {
    let wrong_method = || async {
        Rejection(StatusCode::METHOD_NOT_ALLOWED, "use GET /clock or POST /clock/advance".into())
    };
    Router::new()
        .route("/clock", get(read).fallback(wrong_method))
        .route("/clock/advance", post(advance).fallback(wrong_method))
        .with_state(slot)
}

async fn read(State(slot): State<ClockSlot>) -> Result<Response, Rejection> {
    require_clock(&slot).map(time_of)
}

async fn advance(
    State(slot): State<ClockSlot>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Rejection> {
    // Read the body first. Closing a connection with unread data resets it, and the client could lose the error.
    let body = to_bytes(body, TEST_CLOCK_BODY_BYTES_MAX).await;
    let clock = require_clock(&slot)?;
    check_headers(&headers)?;
    let body = body.map_err(|error| {
        invalid_body(&format!("{error}; the limit is {TEST_CLOCK_BODY_BYTES_MAX} bytes"))
    })?;
    let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
    let Advance { ms } =
        serde_json::from_slice(text).map_err(|error| invalid_body(&error.to_string()))?;
    clock.advance(ms).await?;
    Ok(time_of(clock))
}

fn require_clock(slot: &ClockSlot) -> Result<&TestClock, Rejection> {
    let text = "this node has no test clock. Start the node with `callboard dev --ephemeral`, without \
        CALLBOARD__STORE__URL and without CALLBOARD__CLUSTER__* settings";
    slot.get().ok_or_else(|| Rejection(StatusCode::NOT_FOUND, text.to_owned()))
}

/// Rejects requests from web pages. A browser sends `Origin` with every POST, even after DNS rebinding, and a form
/// cannot send the JSON content type.
fn check_headers(headers: &HeaderMap) -> Result<(), Rejection> {
    if headers.contains_key(header::ORIGIN) {
        let text = "web pages may not advance the clock; send the request without an Origin header";
        return Err(Rejection(StatusCode::FORBIDDEN, text.to_owned()));
    }
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    if !media_type.trim().eq_ignore_ascii_case(JSON) {
        let text = format!("the request must have the header Content-Type: {JSON}");
        return Err(Rejection(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    Ok(())
}

fn invalid_body(why: &str) -> Rejection {
    let text = format!(r#"the body must be {{"ms": N}} with a non-negative integer N: {why}"#);
    Rejection(StatusCode::BAD_REQUEST, text)
}

fn time_of(clock: &TestClock) -> Response {
    let (now, offset_ms) = clock.read();
    respond(StatusCode::OK, &json!({"now_ms": now.0, "offset_ms": offset_ms}))
}

fn respond(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, JSON)], format!("{body}\n")).into_response()
}
