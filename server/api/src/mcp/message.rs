//! JSON-RPC messages, and the differences between the revisions of MCP.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use callboard_data_plane::transcode::JSON;
use callboard_proto::gateway::v1::InvokeRequest;
use callboard_types::{CallError, Retry};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header::RETRY_AFTER};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json, value::RawValue};
use tonic::body::Body;

use crate::{error::HttpError, headers, rest::response::buffered};

/// The supported revisions, newest first. Only the newest is stateless; the others begin with `initialize`.
pub(super) const REVISIONS: [&str; 3] = ["2026-07-28", "2025-11-25", "2025-06-18"];
pub(super) const SERVER_INFO: &str =
    concat!(r#"{"name":"callboard","version":""#, env!("CARGO_PKG_VERSION"), r#""}"#);

const PARSE_ERROR: i32 = -32_700;
const INVALID_REQUEST: i32 = -32_600;
const METHOD_NOT_FOUND: i32 = -32_601;
const INVALID_PARAMS: i32 = -32_602;
const INTERNAL_ERROR: i32 = -32_603;
const HEADER_MISMATCH: i32 = -32_020;
const UNSUPPORTED_REVISION: i32 = -32_022;
/// The longest id of a request, in bytes.
const ID_BYTES_MAX: usize = 1_024;

static REVISION_HEADER: HeaderName = HeaderName::from_static("mcp-protocol-version");
static METHOD_HEADER: HeaderName = HeaderName::from_static("mcp-method");
static NAME_HEADER: HeaderName = HeaderName::from_static("mcp-name");

/// A request, or a notification if it has no id.
#[derive(Deserialize)]
pub(super) struct Envelope<'a> {
    #[serde(borrow)]
    jsonrpc: Cow<'a, str>,
    #[serde(default, borrow, deserialize_with = "present")]
    pub(super) id: Option<&'a RawValue>,
    #[serde(borrow)]
    method: Cow<'a, str>,
    #[serde(borrow)]
    params: Option<&'a RawValue>,
}

/// Keeps `null` apart from a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(from).map(Some)
}

/// The parameters of all supported methods. Arguments stay text, so that numbers keep their digits.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Params<'a> {
    pub(super) name: Option<String>,
    #[serde(borrow)]
    pub(super) arguments: Option<&'a RawValue>,
    pub(super) cursor: Option<String>,
    protocol_version: Option<String>,
    #[serde(borrow, rename = "_meta")]
    meta: Option<Meta<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Meta<'a> {
    #[serde(borrow, rename = "io.modelcontextprotocol/protocolVersion")]
    revision: Option<Cow<'a, str>>,
    #[serde(borrow, rename = "io.modelcontextprotocol/clientCapabilities")]
    capabilities: Option<&'a RawValue>,
    #[serde(rename = "io.callboard/idempotencyKey")]
    idempotency_key: Option<String>,
    traceparent: Option<String>,
    tracestate: Option<String>,
}

/// A request whose revision and headers have been checked.
pub(super) struct Message<'a> {
    pub(super) method: &'a str,
    pub(super) params: Params<'a>,
    pub(super) is_stateless: bool,
}

/// A JSON-RPC error.
#[derive(Debug)]
pub(super) struct Failure {
    status: StatusCode,
    code: i32,
    message: String,
    data: Option<Value>,
    is_retryable: bool,
}

impl<'a> Envelope<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Failure> {
        let invalid = |text: String| Failure::bad_request(INVALID_REQUEST, text);
        // serde would read a list as a struct.
        if text.trim_start().starts_with('[') {
            return Err(invalid("MCP has no batches; send each message in its own request".into()));
        }
        let envelope: Self = serde_json::from_str(text).map_err(|error| match error.is_data() {
            true => invalid(format!("the body is not a JSON-RPC request: {error}")),
            false => {
                Failure::bad_request(PARSE_ERROR, format!("the body is not valid JSON: {error}"))
            }
        })?;
        if envelope.jsonrpc != "2.0" {
            return Err(invalid(r#"the field `jsonrpc` must be "2.0""#.into()));
        }
        let is_id = |id: &str| {
            id.len() <= ID_BYTES_MAX && (id.starts_with('"') || id.parse::<i128>().is_ok())
        };
        if envelope.id.is_some_and(|id| !is_id(id.get())) {
            return Err(invalid(format!(
                "the `id` must be an integer, or a string of at most {ID_BYTES_MAX} bytes"
            )));
        }
        Ok(envelope)
    }
}

