//! Generates `/openapi.json`, the OpenAPI 3.1 description of a system's HTTP/JSON API.

mod json_actors;
mod parameters;
mod path;
mod queries;
mod scalars;
mod schemas;
mod streams;
pub(crate) mod tools;
mod workflows;

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use callboard_data_plane::transcode::JSON;
use callboard_types::{CallError, ClusterView, ErrorKind, Kind, TypeView, limits};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::{
    api::Api,
    rest::{
        channels::CHANNEL,
        request::TOKEN,
        response::{BYTES, EVENTS, LINES},
    },
    services::{
        Service, System,
        rule::{self, Rule},
        template::ANY_VALUE,
    },
};
use parameters::{Fields, add_description, parameter};
use path::{Path, Shapes};
use schemas::{Schemas, Side, with_description};

/// The HTTP methods that OpenAPI can describe.
const HTTP_METHODS: [&str; 8] =
    ["get", "put", "post", "delete", "options", "head", "patch", "trace"];

/// Allows only one document to be generated at a time, because a document can be several megabytes.
static WRITING: Semaphore = Semaphore::const_new(1);

/// Generates the OpenAPI document of a system.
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
    Ok(api.charge_reply(text))
}

fn document(view: &ClusterView, system: &str, services: &System) -> Value {
    let mut document = Document {
        view,
        services,
        tags: Vec::new(),
        paths: json!({}),
        shapes: Shapes::default(),
        schemas: Schemas::default(),
        ids: HashSet::new(),
    };
    let mut types: Vec<_> = view.types.iter().filter(|one| *one.system == *system).collect();
    types.sort_by_key(|one| one.id);
    for one in types {
        document.add_type(one, services.types.get(&one.name).map(AsRef::as_ref));
    }
    document.add_channels(system);
    document.add_ad_hoc_query(system);
    let mut json = json!({
        "openapi": "3.1.0",
        "info": { "title": format!("Actors of {system}"), "version": "1" },
        "security": [{}, { "token": [] }],
        "components": { "securitySchemes": {
            "token": { "type": "http", "scheme": "bearer" },
            "urlToken": {
                "type": "apiKey",
                "in": "query",
                "name": TOKEN,
                "description": "A JSON web token, for `EventSource`. The request must have `Accept: text/event-stream`.",
            },
        } },
    });
    (json["tags"], json["paths"]) = (document.tags.into(), document.paths);
    document.schemas.finish(&mut json);
    json
}

struct Document<'a> {
    view: &'a ClusterView,
    services: &'a System,
    tags: Vec<Value>,
    paths: Value,
    shapes: Shapes,
    schemas: Schemas,
    /// The operation ids already in use.
    ids: HashSet<String>,
}

/// An operation that has not been added to the document yet.
struct Operation {
    http_method: String,
    json: Value,
    /// The query and header parameters.
    parameters: Vec<Value>,
}

// === impl Document ===

