//! Generates requests from the protocol's descriptors, so that tests cover new methods and fields automatically.

use std::collections::HashMap;

use bytes::Bytes;
use callboard_tests::codec::BytesCodec;
use futures::stream;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    MethodDescriptor, Value,
};
use tonic::{Request, Status, Streaming, client::Grpc, transport::Channel};

/// The package prefix of the node-to-node services, which require a handshake.
const PEER_PACKAGE: &str = "callboard.peer.";

/// Returns every method that callers, hosts and operators can call.
pub(crate) fn methods() -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(callboard_proto::FILE_DESCRIPTOR_SET).expect("descriptors");
    let all = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    all.filter(|method| !method.full_name().starts_with(PEER_PACKAGE)).collect()
}

/// Sends encoded messages to a method, and returns its encoded responses.
pub(crate) async fn send(
    channel: Channel,
    method: &MethodDescriptor,
    request: Request<Vec<Vec<u8>>>,
) -> Result<Streaming<Bytes>, Status> {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let path = path.parse().expect("names make a path");
    let request = request.map(|messages| stream::iter(messages.into_iter().map(Bytes::from)));
    let mut client = Grpc::new(channel).max_decoding_message_size(64 * 1024 * 1024);
    client.ready().await.expect("the connection is open");
    Ok(client.streaming(request, path, BytesCodec).await?.into_inner())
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