impl<'a> Message<'a> {
    /// Parses the parameters, and compares them with MCP's headers. It removes those, so that they are not passed on.
    pub(super) fn check(
        envelope: &'a Envelope<'a>,
        headers: &mut HeaderMap,
    ) -> Result<Self, Failure> {
        let params: Params<'a> = match envelope.params.map(RawValue::get) {
            None => Params::default(),
            Some(text) if !text.starts_with('{') => {
                return Err(malformed("`params` must be an object"));
            }
            Some(text) => {
                serde_json::from_str(text).map_err(|error| malformed(&error.to_string()))?
            }
        };
        let names = [&REVISION_HEADER, &METHOD_HEADER, &NAME_HEADER];
        if let Some(name) =
            names.iter().find(|name| headers.get_all(**name).iter().nth(1).is_some())
        {
            return Err(Failure::bad_request(
                HEADER_MISMATCH,
                format!("the header {name} is repeated"),
            ));
        }
        let [revision, method, name] = names.map(|name| headers.remove(name));
        let in_header = revision.as_ref().map(|it| String::from_utf8_lossy(it.as_bytes()));
        let in_body = params.meta.as_ref().and_then(|meta| meta.revision.as_deref());
        if in_body.is_some() {
            check_header(&REVISION_HEADER, revision.as_ref(), in_body, true)?;
        }
        let is_negotiating = envelope.method == "initialize" && in_body.is_none();
        let requested = in_header.as_deref().filter(|_| !is_negotiating);
        if let Some(unknown) = requested.filter(|it| !REVISIONS.contains(it)) {
            let data = Some(json!({"supported": REVISIONS, "requested": unknown}));
            let text =
                format!("Unsupported protocol version; the node supports {}", REVISIONS.join(", "));
            return Err(Failure { data, ..Failure::bad_request(UNSUPPORTED_REVISION, text) });
        }
        let is_stateless = requested == Some(REVISIONS[0]);
        if is_stateless
            && params
                .meta
                .as_ref()
                .is_none_or(|it| it.revision.is_none() || it.capabilities.is_none())
        {
            return Err(malformed(
                "`_meta` must have the protocol version and the client's capabilities",
            ));
        }
        check_header(&METHOD_HEADER, method.as_ref(), Some(&envelope.method), is_stateless)?;
        if envelope.method == "tools/call" {
            check_header(&NAME_HEADER, name.as_ref(), params.name.as_deref(), is_stateless)?;
        }
        Ok(Self { method: &envelope.method, params, is_stateless })
    }

    /// Returns the revision with which to answer `initialize`.
    pub(super) fn negotiated_revision(&self) -> &'static str {
        let requested = self.params.protocol_version.as_deref();
        REVISIONS[1..].iter().find(|it| Some(**it) == requested).unwrap_or(&REVISIONS[1])
    }

    /// Builds a call with the request's idempotency key, timeout and metadata.
    pub(super) fn call(&self, headers: &HeaderMap) -> Result<InvokeRequest, CallError> {
        let mut call = headers::call(headers)?;
        let Some(meta) = &self.params.meta else { return Ok(call) };
        if let Some(key) = &meta.idempotency_key {
            callboard_data_plane::convert::check_request_id(key)?;
            call.request_id.clone_from(key);
            call.age_ms = Some(0);
        }
        for (name, value) in [("traceparent", &meta.traceparent), ("tracestate", &meta.tracestate)]
        {
            call.metadata.extend(value.clone().map(|value| (name.to_owned(), value)));
        }
        Ok(call)
    }

    pub(super) fn unknown_method(&self) -> Failure {
        let status = if self.is_stateless { StatusCode::NOT_FOUND } else { StatusCode::OK };
        let text = format!("Method not found: {:.128?}. The node offers only tools", self.method);
        Failure { status, ..Failure::bad_request(METHOD_NOT_FOUND, text) }
    }

    /// Encodes the response. `fields` is the inside of the result.
    pub(super) fn response(&self, id: &RawValue, fields: &str) -> String {
        let stateless = [
            r#""resultType":"complete","_meta":{"io.modelcontextprotocol/serverInfo":"#,
            SERVER_INFO,
            "},",
        ];
        let [a, b, c] = if self.is_stateless { stateless } else { [""; 3] };
        [r#"{"jsonrpc":"2.0","id":"#, id.get(), r#","result":{"#, a, b, c, fields, "}}"].concat()
    }
}

