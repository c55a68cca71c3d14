//! `/openapi.json`: what a system serves over HTTP/JSON, as OpenAPI 3.1.

mod schemas;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use callboard_data_plane::{convert::DEFAULT_SYSTEM, transcode::JSON};
use callboard_types::{CallError, ClusterView, ErrorKind, Kind, TypeView};
use percent_encoding::utf8_percent_encode;
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::{
    api::Api,
    headers::{self, ENCODED},
    rest::response::{BYTES, EVENTS, LINES},
    services::{
        Service, System,
        rule::{Rule, dotted, held_by},
        template::Segment,
    },
};
use schemas::{Schemas, described, reference};

/// Fields of a request that are looked at for its query. Those beyond can be set, and are not listed.
const QUERY_FIELDS_MAX: usize = 256;
/// What OpenAPI has operations for.
const HTTP_METHODS: [&str; 8] =
    ["get", "put", "post", "delete", "options", "head", "patch", "trace"];

/// A document may have megabytes: one is written at a time.
static WRITING: Semaphore = Semaphore::const_new(1);

/// The document of a system.
pub(crate) async fn text(api: &Api, system: String) -> Result<Bytes, CallError> {
    let writing = WRITING.acquire().await;
    api.gateway.router().budget().admit()?;
    let view = Arc::clone(&api.gateway.router().catalog().view);
    let services = api.services.of(&system).await;
    let text = tokio::task::spawn_blocking(move || {
        let _writing = writing;
        format!("{:#}\n", document(&view, &system, &services))
    });
    let text =
        text.await.map_err(|error| CallError::new(ErrorKind::Internal, error.to_string()))?;
    Ok(api.hold(text))
}

