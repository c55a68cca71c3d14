//! Describes the built-in paths of queries and logs.

use std::sync::Arc;

use callboard_data_plane::transcode::JSON;
use callboard_query::Query;
use callboard_types::{Durability, TypeView, limits, queries::DeclaredQuery};
use serde_json::{Map, Value, json};

use super::{
    Document, Operation, content,
    parameters::{self, parameter},
    path::Path,
    schemas::Side,
};
use crate::{
    rest::{
        queries::{AD_HOC, LOG},
        response::LAST_EVENT_ID,
    },
    services::{Service, rule::Rule},
};

/// The largest documented position in a log. It is the largest integer that every JSON parser reads exactly.
const POSITION_MAX: u64 = (1 << 53) - 1;

impl Document<'_> {
    /// Adds `GET` and `POST /v1/SYSTEM/TYPE:NAME`. `state` is the schema of the type's state.
    pub(super) fn add_query(
        &mut self,
        view: &TypeView,
        service: Option<&Service>,
        (name, query): (&str, &DeclaredQuery),
        state: &Value,
    ) {
        let path =
            Path::default().literal("v1").literal(&view.system).literal(&view.name).verb(name);
        let segments = ["v1", &view.system, &format!("{}:{name}", view.name)];
        for (http_method, id) in [("GET", name), ("POST", &format!("{name}_post"))] {
            if self.rule_for(http_method, &segments).is_some() {
                continue;
            }
            let operation = match service.and_then(|service| service.methods.get(name)) {
                Some(method) if !query.input_type.is_empty() => {
                    self.operation(&Rule::plain(Arc::clone(method), http_method == "POST"), true)
                }
                _ => {
                    let Ok(parsed) = Query::parse(&query.sql) else { return };
                    let pool = service.map(|service| service.descriptor.parent_pool());
                    let reply = match pool.and_then(|it| it.get_message_by_name(&query.output_type))
                    {
                        Some(message) => self.schemas.message(&message, Side::Reply),
                        None if query.output_type.is_empty() => page(&row(&parsed, state)),
                        None => json!({}),
                    };
                    json_query(http_method, &parsed.parameters(), &reply)
                }
            };
            self.add(path.clone(), (&view.name, id), operation);
        }
    }

    pub(super) fn add_ad_hoc_query(&mut self, system: &str) {
        if self.rule_for("POST", &["v1", &format!("{system}{AD_HOC}")]).is_some() {
            return;
        }
        let mut reply = page(&json!({ "type": "object", "additionalProperties": true }));
        reply["properties"]["columns"] = json!({ "type": "array", "items": { "type": "string" } });
        reply["properties"]["index"] = json!({ "type": ["string", "null"] });
        let mut fields = json!({
            "sql": { "type": "string", "description": "The query, with a FROM clause." },
            "parameters": { "type": "object", "additionalProperties": true },
            "allowScan": { "type": "boolean", "description": "Allows a query that no index supports." },
            "scanBudget": { "type": "integer", "minimum": 0, "maximum": limits::QUERY_SCAN_ROWS_MAX },
        });
        for (name, schema) in paging() {
            fields[name] = schema;
        }
        let mut operation = Operation::of_query("POST", &content(JSON, &reply));
        operation.json["description"] = "Runs an ad-hoc query. Needs the viewer role.".into();
        operation.json["requestBody"] = body(&fields, &["sql".to_owned()]);
        let path = Path::default().literal("v1").literal(system).verb(AD_HOC);
        self.add(path, ("queries", "run"), operation);
    }

    pub(super) fn add_log(&mut self, view: &TypeView, actor: Path) {
        if view.definition.durability != Durability::Durable
            || view.definition.actions.contains_key(LOG)
        {
            return;
        }
        let entry = json!({ "type": "object", "required": ["position", "time", "value"], "properties": {
            "position": { "type": "integer", "format": "int64" },
            "time": { "type": "string", "format": "date-time" },
            "value": {},
            "contentType": { "type": "string" },
            "typeUrl": { "type": "string" },
            "data": { "type": "string", "description": "An entry that is not JSON, in base64." },
        } });
        let reply = json!({ "type": "object", "required": ["entries", "more"], "properties": {
            "entries": { "type": "array", "items": entry },
            "more": { "type": "boolean" },
            "firstPosition": { "type": "integer", "format": "int64", "description": "With `deletions`: all earlier entries are gone." },
            "exists": { "type": "boolean", "description": "With `deletions`: false if the actor does not exist." },
        } });
        let mut operation = Operation::of_query("GET", &content(JSON, &reply));
        operation.json["description"] = "Reads or follows the actor's log.".into();
        operation.parameters.extend([
            parameter("query", "after", false, position()),
            parameter("query", "before", false, position()),
            parameter("query", "limit", false, page_size()),
            parameter("query", "newestFirst", false, json!({ "type": "boolean" })),
            parameter("query", "deletions", false, json!({ "type": "boolean" })),
            parameter(
                "header",
                LAST_EVENT_ID,
                false,
                json!({ "type": "string", "pattern": "^[0-9]{1,18}$" }),
            ),
        ]);
        self.add(actor.literal("").verb(LOG), (&view.name, "log"), operation);
    }
}

