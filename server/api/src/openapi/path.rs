//! Converts path templates to OpenAPI syntax.

use std::collections::HashMap;

use callboard_types::limits;
use percent_encoding::utf8_percent_encode;
use prost_reflect::FieldDescriptor;
use serde_json::{Value, json};

use super::{
    parameters::{self, add_description, parameter},
    schemas::Schemas,
};
use crate::{
    headers::ENCODED,
    services::{
        rule::{Rule, dotted},
        template::Segment,
    },
};

/// The placeholder for a variable in a path's shape. Literals are percent-encoded, so they cannot contain it.
const VARIABLE: &str = "{}";

/// The path of an operation.
#[derive(Clone, Default)]
pub(super) struct Path {
    /// The template without the names of its variables.
    shape: String,
    /// The name and the schema of each variable.
    variables: Vec<(String, Value)>,
}

/// The variable names chosen for each path shape. OpenAPI forbids two paths that differ only in their variable names.
#[derive(Default)]
pub(super) struct Shapes(HashMap<String, Vec<String>>);

// === impl Path ===

impl Path {
    pub(super) fn literal(mut self, segment: &str) -> Self {
        self.shape = format!("{}/{}", self.shape, utf8_percent_encode(segment, ENCODED));
        self
    }

    /// Appends `:verb` to the last segment.
    pub(super) fn verb(mut self, verb: &str) -> Self {
        let verb = utf8_percent_encode(verb.trim_start_matches(':'), ENCODED);
        self.shape = format!("{}:{verb}", self.shape);
        self
    }

    pub(super) fn variable(self, name: &str, schema: Value) -> Self {
        self.prefixed_variable("", name, schema)
    }

    /// Appends a segment that consists of a fixed prefix and a variable.
    pub(super) fn prefixed_variable(mut self, prefix: &str, name: &str, mut schema: Value) -> Self {
        // Require a non-empty value, because a URL with an empty segment would match a different path.
        if schema["type"] == "string" {
            schema["minLength"] = 1.into();
        }
        let mut name = name.to_owned();
        while self.variables.iter().any(|(taken, _)| *taken == name) {
            name += &(self.shape.matches('/').count()).to_string();
        }
        self.shape = format!("{}/{prefix}{VARIABLE}", self.shape);
        self.variables.push((name, schema));
        self
    }

    /// Builds the path of an HTTP rule.
    ///
    /// An OpenAPI parameter cannot span several segments. If a template variable spans several segments, each of its
    /// wildcards becomes its own parameter, named after the preceding literal: `{name=shelves/*}` becomes
    /// `shelves/{shelvesId}`.
    pub(super) fn of(rule: &Rule, schemas: &mut Schemas) -> Self {
        let mut path = Self::default();
        let mut before = "segment";
        for (at, segment) in rule.template.segments.iter().enumerate() {
            if let Segment::Literal(text) = segment {
                (path, before) = (path.literal(text), text);
                continue;
            }
            let mut variables = rule.template.variables.iter().zip(&rule.variables);
            let variable = variables.find(|((_, segments), _)| segments.contains(&at));
            let (name, mut schema) = match variable.map(|((_, it), fields)| (it.len(), &fields[..]))
            {
                Some((1, fields @ [.., last])) => (name_of(fields), schemas.text(last)),
                _ => (format!("{before}Id"), json!({ "type": "string" })),
            };
            if variable.is_some_and(|(_, fields)| Some(fields) == rule.method.key.as_ref()) {
                schema = parameters::constrain_name(schema, limits::KEY_BYTES_MAX);
            }
            path = path.variable(&name, schema);
        }
        path.shape = format!("/{}{}", path.shape.trim_start_matches('/'), rule.template.verb);
        path
    }
}

/// Returns the parameter name for a field path. Uses the proto names if a `json_name` has characters that are not
/// allowed in a path template.
fn name_of(fields: &[FieldDescriptor]) -> String {
    match dotted(fields) {
        name if !name.contains(['{', '}', '/', '?', '#']) => name,
        _ => fields.iter().map(FieldDescriptor::name).collect::<Vec<_>>().join("."),
    }
}

// === impl Shapes ===

impl Shapes {
    /// Returns the path's template and parameters, using the variable names of the first path that had this shape.
    pub(super) fn name(&mut self, Path { shape, variables }: Path) -> (String, Vec<Value>) {
        let own = || variables.iter().map(|(name, _)| name.clone()).collect();
        let names = self.0.entry(shape.clone()).or_insert_with(own);
        let text = names
            .iter()
            .fold(shape, |text, name| text.replacen(VARIABLE, &format!("{{{name}}}"), 1));
        let parameters = names.iter().zip(variables).map(|(name, (own, mut schema))| {
            if *name != own {
                add_description(
                    &mut schema,
                    &format!("In this operation, the parameter sets `{own}`."),
                );
            }
            parameter("path", name, true, schema)
        });
        (text, parameters.collect())
    }
}
