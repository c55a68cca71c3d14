//! Finds, reads and sets the request field that holds the actor's key. The option `actor_id` marks that field.

use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor, Value};

use crate::wire;

/// The options that mark the field.
const KEY_OPTIONS: [&str; 2] = ["callboard.options.v1.actor_id", "spawn.actors.actor_id"];

/// Returns true if the field is a singular string and is marked as the actor's key.
#[must_use]
pub fn is_key(field: &FieldDescriptor) -> bool {
    let is_marked = field.options().extensions().any(|(option, value)| {
        KEY_OPTIONS.contains(&option.full_name()) && value.as_bool() == Some(true)
    });
    is_marked && field.kind() == Kind::String && !field.is_list()
}

/// The key field of one action's request.
#[derive(Clone, Debug)]
pub struct KeyField {
    /// The field's path, such as `book.id`.
    pub name: String,
    numbers: Vec<u32>,
    /// Whether the path includes a member of a oneof. Setting such a field could clear the member that the caller
    /// chose.
    in_oneof: bool,
}

impl KeyField {
    /// Finds the key field of a request. A nested field qualifies only if it appears in the path of one of the method's
    /// HTTP rules. Otherwise it might be the key of another actor that the request merely mentions.
    #[must_use]
    pub fn of(request: &MessageDescriptor, method: Option<&MethodDescriptor>) -> Option<Self> {
        let mut bound = Vec::new();
        if let Some(options) = method.map(MethodDescriptor::options) {
            let rules = options.extensions().filter(|(it, _)| it.full_name() == "google.api.http");
            rules.for_each(|(_, rule)| add_variables(rule, &mut bound));
        }
        let nested = bound.iter().filter_map(|path| resolve(request, path));
        let mut paths = request.fields().map(|field| vec![field]).chain(nested);
        let path = paths.find(|path| path.last().is_some_and(is_key))?;
        let in_oneof = |it: &FieldDescriptor| {
            it.containing_oneof().is_some_and(|oneof| oneof.fields().len() > 1)
        };
        Some(Self {
            name: path.iter().map(FieldDescriptor::name).collect::<Vec<_>>().join("."),
            numbers: path.iter().map(FieldDescriptor::number).collect(),
            in_oneof: path.iter().any(in_oneof),
        })
    }

    /// Returns the field's value in an encoded request, or `None` if the request is malformed.
    #[must_use]
    pub fn value<'a>(&self, request: &'a [u8]) -> Option<&'a str> {
        wire::text_field(request, &self.numbers)
    }

    /// Returns a copy of the request with the field set to `key`. Returns `None` if the field is not empty or cannot be
    /// set.
    #[must_use]
    pub fn filled(&self, request: &[u8], key: &str) -> Option<Vec<u8>> {
        if self.in_oneof || self.value(request) != Some("") {
            return None;
        }
        // Appending a record is enough, because decoders merge it into the enclosing messages.
        let record = self.numbers.iter().rfold(key.as_bytes().to_vec(), |content, number| {
            let mut record = Vec::new();
            encode_key(*number, WireType::LengthDelimited, &mut record);
            encode_varint(content.len() as u64, &mut record);
            [record, content].concat()
        });
        Some([request, &record].concat())
    }
}

/// Collects the field paths in the templates of an HTTP rule and of its additional bindings.
fn add_variables(rule: &Value, paths: &mut Vec<String>) {
    match rule {
        Value::String(template) => {
            let variables =
                template.split('{').skip(1).filter_map(|it| it.split(['=', '}']).next());
            paths.extend(variables.map(str::to_owned));
        }
        Value::Message(inner) => inner.fields().for_each(|(_, it)| add_variables(it, paths)),
        Value::List(rules) => rules.iter().for_each(|it| add_variables(it, paths)),
        _ => {}
    }
}

fn resolve(request: &MessageDescriptor, path: &str) -> Option<Vec<FieldDescriptor>> {
    let mut message = Some(request.clone());
    let field = |name| {
        let field = message.take()?.get_field_by_name(name).filter(|field| !field.is_list())?;
        message = field.kind().as_message().cloned();
        Some(field)
    };
    path.split('.').map(field).collect()
}
