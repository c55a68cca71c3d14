//! The JSON frames of a WebSocket. Users' values stay text, so their numbers are never rounded.

use std::collections::HashMap;

use callboard_transport::status::to_proto;
use callboard_types::{CallError, Retry};
use prost_reflect::DescriptorPool;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::{
    error::{details_as_json, invalid},
    rest::response::Content,
    services::method::reply_conversion_error,
};

/// A client's first frame.
#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "camelCase")]
pub(super) enum FirstFrame {
    Hello { token: Option<String>, system: Option<String> },
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Op {
    Call,
    Tell,
    Stream,
    Publish,
    Subscribe,
    Cancel,
    Ping,
}

/// Any later frame of a client. Unknown fields are errors, because a misspelled `requestId` would make retries unsafe.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct ClientFrame {
    pub(super) op: Option<Op>,
    pub(super) id: Option<u64>,
    pub(super) r#type: String,
    pub(super) key: String,
    pub(super) action: String,
    /// True if `action` must be a query. Clients repeat queries freely, which would be unsafe for an action.
    pub(super) query: bool,
    pub(super) channel: String,
    pub(super) resume: String,
    value: Option<Box<RawValue>>,
    pub(super) request_id: String,
    pub(super) after: String,
    pub(super) age_ms: u64,
    pub(super) timeout_ms: u32,
    pub(super) metadata: HashMap<String, String>,
}

impl ClientFrame {
    /// Parses a frame. An error comes with the frame's id, if that is readable.
    pub(super) fn parse(text: &str) -> Result<Self, (Option<u64>, CallError)> {
        #[derive(Deserialize)]
        struct Id {
            id: u64,
        }
        serde_json::from_str(text).map_err(|why| {
            let id = serde_json::from_str(text).ok().map(|Id { id }| id);
            (id, invalid(format!("invalid frame: {:.400}", why.to_string())))
        })
    }

    pub(super) fn take_value(&mut self) -> String {
        self.value.take().map_or_else(|| "null".to_owned(), |value| Box::<str>::from(value).into())
    }
}

/// A frame of the node.
#[derive(Serialize)]
#[serde(tag = "op", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum NodeFrame {
    Welcome,
    Pong,
    /// The last frame of a successful request.
    Result {
        id: u64,
        value: Option<Box<RawValue>>,
        #[serde(skip_serializing_if = "HashMap::is_empty")]
        metadata: HashMap<String, String>,
    },
    Message {
        id: u64,
        value: Box<RawValue>,
        #[serde(skip_serializing_if = "HashMap::is_empty")]
        metadata: HashMap<String, String>,
    },
    Subscribed {
        id: u64,
        resume: String,
    },
    #[serde(rename = "message")]
    ChannelMessage {
        id: u64,
        value: Box<RawValue>,
        message_id: String,
        resume: String,
    },
    Missed {
        id: u64,
        messages: u64,
    },
    /// The last frame of a failed request or, without an id, of the socket.
    Error {
        #[serde(skip_serializing_if = "Option::is_none")]
        id: Option<u64>,
        code: i32,
        reason: String,
        message: String,
        retry: &'static str,
        retry_after_ms: u32,
        from_actor: bool,
        metadata: HashMap<String, String>,
        details: Option<Box<RawValue>>,
    },
}

impl NodeFrame {
    pub(super) fn error(
        id: Option<u64>,
        error: &CallError,
        protos: Option<&DescriptorPool>,
    ) -> Self {
        let public = to_proto(error);
        Self::Error {
            id,
            code: public.code,
            reason: public.reason,
            message: public.message,
            retry: match error.retry() {
                Retry::Never => "never",
                Retry::Safe => "safe",
                Retry::SameId => "same-id",
            },
            retry_after_ms: public.retry_after_ms,
            from_actor: public.from_actor,
            metadata: public.metadata,
            details: RawValue::from_string(details_as_json(&public.details, protos)).ok(),
        }
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }
}

/// Checks that the content is one JSON value, so that it cannot add fields to its frame.
pub(super) fn value(content: Content) -> Result<Box<RawValue>, CallError> {
    serde_json::from_slice(&content.line()).map_err(|why| reply_conversion_error(&why))
}
