//! Encodes a call with a JSON argument so that nodes of every version accept it.
//!
//! Newer nodes accept JSON as text, but older nodes accept it only as a `google.protobuf.Value`. The request contains
//! both fields of that oneof, with the text last. A newer node uses the text, because the last field of a oneof wins.
//! An older node ignores the text as an unknown field, and uses the `Value`.

use callboard_proto::{
    gateway::v1::{InvokeRequest, InvokeResponse, invoke_request::Argument},
    json::Json,
};
use prost::{
    DecodeError, Message,
    bytes::{Buf, BufMut},
    encoding::{DecodeContext, WireType},
};
use prost_types::{Value, value::Kind};
use tonic::{Request, Response, Status, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use crate::{connection::AuthChannel, payload::SENT_BYTES_MAX};

const METHOD: &str = "/callboard.gateway.v1.GatewayService/Invoke";

/// Two requests that are encoded back to back, which a node decodes as one merged request.
#[derive(Debug)]
struct MergedRequest {
    first: InvokeRequest,
    last: InvokeRequest,
}

/// Makes the call.
pub(super) async fn invoke(
    line: AuthChannel,
    mut first: InvokeRequest,
) -> Result<Response<InvokeResponse>, Status> {
    let mut last = InvokeRequest::default();
    if let Some(Argument::JsonText(text)) = &first.argument {
        let value = legacy_value(text);
        last.argument = first.argument.replace(Argument::Json(value));
    }
    let mut client =
        Grpc::new(line).max_decoding_message_size(crate::connection::MAX_MESSAGE_BYTES);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let codec = ProstCodec::<MergedRequest, InvokeResponse>::default();
    client
        .unary(
            Request::new(MergedRequest { first, last }),
            PathAndQuery::from_static(METHOD),
            codec,
        )
        .await
}

/// Returns the argument in the form that older nodes read.
///
/// Returns NaN if a `Value` cannot represent the JSON exactly, or if both forms together would exceed the message size
/// limit. An older node rejects NaN, which is safer than running the call with an altered argument.
fn legacy_value(text: &str) -> Value {
    let json = Json::parse(text).unwrap_or_default();
    if json.fits_value() {
        let value = json.into_value();
        if value.encoded_len() + text.len() <= SENT_BYTES_MAX {
            return value;
        }
    }
    Value { kind: Some(Kind::NumberValue(f64::NAN)) }
}

impl Message for MergedRequest {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.first.encode_raw(buf);
        self.last.encode_raw(buf);
    }

    fn encoded_len(&self) -> usize {
        self.first.encoded_len() + self.last.encoded_len()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.last.merge_field(tag, wire_type, buf, context)
    }

    fn clear(&mut self) {
        self.first.clear();
        self.last.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The request as older nodes decode it, without the JSON text field.
    #[derive(Clone, PartialEq, Message)]
    struct Older {
        #[prost(message, optional, tag = "4")]
        json: Option<Value>,
    }

    #[test]
    fn a_node_decodes_the_newest_argument_encoding_that_it_supports() {
        let text = |text: &str| InvokeRequest {
            action: "add".into(),
            argument: Some(Argument::JsonText(text.into())),
            ..InvokeRequest::default()
        };
        let sent = |text: InvokeRequest, json| {
            let first = InvokeRequest { argument: Some(Argument::Json(json)), ..text.clone() };
            let last = InvokeRequest { argument: text.argument, ..InvokeRequest::default() };
            MergedRequest { first, last }.encode_to_vec()
        };
        let long = format!("[{}1]", "1,".repeat(400_000));
        for (typed, older) in [("7", "7"), ("9007199254740993", "NaN"), (&long, "NaN")] {
            let bytes = sent(text(typed), legacy_value(typed));
            assert!(bytes.len() <= callboard_types::limits::MESSAGE_BYTES_MAX);
            assert_eq!(InvokeRequest::decode(&*bytes), Ok(text(typed)));
            let json = Older::decode(&*bytes).expect("readable").json.expect("an argument");
            let Some(Kind::NumberValue(number)) = json.kind else { panic!("{json:?}") };
            assert_eq!(number.to_string(), older);
        }
        for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
            let deep = |levels| format!("{}1{}", open.repeat(levels), close.repeat(levels));
            for typed in [deep(32), deep(100)] {
                let bytes = sent(text(&typed), legacy_value(&typed));
                assert_eq!(InvokeRequest::decode(&*bytes), Ok(text(&typed)));
            }
        }
    }
}
