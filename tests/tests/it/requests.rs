//! Generates requests from the protocol's descriptors, so that tests cover new methods and fields automatically.

use std::collections::HashMap;

use bytes::{Buf as _, BufMut as _, Bytes};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    MethodDescriptor, Value,
};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

/// The package prefix of the node-to-node services, which require a handshake.
const PEER_PACKAGE: &str = "callboard.peer.";

/// Returns every method that callers, hosts and operators can call.
pub(crate) fn methods() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(callboard_proto::FILE_DESCRIPTOR_SET).expect("descriptors");
    let all = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    all.filter(|method| !method.full_name().starts_with(PEER_PACKAGE)).collect()
}

/// Returns the HTTP path of a gRPC method.
pub(crate) fn path(method: &MethodDescriptor) -> http::uri::PathAndQuery {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    path.parse().expect("names make a path")
}

/// A gRPC codec that passes messages through as raw bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// Builds a plausible request. If `place` is not empty, sets the text field at that path to `hard`.
pub(crate) fn message(
    descriptor: &MessageDescriptor,
    place: &[FieldDescriptor],
    hard: &str,
) -> DynamicMessage {
    let mut made = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|field| !field.is_map()) {
        let usual = match field.kind() {
            Kind::String => {
                usual(field.name(), descriptor.name()).map(|text| Value::String(text.into()))
            }
            Kind::Message(inner) if is_needed(&field) => {
                Some(Value::Message(message(&inner, &[], hard)))
            }
            _ => None,
        };
        if let Some(value) = usual {
            let value = if field.is_list() { Value::List(vec![value]) } else { value };
            made.set_field(&field, value);
        }
    }
    if let Some((field, rest)) = place.split_first() {
        let value = match field.kind() {
            Kind::Message(entry) if field.is_map() => entry_of(&entry, rest, hard),
            Kind::Message(inner) => Value::Message(message(&inner, rest, hard)),
            Kind::Bytes => Value::Bytes(Bytes::copy_from_slice(hard.as_bytes())),
            _ => Value::String(hard.to_owned()),
        };
        let value = if field.is_list() { Value::List(vec![value]) } else { value };
        made.set_field(field, value);
    }
    made
}

/// Builds a map with one entry, and puts `hard` in its key, its value or a field of its value, as `place` specifies.
fn entry_of(entry: &MessageDescriptor, place: &[FieldDescriptor], hard: &str) -> Value {
    let is_key = place.first().is_some_and(|field| field.name() == "key");
    let key = if is_key { hard } else { "k" };
    let value = match entry.map_entry_value_field().kind() {
        Kind::Message(inner) => Value::Message(message(&inner, &place[1..], hard)),
        Kind::String if is_key => Value::String("v".into()),
        other if is_key => Value::default_value(&other),
        _ => Value::String(hard.to_owned()),
    };
    Value::Map(HashMap::from([(MapKey::String(key.to_owned()), value)]))
}

fn is_needed(field: &FieldDescriptor) -> bool {
    let needed = ["actor", "actors", "target", "spec", "call", "calls", "types", "actions"];
    field.containing_oneof().is_none() && needed.contains(&field.name())
}

fn usual(field: &str, message: &str) -> Option<&'static str> {
    Some(match (field, message) {
        ("type", _) => "Counter",
        ("key", _) => "a",
        ("action", _) => "add",
        ("channel" | "channels", _) => "news",
        ("content_type", _) => "application/json",
        ("cron", _) => "0 3 * * *",
        ("json_text", "InvokeRequest") => "1",
        ("name", "ActorTypeDefinition") => "Spare",
        ("name", "ActionDefinition") => "go",
        ("name", _) => "nightly",
        ("id", _) => "of-no-letter",
        _ => return None,
    })
}
