//! Converts errors to the format of each protocol. Every format is derived from the status that
//! `callboard_transport::status` builds.

use std::sync::LazyLock;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};
use callboard_data_plane::transcode;
use callboard_transport::status::{to_proto, to_status};
use callboard_types::{CallError, ErrorKind, Retry};
use connectrpc::{ConnectError, ErrorCode, ErrorDetail};
use http::{
    HeaderValue, Response, StatusCode,
    header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE},
};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, prost_types::Any};
use serde_json::{Value, json};
use tonic::body::Body;
use tonic_types::pb as rpc;

use crate::{headers::ReplyMetadata, rest::response};

/// The key of the error metadata that lists the HTTP methods allowed for a path.
pub(crate) const ALLOWED: &str = "allowed";

/// The descriptors of the standard `google.rpc` error details.
pub(crate) static STANDARD_DETAILS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    pool.decode_file_descriptor_set(rpc::FILE_DESCRIPTOR_SET)
        .expect("the built-in descriptors are valid");
    pool
});

pub(crate) fn invalid(message: impl Into<String>) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, message)
}

fn status(error: &CallError) -> rpc::Status {
    let mut status = rpc::Status::decode(to_status(error).details()).unwrap_or_default();
    // If an action fails without giving a reason, its error follows the conventions of the user's own API. Remove
    // Callboard's `ErrorInfo` unless it adds information, so that the caller receives only the action's details.
    let own = error.from_actor.as_ref().filter(|own| own.reason == ErrorKind::ActionError.reason());
    if error.retry() == Retry::Never
        && to_proto(error).metadata.is_empty()
        && !error.is_crash()
        && own.is_some_and(|own| own.details.len() + 1 == status.details.len())
    {
        status.details.remove(0);
    }
    status
}

fn code(error: &CallError) -> ErrorCode {
    ErrorCode::from_grpc_code(error.code().unsigned_abs()).unwrap_or(ErrorCode::Unknown)
}

fn reply_metadata(error: &CallError) -> ReplyMetadata {
    let mut attached = ReplyMetadata::new(&to_proto(error).reply_metadata);
    if error.retry() != Retry::Never {
        attached.headers.insert(RETRY_AFTER, error.retry_after_ms.div_ceil(1_000).max(1).into());
    }
    attached
}

/// Converts an error for gRPC, gRPC-Web and Connect.
pub(crate) fn for_rpc(error: &CallError) -> ConnectError {
    let status = status(error);
    let ReplyMetadata { headers, trailers } = reply_metadata(error);
    // The RPC protocols have standard errors for an unknown method and an expired deadline. Send those without details.
    let mut rpc_error = match error.kind {
        ErrorKind::UnknownAction => {
            return ConnectError::unimplemented(status.message)
                .with_http_status(StatusCode::NOT_FOUND);
        }
        ErrorKind::DeadlineExceeded => return ConnectError::deadline_exceeded(status.message),
        _ => ConnectError::new(code(error), status.message),
    };
    rpc_error.details.extend(status.details.iter().map(|detail| ErrorDetail {
        type_url: name_in(&detail.type_url).to_owned(),
        value: Some(STANDARD_NO_PAD.encode(&detail.value)),
        debug: detail_as_json(&STANDARD_DETAILS, &detail.type_url, &detail.value),
    }));
    rpc_error.with_headers(headers).with_trailers(trailers)
}

/// Encodes an error as a `google.rpc.Status` in JSON.
pub(crate) fn as_json(error: &CallError, protos: Option<&DescriptorPool>) -> Vec<u8> {
    let status = status(error);
    let code = status.code;
    let details = details_as_json(&status.details, protos);
    format!(r#"{{"code":{code},"details":{details},"message":{}}}"#, json!(status.message)).into()
}

/// Encodes error details as a JSON array. A detail whose type is in neither `google.rpc` nor the service's protos is
/// written in base64.
pub(crate) fn details_as_json(details: &[Any], protos: Option<&DescriptorPool>) -> String {
    let pools: Vec<_> = [&*STANDARD_DETAILS].into_iter().chain(protos).collect();
    let details = details.iter().map(|detail| {
        callboard_schema::json::write_any(detail, &pools).unwrap_or_else(|_| {
            let value = STANDARD.encode(&detail.value);
            json!({ "@type": detail.type_url, "value": value }).to_string().into()
        })
    });
    // Join the details as text, because converting them to `serde_json::Value` would round their numbers.
    let details = details.collect::<Vec<_>>().join(&b',');
    format!("[{}]", String::from_utf8_lossy(&details))
}

fn detail_as_json(pool: &DescriptorPool, type_url: &str, data: &[u8]) -> Option<Value> {
    let message =
        DynamicMessage::decode(pool.get_message_by_name(name_in(type_url))?, data).ok()?;
    serde_json::from_slice(&transcode::message_text(&message).ok()?).ok()
}

fn name_in(type_url: &str) -> &str {
    type_url.rsplit('/').next().unwrap_or_default()
}

/// An error response of the HTTP/JSON API.
#[derive(Debug)]
pub(crate) struct HttpError {
    pub(crate) status: StatusCode,
    pub(crate) error: CallError,
}

impl From<CallError> for HttpError {
    fn from(error: CallError) -> Self {
        let status = match error.kind {
            ErrorKind::PayloadTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorKind::MetadataTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            _ => code(&error).http_status(),
        };
        Self { status, error }
    }
}

impl HttpError {
    pub(crate) fn response(&self, protos: Option<&DescriptorPool>) -> Response<Body> {
        let mut headers = reply_metadata(&self.error).into_headers();
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            let allowed = self.error.metadata.get(ALLOWED).and_then(|list| list.parse().ok());
            headers.extend(allowed.map(|list| (ALLOW, list)));
        }
        let mut text = as_json(&self.error, protos);
        text.push(b'\n');
        let mut response = response::buffered(transcode::JSON, headers, text.into());
        *response.status_mut() = self.status;
        response
    }
}
