//! Parses the `google.api.http` rules of a method and validates them against its messages.

use std::sync::Arc;

use callboard_schema::json::WellKnown;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

use super::{Method, template::Template};

/// The maximum nesting depth of a field in a path or query. A limit is needed because messages can be recursive.
pub(crate) const FIELD_DEPTH_MAX: usize = 32;
/// The maximum number of HTTP rules per method, including additional bindings.
const RULES_MAX: usize = 64;

/// The path to a possibly nested field, outermost field first. For example, `book.id` is the list `[book, id]`.
pub(crate) type FieldPath = Vec<FieldDescriptor>;

#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) method: Arc<Method>,
    /// The HTTP method, such as `GET` or `POST`. `*` matches any method.
    pub(crate) http_method: String,
    pub(crate) template: Template,
    /// The field that each variable of the template sets.
    pub(crate) variables: Vec<FieldPath>,
    /// The field that the request body sets. `None` if there is no body, and an empty path for the whole message.
    pub(crate) body: Option<FieldPath>,
    /// The response field that becomes the response body. `None` for the whole message.
    pub(crate) response_body: Option<FieldDescriptor>,
}

/// Returns each HTTP rule of a method, or the reason why that rule is invalid.
pub(super) fn of(method: &Arc<Method>) -> Vec<Result<Rule, String>> {
    let options = method.descriptor.options();
    let first = options.extensions().find(|(option, _)| option.full_name() == "google.api.http");
    let Some((_, Value::Message(first))) = first else { return Vec::new() };
    let additional = first.get_field_by_name("additional_bindings");
    let additional = additional.as_deref().and_then(Value::as_list).unwrap_or_default();
    if additional.len() >= RULES_MAX {
        return vec![Err(format!("a method can have at most {RULES_MAX} HTTP rules"))];
    }
    let rules = std::iter::once(first).chain(additional.iter().filter_map(Value::as_message));
    rules.map(|rule| Rule::read(method, rule)).collect()
}

impl Rule {
    /// Returns the default HTTP rule for a method. It reads all fields from the body, or from the query for a GET.
    pub(crate) fn plain(method: Arc<Method>, has_body: bool) -> Self {
        Self {
            method,
            http_method: if has_body { "POST" } else { "GET" }.to_owned(),
            template: Template::default(),
            variables: Vec::new(),
            body: has_body.then(Vec::new),
            response_body: None,
        }
    }

    fn read(method: &Arc<Method>, rule: &DynamicMessage) -> Result<Self, String> {
        let usual = ["get", "put", "post", "delete", "patch"];
        let custom = rule.get_field_by_name("custom");
        let (kind, path) = match (
            usual.into_iter().find(|kind| rule.has_field_by_name(kind)),
            custom.as_deref(),
        ) {
            (Some(kind), _) => (kind.to_owned(), text(rule, kind)),
            (None, Some(Value::Message(custom))) => (text(custom, "kind"), text(custom, "path")),
            (None, _) => Default::default(),
        };
        let template = Template::parse(&path).map_err(|why| format!("{path:?}: {why}"))?;
        let variables = template.variables.iter().map(|(name, _)| field_path(&method.input, name));
        let variables: Vec<_> = variables.collect::<Result<_, _>>()?;
        for (at, variable) in variables.iter().enumerate() {
            let name = dotted(variable);
            if variables[..at].contains(variable) {
                return Err(format!("{path:?} sets {name} twice"));
            }
            if variable.last().is_some_and(|field| !is_text(&field.kind())) {
                return Err(format!(
                    "{path:?}: the field {name} is a map or a message, so it cannot be a path variable"
                ));
            }
        }
        let body = match text(rule, "body").as_str() {
            "" => None,
            "*" => Some(Vec::new()),
            name => Some(field_path(&method.input, name)?),
        };
        let response_body = match text(rule, "response_body").as_str() {
            "" | "*" => None,
            name => Some(field(&method.output, name)?),
        };
        Ok(Self {
            method: Arc::clone(method),
            http_method: kind.to_ascii_uppercase(),
            variables,
            template,
            body,
            response_body,
        })
    }

    /// Returns true if the request body is raw bytes (`google.api.HttpBody`).
    pub(crate) fn takes_bytes(&self) -> bool {
        self.body.as_ref().is_some_and(|path| is_http_body(&self.method.input, path.last()))
    }

    /// Returns true if the response body is raw bytes (`google.api.HttpBody`).
    pub(crate) fn returns_bytes(&self) -> bool {
        is_http_body(&self.method.output, self.response_body.as_ref())
    }
}

fn is_http_body(whole: &MessageDescriptor, part: Option<&FieldDescriptor>) -> bool {
    let is_it = |message: &MessageDescriptor| message.full_name() == "google.api.HttpBody";
    part.map_or_else(
        || is_it(whole),
        |part| singular_message(part).is_some_and(|held| is_it(&held)),
    )
}

/// Returns the message type of a singular message field, or `None` for any other field.
pub(crate) fn singular_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    match field.kind() {
        Kind::Message(message) if !field.is_list() && !field.is_map() => Some(message),
        _ => None,
    }
}

/// Returns true if a value of this kind can be written as text in a URL.
pub(crate) fn is_text(kind: &Kind) -> bool {
    let Kind::Message(message) = kind else { return true };
    !matches!(
        WellKnown::of(message),
        None | Some(WellKnown::Any | WellKnown::ListValue | WellKnown::Struct)
    )
}

/// Returns true if an unset `field` is written as `null` when an HTTP rule uses the field as its `response_body`. A
/// field whose JSON form is an object or an array is written with its default value instead.
pub(crate) fn is_null_when_unset(field: &FieldDescriptor) -> bool {
    field.supports_presence() && is_text(&field.kind())
}

/// Returns the value of a string field, or an empty string if there is no such field.
pub(crate) fn text(message: &DynamicMessage, name: &str) -> String {
    let value = message.get_field_by_name(name);
    value.as_deref().and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn field(message: &MessageDescriptor, name: &str) -> Result<FieldDescriptor, String> {
    let field = message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name));
    field.ok_or_else(|| format!("{} has no field {name:?}", message.full_name()))
}

/// Resolves a dot-separated list of field names to a field path.
pub(crate) fn field_path(message: &MessageDescriptor, names: &str) -> Result<FieldPath, String> {
    let mut path = Vec::new();
    let mut parent = Some(message.clone());
    for name in names.split('.') {
        if path.len() == FIELD_DEPTH_MAX {
            return Err(format!("a field can be nested at most {FIELD_DEPTH_MAX} messages deep"));
        }
        let message = parent.ok_or_else(|| {
            format!("{names:?} has a dot after a field that is not a singular message; a scalar, list or map has no \
                nested fields to select")
        })?;
        let descriptor = field(&message, name)?;
        parent = singular_message(&descriptor);
        path.push(descriptor);
    }
    Ok(path)
}

/// Joins the JSON names of a field path with dots.
pub(crate) fn dotted(path: &[FieldDescriptor]) -> String {
    path.iter().map(FieldDescriptor::json_name).collect::<Vec<_>>().join(".")
}