fn malformed(problem: &str) -> Failure {
    Failure::bad_request(INVALID_PARAMS, format!("the parameters are invalid: {problem}"))
}

/// Checks that a header repeats a value of the body. A proxy may have based a decision on the header.
fn check_header(
    name: &HeaderName,
    value: Option<&HeaderValue>,
    in_body: Option<&str>,
    is_required: bool,
) -> Result<(), Failure> {
    let text = match value.map(HeaderValue::as_bytes) {
        None if is_required && in_body.is_some() => format!("the header {name} is missing"),
        None => return Ok(()),
        Some(value) => {
            let encoded = value.strip_prefix(b"=?base64?").and_then(|it| it.strip_suffix(b"?="));
            let decoded = encoded.and_then(|it| STANDARD.decode(it).ok());
            if Some(decoded.as_deref().unwrap_or(value)) == in_body.map(str::as_bytes) {
                return Ok(());
            }
            format!("the header {name} differs from the body")
        }
    };
    Err(Failure::bad_request(HEADER_MISMATCH, text))
}

impl Failure {
    fn bad_request(code: i32, message: String) -> Self {
        Self { status: StatusCode::BAD_REQUEST, code, message, data: None, is_retryable: false }
    }

    pub(super) fn invalid_params(message: impl Into<String>) -> Self {
        Self { status: StatusCode::OK, ..Self::bad_request(INVALID_PARAMS, message.into()) }
    }

    pub(super) fn method_not_allowed() -> Self {
        let text =
            "the MCP endpoint accepts only POST; it has no sessions and sends no notifications";
        Self {
            status: StatusCode::METHOD_NOT_ALLOWED,
            ..Self::bad_request(INVALID_REQUEST, text.into())
        }
    }

    pub(super) fn is_unauthenticated(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
    }

    pub(super) fn response(self, id: Option<&RawValue>) -> Response<Body> {
        let mut error = json!({"code": self.code, "message": self.message});
        if let Some(data) = self.data {
            error["data"] = data;
        }
        let id = id.map(|id| format!(r#""id":{id},"#)).unwrap_or_default();
        let mut headers = HeaderMap::new();
        headers.extend(self.is_retryable.then_some((RETRY_AFTER, HeaderValue::from(1))));
        let mut response =
            buffered(JSON, headers, format!(r#"{{"jsonrpc":"2.0",{id}"error":{error}}}"#).into());
        *response.status_mut() = self.status;
        response
    }
}

impl From<HttpError> for Failure {
    fn from(HttpError { status, error }: HttpError) -> Self {
        Self {
            status,
            code: if status.is_client_error() { INVALID_REQUEST } else { INTERNAL_ERROR },
            data: Some(json!({"reason": error.reason()})),
            is_retryable: error.retry() != Retry::Never,
            message: error.message,
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        HttpError::from(error).into()
    }
}
