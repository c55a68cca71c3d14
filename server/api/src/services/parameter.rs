//! Maps query parameter names such as `page_size`, `like.title` and `notes[lang]` to fields, as `google/api/http.proto`
//! specifies.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

use super::rule::{FIELD_DEPTH_MAX, FieldPath, singular_message};

/// The field that a query parameter sets.
#[derive(Debug)]
pub(crate) struct Parameter<'a> {
    pub(crate) path: FieldPath,
    /// The text in brackets after the name of a map or a repeated field.
    pub(crate) subscript: Option<&'a str>,
}

impl<'a> Parameter<'a> {
    /// Finds the field by its JSON name or its proto name. A `json_name` may itself contain dots and brackets.
    pub(crate) fn resolve(message: &MessageDescriptor, name: &'a str) -> Result<Self, String> {
        let mut path = Vec::new();
        let mut parent = message.clone();
        let mut rest = name;
        while path.len() < FIELD_DEPTH_MAX {
            let Some((field, after)) = leading_field(&parent, rest) else {
                return Err(format!("{} has no field {rest:?}", parent.full_name()));
            };
            path.push(field.clone());
            if after.is_empty() {
                return Ok(Self { path, subscript: None });
            }
            let Some(inner) = after.strip_prefix('.') else {
                return Ok(Self { path, subscript: Some(subscript(&field, name, after)?) });
            };
            parent = singular_message(&field).ok_or_else(|| {
                format!("{name:?} has a dot after a field that is not a singular message; a scalar, list or map has \
                    no nested fields to select")
            })?;
            rest = inner;
        }
        Err(format!("a field can be nested at most {FIELD_DEPTH_MAX} messages deep"))
    }
}

/// Returns the field with the longest name that is a prefix of `text`, and the rest of the text.
fn leading_field<'a>(
    message: &MessageDescriptor,
    text: &'a str,
) -> Option<(FieldDescriptor, &'a str)> {
    if let Some(field) =
        message.get_field_by_json_name(text).or_else(|| message.get_field_by_name(text))
    {
        return Some((field, ""));
    }
    let after = |name: &str| text.strip_prefix(name).filter(|rest| rest.starts_with(['.', '[']));
    let by_json_name = message.fields().filter_map(|it| Some((it.clone(), after(it.json_name())?)));
    let by_name = message.fields().filter_map(|it| Some((it.clone(), after(it.name())?)));
    by_json_name.chain(by_name).min_by_key(|(_, rest)| rest.len())
}

fn subscript<'a>(field: &FieldDescriptor, name: &str, after: &'a str) -> Result<&'a str, String> {
    if !field.is_map() && !field.is_list() {
        let message = field.parent_message().full_name();
        let field = field.json_name();
        return Err(format!(
            "{message} has no field {name:?}: {field} is not a map, so it takes no brackets"
        ));
    }
    let inside = after.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inside
        .filter(|inside| !inside.contains("]["))
        .ok_or_else(|| format!("{name:?} must end with one pair of brackets"))
}