fn document(view: &ClusterView, system: &str, services: &System) -> Value {
    let mut document = Document { paths: json!({}), ..Document::default() };
    let mut types: Vec<_> = view.types.iter().filter(|one| *one.system == *system).collect();
    types.sort_by_key(|one| one.id);
    for one in types {
        document.add_type(one, services.types.get(&one.name).map(AsRef::as_ref));
    }
    document.add_channels(system);
    json!({
        "openapi": "3.1.0",
        "info": { "title": format!("Actors of {system}"), "version": "1" },
        "tags": document.tags,
        "paths": document.paths,
        "security": [{}, { "token": [] }],
        "components": {
            "schemas": document.schemas.finish(),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

#[derive(Default)]
struct Document {
    tags: Vec<Value>,
    paths: Value,
    schemas: Schemas,
    /// How often each id of an operation was asked for.
    ids: HashMap<String, usize>,
}

/// A path as OpenAPI writes it, with its parameters.
#[derive(Clone, Default)]
struct Path {
    text: String,
    parameters: Vec<Value>,
}

impl Path {
    fn literal(mut self, segment: &str) -> Self {
        self.text = format!("{}/{}", self.text, utf8_percent_encode(segment, ENCODED));
        self
    }

    fn variable(mut self, name: &str, schema: Value) -> Self {
        self.text = format!("{}/{{{name}}}", self.text);
        self.parameters.push(parameter("path", name, true, schema));
        self
    }
}

impl Document {
    fn add_type(&mut self, view: &TypeView, service: Option<&Service>) {
        let (name, definition) = (&*view.name, &view.definition);
        let mut tag = json!({ "name": name });
        let mut actor = Path::default().literal("v1").literal(&view.system).literal(name);
        if definition.kind == Kind::Unnamed {
            actor = actor.variable("key", text_schema("The key of the actor."));
        }
        let (mut state, mut listed) = (json!({}), HashSet::new());
        if let Some(Service { descriptor, rules, .. }) = service {
            tag = described(tag, &descriptor.parent_file(), descriptor.path());
            if let Some(message) =
                descriptor.parent_pool().get_message_by_name(&definition.state_type)
            {
                state = self.schemas.message(&message);
            }
            for rule in rules {
                let path = self.path_of(rule);
                if self.add_rule(path, rule) {
                    listed.insert(rule.method.descriptor.name());
                }
            }
        }
        self.tags.push(tag);
        listed.extend(definition.init_action());
        // During a rollout the service has methods that the newest host has not.
        let methods = service.iter().flat_map(|service| service.methods.keys());
        let actions: BTreeSet<_> = definition.actions.keys().chain(methods).collect();
        for action in actions.into_iter().filter(|action| !listed.contains(action.as_str())) {
            let path = actor.clone().literal(action);
            match service.and_then(|service| service.methods.get(action)) {
                Some(method) => self.add_rule(path, &Rule::plain(Arc::clone(method), true)),
                None => self.add("post", path, (name, action), of_any_json()),
            };
        }
        if definition.kind != Kind::Pooled {
            let operation = answering("The committed state.", &content(JSON, &state));
            self.add("get", actor, (name, "state"), operation);
        }
    }

    fn add_channels(&mut self, system: &str) {
        let path = Path::default().literal("v1").literal("channels");
        let mut path = path.variable("channel", text_schema("The name of the channel."));
        path.parameters.extend(system_header(system));
        let heard =
            answering("What is said from now on.", &content(EVENTS, &json!({ "type": "string" })));
        self.add("get", path.clone(), ("channels", "subscribe"), heard);
        self.add("post", path, ("channels", "publish"), of_any_json());
    }

    /// False if OpenAPI has no place for the operation, or another one has taken it.
    fn add(
        &mut self,
        http_method: &str,
        mut path: Path,
        (tag, name): (&str, &str),
        mut operation: Value,
    ) -> bool {
        if !HTTP_METHODS.contains(&http_method) || !self.paths[&path.text][http_method].is_null() {
            return false;
        }
        if http_method != "get" {
            let schema = text_schema("The same in each retry, so that the call is applied once.");
            path.parameters.push(parameter("header", headers::IDEMPOTENCY_KEY, false, schema));
        }
        let id = format!("{tag}_{name}");
        let count = *self.ids.entry(id.clone()).and_modify(|count| *count += 1).or_insert(1);
        operation["operationId"] = if count == 1 { id } else { format!("{id}_{count}") }.into();
        operation["tags"] = json!([tag]);
        operation["parameters"] = path.parameters.into();
        self.paths[&path.text][http_method] = operation;
        true
    }

    /// OpenAPI has no parameter of several segments: each wildcard of such a variable is one, named as what precedes it.
    fn path_of(&mut self, rule: &Rule) -> Path {
        let (mut path, mut before) = (Path::default(), "segment");
        for (at, segment) in rule.template.segments.iter().enumerate() {
            if let Segment::Literal(text) = segment {
                (path, before) = (path.literal(text), text);
                continue;
            }
            let mut variables = rule.template.variables.iter().zip(&rule.variables);
            let whole = variables.find(|((_, segments), _)| *segments == (at..at + 1));
            let (mut name, schema) = match whole.map(|(_, fields)| &fields[..]) {
                Some(fields @ [.., last]) => (dotted(fields), self.schemas.field(last)),
                _ => (format!("{before}Id"), json!({ "type": "string" })),
            };
            if path.parameters.iter().any(|taken| taken["name"] == name) {
                name += &at.to_string();
            }
            path = path.variable(&name, schema);
        }
        path.text = format!("/{}{}", path.text.trim_start_matches('/'), rule.template.verb);
        let view = &rule.method.view;
        path.parameters.extend(system_header(&view.system));
        if rule.method.key.is_none() && view.definition.kind == Kind::Unnamed {
            let schema = text_schema("The key of the actor, percent-encoded.");
            path.parameters.push(parameter("header", headers::ACTOR_KEY, true, schema));
        }
        path
    }

    fn add_rule(&mut self, mut path: Path, rule: &Rule) -> bool {
        let (method, descriptor) = (&rule.method, &rule.method.descriptor);
        let bytes = content(BYTES, &json!({ "type": "string", "format": "binary" }));
        let reply = if rule.answers_bytes() {
            bytes.clone()
        } else {
            let schema = self.part(&method.output, rule.response_body.as_ref());
            if descriptor.is_server_streaming() {
                stream_of(&schema)
            } else {
                content(JSON, &schema)
            }
        };
        let operation = answering("The reply.", &reply);
        let mut operation = described(operation, &descriptor.parent_file(), descriptor.path());
        if let Some(body) = &rule.body {
            let body = if rule.takes_bytes() {
                bytes
            } else {
                content(JSON, &self.part(&method.input, body.last()))
            };
            operation["requestBody"] = json!({ "required": true, "content": body });
        }
        if descriptor.method_descriptor_proto().options.as_ref().is_some_and(|it| it.deprecated()) {
            operation["deprecated"] = true.into();
        }
        path.parameters.extend(self.query(rule));
        let http_method = rule.http_method.to_ascii_lowercase();
        self.add(&http_method, path, (&method.view.name, descriptor.name()), operation)
    }

    fn part(&mut self, whole: &MessageDescriptor, part: Option<&FieldDescriptor>) -> Value {
        match part {
            Some(field) => self.schemas.field(field),
            None => self.schemas.message(whole),
        }
    }

    /// The fields that neither path nor body set, and that text can say.
    fn query(&mut self, rule: &Rule) -> Vec<Value> {
        let mut paths: Vec<_> = rule.method.input.fields().map(|field| vec![field]).collect();
        let mut parameters = Vec::new();
        for at in 0..QUERY_FIELDS_MAX {
            let Some(path) = paths.get(at).cloned() else { break };
            let is_set = rule.variables.iter().chain(&rule.body).any(|set| path.starts_with(set));
            let Some(field) = path.last().filter(|_| !is_set) else { continue };
            if schemas::is_scalar(field) {
                parameters.push(parameter(
                    "query",
                    &dotted(&path),
                    false,
                    self.schemas.field(field),
                ));
            } else if let Some(inner) = held_by(field)
                && inner.package_name() != "google.protobuf"
                && path.iter().all(|outer| *outer.parent_message() != inner)
            {
                paths.extend(inner.fields().map(|field| [&path[..], &[field]].concat()));
            }
        }
        parameters
    }
}

fn parameter(place: &str, name: &str, required: bool, mut schema: Value) -> Value {
    let mut parameter = json!({ "in": place, "name": name, "required": required });
    if let Some(text) = schema.as_object_mut().and_then(|schema| schema.remove("description")) {
        parameter["description"] = text;
    }
    parameter["schema"] = schema;
    parameter
}

fn system_header(system: &str) -> Option<Value> {
    let schema =
        json!({ "type": "string", "default": utf8_percent_encode(system, ENCODED).to_string() });
    (system != DEFAULT_SYSTEM).then(|| parameter("header", headers::SYSTEM, true, schema))
}

fn text_schema(description: &str) -> Value {
    json!({ "type": "string", "description": description })
}

fn content(media_type: &str, schema: &Value) -> Value {
    json!({ media_type: { "schema": schema } })
}

fn stream_of(message: &Value) -> Value {
    let line = json!({ "type": "object", "properties": { "result": message, "error": reference(schemas::STATUS) } });
    json!({ LINES: { "schema": line }, EVENTS: { "schema": { "type": "string" } } })
}

/// An operation with its responses.
fn answering(description: &str, reply: &Value) -> Value {
    json!({ "responses": {
        "200": { "description": description, "content": reply },
        "default": { "description": "Why it failed.", "content": content(JSON, &reference(schemas::STATUS)) },
    } })
}

/// An operation without protos.
fn of_any_json() -> Value {
    let any = content(JSON, &json!({}));
    let mut operation = answering("The reply.", &any);
    operation["requestBody"] = json!({ "content": any });
    operation
}
