//! The schemas of the OpenAPI document as self-contained JSON Schemas, for the tools of the MCP endpoint.

use callboard_data_plane::catalog::TypeRuntime;
use callboard_query::Query;
use callboard_types::{queries::DeclaredQuery, tools::ToolAction};
use prost_reflect::{DescriptorPool, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::{
    queries,
    schemas::{COMPONENTS, Schemas, Side, with_description},
};

const DEFINITIONS: &str = "#/$defs/";
/// The name of a schema that a host has declared. The names of its definitions begin with it.
const DECLARED: &str = "Value";
/// The keywords of an object schema that stay true when a field is added to `properties`.
const PLAIN_KEYWORDS: [&str; 7] =
    ["type", "properties", "required", "additionalProperties", "title", "description", "default"];

/// The schemas and the comment of an action or a query.
pub(crate) struct Signature {
    pub(crate) argument: Standalone,
    pub(crate) reply: Standalone,
    pub(crate) comment: String,
}

/// A schema, and the definitions to which it may refer.
#[derive(Clone)]
pub(crate) struct Standalone {
    pub(crate) root: Value,
    definitions: Map<String, Value>,
}

impl Signature {
    /// Describes the action with this name, or else the query. Returns `None` if the type has no such query.
    pub(crate) fn of(
        source: &TypeRuntime,
        name: &str,
        action: Option<&ToolAction>,
    ) -> Option<Self> {
        let definition = &source.definition;
        let pool = source.descriptors().cloned().unwrap_or_default();
        let mut signature = match action {
            Some(action) => Self::of_action(source, &pool, name, action),
            None => Self::of_query(&pool, source.queries.queries.get(name)?)?,
        };
        let service = pool.get_service_by_name(definition.service.trim_start_matches('.'));
        let method_name = if definition.is_workflow() { "Run" } else { name };
        let method = service.iter().flat_map(|it| it.methods()).find(|it| it.name() == method_name);
        let of_method = method.map(|it| with_description(json!({}), &it.parent_file(), it.path()));
        let of_workflow = service.filter(|_| definition.is_workflow());
        let of_workflow =
            of_workflow.map(|it| with_description(json!({}), &it.parent_file(), it.path()));
        let comment =
            of_method.iter().chain(&of_workflow).find_map(|it| it["description"].as_str());
        comment.unwrap_or_default().clone_into(&mut signature.comment);
        Some(signature)
    }

    fn of_action(
        source: &TypeRuntime,
        pool: &DescriptorPool,
        name: &str,
        action: &ToolAction,
    ) -> Self {
        let declared = &action.schemas;
        let input = pool.get_message_by_name(&action.input_type);
        let mut argument = Standalone::of_value(input.as_ref(), &declared.argument, Side::Request);
        // The node fills in the key field.
        let key_field = source.key_fields().get(name).zip(input);
        if let Some(field) =
            key_field.and_then(|((_, key), input)| input.get_field_by_name(&key.name))
            && let Some(properties) = argument.root["properties"].as_object_mut()
        {
            properties.remove(field.json_name());
        }
        let output = pool.get_message_by_name(&action.output_type);
        let reply = Standalone::of_value(output.as_ref(), &declared.reply, Side::Reply);
        Self { argument, reply, comment: String::new() }
    }

    fn of_query(pool: &DescriptorPool, query: &DeclaredQuery) -> Option<Self> {
        let parsed = Query::parse(&query.sql).ok()?;
        let argument = match pool.get_message_by_name(&query.input_type) {
            Some(input) => Standalone::of_value(Some(&input), "", Side::Request),
            None => Standalone::build(|_| queries::parameters_schema(&parsed.parameters())),
        };
        let reply = match pool.get_message_by_name(&query.output_type) {
            Some(output) => Standalone::of_value(Some(&output), "", Side::Reply),
            // Stored states may be older than the schema, and a client rejects a result that does not match.
            None => Standalone::build(|_| queries::page(&queries::row(&parsed, &json!({})))),
        };
        Some(Self { argument, reply, comment: String::new() })
    }
}

impl Standalone {
    fn of_value(message: Option<&MessageDescriptor>, declared: &str, side: Side) -> Self {
        let mut value = Self::build(|schemas| match message {
            Some(message) => schemas.message(message, side),
            None => schemas.declared(DECLARED, declared),
        });
        // It has the rules of oneofs, which the node checks. Models' APIs reject it at the top of a schema.
        value.root.as_object_mut().filter(|_| message.is_some()).and_then(|it| it.remove("allOf"));
        value
    }

    fn build(schema: impl FnOnce(&mut Schemas) -> Value) -> Self {
        let mut schemas = Schemas::default();
        let mut document = json!({ "root": schema(&mut schemas) });
        schemas.finish(&mut document);
        for_each_reference(&mut document, &mut |target| {
            if let Some(name) = target.strip_prefix(COMPONENTS) {
                *target = format!("{DEFINITIONS}{}", short_name(name));
            }
        });
        let components = document["components"]["schemas"].as_object().into_iter().flatten();
        let definitions: Map<_, _> =
            components.map(|(name, it)| (short_name(name).to_owned(), it.clone())).collect();
        let mut root = document["root"].take();
        // Clients look for the fields in the schema itself. The bound ends a cycle of references.
        for _ in 0..definitions.len() {
            let name = root["$ref"].as_str().and_then(|it| it.strip_prefix(DEFINITIONS));
            let Some(target) = name.and_then(|name| definitions.get(name)) else { break };
            root = target.clone();
        }
        Self { root, definitions }
    }

    pub(crate) fn with_root(&self, root: Value) -> Self {
        Self { root, definitions: self.definitions.clone() }
    }

    /// Completes a schema that is built from the root with the definitions that it needs.
    pub(crate) fn around(&self, mut schema: Value) -> Value {
        let mut needed = Map::new();
        let mut pending = vec![schema.clone()];
        while let Some(mut next) = pending.pop() {
            for_each_reference(&mut next, &mut |target| {
                let name = target.strip_prefix(DEFINITIONS).and_then(|it| it.split('/').next());
                if let Some((name, definition)) =
                    name.and_then(|name| self.definitions.get_key_value(name))
                    && needed.insert(name.clone(), definition.clone()).is_none()
                {
                    pending.push(definition.clone());
                }
            });
        }
        if !needed.is_empty() {
            schema["$defs"] = needed.into();
        }
        schema
    }

    /// Returns true if the schema allows every value.
    pub(crate) fn is_any(&self) -> bool {
        self.root
            .as_object()
            .is_none_or(|it| it.keys().all(|name| name == "title" || name == "description"))
    }

    pub(crate) fn is_null(&self) -> bool {
        self.root["type"] == "null"
    }

    pub(crate) fn may_be_null(&self) -> bool {
        let alternatives = ["anyOf", "oneOf"].map(|it| self.root[it].as_array());
        let mut types =
            alternatives.into_iter().flatten().flatten().chain([&self.root]).map(|it| &it["type"]);
        self.is_any()
            || types.any(|it| {
                it == "null" || it.as_array().is_some_and(|all| all.contains(&"null".into()))
            })
    }

    /// Returns true for an object with named fields, to which a further field can be added.
    pub(crate) fn is_plain_object(&self) -> bool {
        let is_plain = |object: &Map<_, _>| {
            object.keys().all(|it: &String| PLAIN_KEYWORDS.contains(&it.as_str()))
        };
        self.root["type"] == "object"
            && self.root["properties"].is_object()
            && self.root.as_object().is_some_and(is_plain)
    }
}

/// Gives the definitions of a declared schema their own names again.
fn short_name(name: &str) -> &str {
    let own = name.strip_prefix(DECLARED).and_then(|it| it.strip_prefix('.'));
    own.filter(|own| own.split('/').next() != Some(DECLARED)).unwrap_or(name)
}

fn for_each_reference(value: &mut Value, visit: &mut impl FnMut(&mut String)) {
    match value {
        Value::String(text) if text.starts_with(COMPONENTS) || text.starts_with(DEFINITIONS) => {
            visit(text);
        }
        Value::Array(items) => items.iter_mut().for_each(|it| for_each_reference(it, visit)),
        Value::Object(object) => object.values_mut().for_each(|it| for_each_reference(it, visit)),
        _ => {}
    }
}