impl Document<'_> {
    /// Adds the operations of an actor type: its HTTP rules, queries, actions, state and log.
    fn add_type(&mut self, view: &TypeView, service: Option<&Service>) {
        let name = &*view.name;
        let definition = &view.definition;
        let mut tag = json!({ "name": name });
        let mut actor = Path::default().literal("v1").literal(&view.system).literal(name);
        if definition.kind == Kind::Unnamed {
            let key = json!({ "type": "string", "description": "The key of the actor." });
            actor = actor.variable("key", parameters::constrain_name(key, limits::KEY_BYTES_MAX));
        }
        let annotations = &definition.annotations;
        let mut state = self.schemas.declared(&format!("{name}-State"), &annotations.state_schema);
        let mut skipped_actions: HashSet<_> =
            annotations.internal.iter().map(String::as_str).collect();
        if let Some(Service { descriptor, rules, .. }) = service {
            let pool = descriptor.parent_pool();
            self.schemas.begin_type(name, pool);
            tag = with_description(tag, &descriptor.parent_file(), descriptor.path());
            if let Some(message) = pool.get_message_by_name(&definition.state_type) {
                state = self.schemas.message(&message, Side::Reply);
            }
            skipped_actions.extend(
                rules.iter().filter(|rule| self.add_rule(rule)).map(|it| it.method.action.as_str()),
            );
        }
        self.tags.push(tag);
        let queries = self.view.queries.get(&view.id).cloned().unwrap_or_default();
        for (name, query) in &queries.queries {
            if skipped_actions.insert(name) {
                self.add_query(view, service, (name, query), &state);
            }
        }
        skipped_actions.extend(definition.init_action());
        if definition.is_workflow() {
            self.add_run_actions(view, service, &actor, &skipped_actions);
        } else if definition.is_stream() {
            self.add_stream_actions(name, &actor);
        } else {
            self.add_actions(view, service, &actor, &skipped_actions);
        }
        if definition.kind != Kind::Pooled {
            let operation = Operation::new("get", "The committed state.", &content(JSON, &state));
            self.add(actor.clone(), (name, "state"), operation);
        }
        if queries.features.call_history.is_some() {
            self.add_call_history(name, actor.clone());
        }
        self.add_log(view, actor);
    }

    fn add_actions(
        &mut self,
        view: &TypeView,
        service: Option<&Service>,
        actor: &Path,
        skipped_actions: &HashSet<&str>,
    ) {
        let name = &*view.name;
        let definition = &view.definition;
        let annotations = &definition.annotations;
        // List the service's methods as well as the definition's actions. During a rollout, the service can have
        // methods that the newest host lacks.
        let methods = service.iter().flat_map(|service| service.methods.keys());
        let actions: BTreeSet<_> = definition.actions.keys().chain(methods).collect();
        for action in
            actions.into_iter().filter(|action| !skipped_actions.contains(action.as_str()))
        {
            let operation = match service.and_then(|service| service.methods.get(action)) {
                Some(method) => self.operation(&Rule::plain(Arc::clone(method), true), true),
                None => {
                    let declared = annotations.schemas.get(action).cloned().unwrap_or_default();
                    let argument = self
                        .schemas
                        .declared(&format!("{name}-{action}-Argument"), &declared.argument);
                    let reply =
                        self.schemas.declared(&format!("{name}-{action}-Result"), &declared.reply);
                    Operation::of_json_action(&argument, &reply)
                }
            };
            self.add(actor.clone().literal(action), (name, action), operation);
        }
    }

    /// Adds the operation for an HTTP rule. Returns false if the rule is left out of the document.
    fn add_rule(&mut self, rule: &Arc<Rule>) -> bool {
        if !HTTP_METHODS.contains(&rule.http_method.to_ascii_lowercase().as_str())
            || !self.is_reachable(rule)
            || rule.method.view.definition.annotations.internal.contains(&rule.method.action)
        {
            return false;
        }
        let method = &rule.method;
        let view = &rule.method.view;
        let mut operation = self.operation(rule, false);
        operation.parameters.extend(parameters::system_header(&view.system));
        if method.key.is_none() && !method.is_query && view.definition.kind == Kind::Unnamed {
            operation.parameters.push(parameters::key_header());
        }
        let path = Path::of(rule, &mut self.schemas);
        self.add(path, (&view.name, method.descriptor.name()), operation)
    }

    /// Returns false if this HTTP rule is shadowed: a request to its documented path would be handled by a built-in
    /// path or by another rule.
    fn is_reachable(&self, rule: &Arc<Rule>) -> bool {
        let example = rule.template.example();
        match example.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["openapi.json"] => false,
            ["v1", system, name, ..] if self.view.type_of(system, name).is_some() => false,
            path => self.rule_for(&rule.http_method, path).is_some_and(|it| Arc::ptr_eq(it, rule)),
        }
    }

    fn rule_for(&self, http_method: &str, path: &[&str]) -> Option<&Arc<Rule>> {
        self.services.rules_for(path).find(|it| [http_method, "*"].contains(&&*it.http_method))
    }

    fn add_channels(&mut self, system: &str) {
        let subscription = |description| {
            let mut operation =
                Operation::new("get", description, &content(EVENTS, &json!({ "type": "string" })));
            operation.json["security"] = json!([{}, { "token": [] }, { "urlToken": [] }]);
            operation.parameters.extend(parameters::resume());
            operation.parameters.extend(parameters::system_header(system));
            operation
        };
        let channels_path = Path::default().literal("v1").literal("channels");
        let channel_path = channels_path.clone().variable(CHANNEL, parameters::channel_name());
        let operation = subscription("The messages of the channel.");
        self.add(channel_path.clone(), ("channels", "subscribe"), operation);

        let mut operation = subscription(
            "The messages of the channels, each as `{\"channel\": …, \"message\": …}`.",
        );
        let name = parameters::channel_name();
        let limit = limits::SUBSCRIBE_CHANNELS_MAX;
        let names = json!({ "type": "array", "items": name, "minItems": 1, "maxItems": limit });
        operation.parameters.push(parameter("query", CHANNEL, true, names));
        self.add(channels_path, ("channels", "subscribeMany"), operation);

        if self.rule_for("POST", &["v1", "channels", ANY_VALUE]).is_none() {
            let any_json = content(JSON, &json!({}));
            let mut operation = Operation::new("post", "The message was published.", &any_json);
            operation.json["requestBody"] = json!({ "content": any_json });
            operation.parameters =
                vec![parameters::idempotency_header(), parameters::timeout_header()];
            operation.parameters.extend(parameters::system_header(system));
            self.add(channel_path, ("channels", "publish"), operation);
        }
    }

    /// Adds an operation. Returns false if another operation has the same path and HTTP method.
    fn add(&mut self, path: Path, (tag, name): (&str, &str), operation: Operation) -> bool {
        let Operation { http_method, mut json, parameters } = operation;
        let (template, variables) = self.shapes.name(path);
        let place = &mut self.paths[&template][&http_method];
        if !place.is_null() {
            return false;
        }
        let numbered = (2_usize..).map(|count| format!("{tag}_{name}_{count}"));
        let mut ids = [format!("{tag}_{name}")].into_iter().chain(numbered);
        json["operationId"] = ids.find(|id| self.ids.insert(id.clone())).into();
        json["tags"] = json!([tag]);
        json["parameters"] = [variables, parameters].concat().into();
        *place = json;
        true
    }

    fn operation(&mut self, rule: &Rule, key_in_path: bool) -> Operation {
        let descriptor = &rule.method.descriptor;
        let fields = Fields::new(rule, key_in_path);
        let create = if rule.method.is_query { Operation::of_query } else { Operation::of_call };
        let mut operation = create(&rule.http_method, &self.reply(rule));
        operation.json =
            with_description(operation.json, &descriptor.parent_file(), descriptor.path());
        if rule.method.awaits_run() {
            operation.remove_async();
        }
        if let Some(body) = &rule.body {
            let mut schema = match body.last() {
                _ if rule.takes_bytes() => Value::Null,
                Some(field) => self.schemas.field(field, Side::Request),
                None => self.schemas.message(&rule.method.input, Side::Request),
            };
            let content = if schema.is_null() {
                bytes()
            } else {
                fields.constrain_body(body, &mut schema);
                content(JSON, &schema)
            };
            operation.json["requestBody"] = json!({ "required": true, "content": content });
        }
        if descriptor.method_descriptor_proto().options.as_ref().is_some_and(|it| it.deprecated()) {
            operation.json["deprecated"] = true.into();
        }
        let (query, is_complete) = fields.query(&mut self.schemas);
        if !is_complete {
            let text =
                "The query also accepts further nested fields, which are too numerous to list.";
            add_description(&mut operation.json, text);
        }
        operation.parameters.splice(..0, query);
        operation
    }

    fn reply(&mut self, rule: &Rule) -> Value {
        let schema = match &rule.response_body {
            _ if rule.returns_bytes() => {
                // The action chooses the content type.
                let mut media_types = bytes();
                media_types["*/*"] = media_types[BYTES].clone();
                return media_types;
            }
            None => self.schemas.message(&rule.method.output, Side::Reply),
            Some(field) if rule::is_null_when_unset(field) => {
                json!({ "anyOf": [self.schemas.field(field, Side::Reply), { "type": "null" }] })
            }
            Some(field) => self.schemas.field(field, Side::Reply),
        };
        match rule.method.descriptor.is_server_streaming() {
            true => stream_of(&schema),
            false => content(JSON, &schema),
        }
    }
}