impl Operation {
    /// Creates an operation that reads a page, or streams it live.
    pub(super) fn of_query(http_method: &str, reply: &Value) -> Self {
        // Only the description mentions the events, so that generated clients do not mix them into the type of the page.
        let description =
            "One page. With `Accept: text/event-stream`, the page and then its updates.";
        let mut operation = Self::new(http_method, description, reply);
        operation.json["security"] = json!([{}, { "token": [] }, { "urlToken": [] }]);
        operation.parameters.push(parameters::timeout_header());
        operation
    }
}

fn json_query(http_method: &str, names: &[String], reply: &Value) -> Operation {
    let mut operation = Operation::of_query(http_method, &content(JSON, reply));
    let fields = parameter_fields(names);
    if http_method == "POST" {
        operation.json["requestBody"] = body(&fields.into(), names);
    } else {
        let in_url =
            |(name, schema): (String, _)| parameter("query", &name, names.contains(&name), schema);
        operation.parameters.extend(fields.into_iter().map(in_url));
    }
    operation
}

fn parameter_fields(names: &[String]) -> Map<String, Value> {
    let parameters = names.iter().map(|name| (name.as_str(), json!({})));
    paging().into_iter().chain(parameters).map(|(name, it)| (name.to_owned(), it)).collect()
}

/// Returns the schema of the argument of a JSON query with these parameters.
pub(super) fn parameters_schema(names: &[String]) -> Value {
    closed_object(&parameter_fields(names).into(), names)
}

fn closed_object(fields: &Value, required: &[String]) -> Value {
    json!({ "type": "object", "properties": fields, "required": required, "additionalProperties": false })
}

fn body(fields: &Value, required: &[String]) -> Value {
    json!({ "required": !required.is_empty(), "content": content(JSON, &closed_object(fields, required)) })
}

pub(super) fn position() -> Value {
    json!({ "type": "integer", "format": "int64", "minimum": 0, "maximum": POSITION_MAX })
}

fn paging() -> [(&'static str, Value); 3] {
    let cursor =
        json!({ "type": "string", "description": "The `nextCursor` of the previous page." });
    let list_size = json!({
        "type": "integer", "minimum": 1, "maximum": limits::QUERY_LIST_ROWS_MAX,
        "description": "Instead of `pageSize`: the number of rows in a list that can be larger than a page.",
    });
    [("cursor", cursor), ("pageSize", page_size()), ("listSize", list_size)]
}

pub(super) fn page_size() -> Value {
    json!({ "type": "integer", "minimum": 1, "maximum": limits::QUERY_PAGE_ROWS_MAX })
}

pub(super) fn page(row: &Value) -> Value {
    json!({ "type": "object", "required": ["rows", "nextCursor", "partial"], "properties": {
        "rows": { "type": "array", "items": row },
        "nextCursor": { "type": ["string", "null"] },
        "partial": { "type": "boolean", "description": "True if the scan budget ended the page early, or `incomplete` is set." },
        "incomplete": { "type": "string", "description": "The reason why the rows may be wrong." },
    } })
}

pub(super) fn row(query: &Query, state: &Value) -> Value {
    let columns = query.columns();
    let properties = if columns == ["key", "state", "tags"] {
        json!({
            "key": { "type": "string" },
            "state": { "anyOf": [state, { "type": "null" }] },
            "tags": { "type": "object", "additionalProperties": { "type": "string" } },
            "stateVersion": { "type": "integer" },
        })
    } else {
        columns.iter().map(|name| (name.clone(), json!({}))).collect()
    };
    json!({ "type": "object", "required": columns, "properties": properties })
}