// === impl Operation ===

impl Operation {
    fn new(http_method: &str, description: &str, reply: &Value) -> Self {
        let json = json!({ "responses": {
            "200": { "description": description, "content": reply },
            "default": { "description": "The error.", "content": content(JSON, &schemas::status()) },
        } });
        Self { http_method: http_method.to_ascii_lowercase(), json, parameters: Vec::new() }
    }

    /// Creates an operation that calls an action.
    fn of_call(http_method: &str, reply: &Value) -> Self {
        let mut operation = Self::new(http_method, "The reply.", reply);
        if http_method != "GET" {
            operation.parameters =
                vec![parameters::idempotency_header(), parameters::prefer_header()];
            // The 202 response has no schema, so that generated clients do not mix its body into the type of the reply.
            let accepted = "With `Prefer: respond-async`: the call is accepted. The body has `requestId` and `durable`.";
            operation.json["responses"]["202"] = json!({ "description": accepted });
        }
        operation.parameters.push(parameters::timeout_header());
        operation
    }

    /// Creates the operation for an action without a proto. It lists both unary and streaming responses, because the
    /// definition does not specify whether the action streams.
    fn of_json_action(argument: &Value, reply: &Value) -> Self {
        let mut replies = stream_of(reply);
        replies[JSON] = json!({ "schema": reply });
        let mut operation = Self::of_call("POST", &replies);
        operation.json["requestBody"] = json!({ "content": content(JSON, argument) });
        // Require a body if the action declares a schema, because a schema usually rejects a missing argument.
        if *argument != json!({}) {
            operation.json["requestBody"]["required"] = true.into();
        }
        operation
    }
}

fn content(media_type: &str, schema: &Value) -> Value {
    json!({ media_type: { "schema": schema } })
}

fn bytes() -> Value {
    content(BYTES, &json!({ "type": "string", "format": "binary" }))
}

fn stream_of(message: &Value) -> Value {
    let metadata = json!({ "type": "object", "additionalProperties": { "type": "string" } });
    let properties = json!({ "result": message, "error": schemas::status(), "metadata": metadata });
    let line = json!({ "type": "object", "properties": properties });
    json!({ LINES: { "schema": line }, EVENTS: { "schema": { "type": "string" } } })
}
