//! Turns the JSON Schema documents of JSON actors into OpenAPI components.
//!
//! Each definition becomes a component of its own, because client generators do not resolve references within a schema.

use std::collections::HashMap;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use super::schemas::COMPONENTS;

/// The keywords that contain a document's definitions.
const DEFINITIONS: [&str; 2] = ["$defs", "definitions"];
/// Keywords that map names to schemas.
const SCHEMA_MAPS: [&str; 5] =
    ["properties", "patternProperties", "dependentSchemas", "$defs", "definitions"];
/// Keywords whose values are data. A `$ref` inside them is not a reference.
const DATA: [&str; 5] = ["const", "enum", "default", "example", "examples"];

/// Adds a JSON Schema document and its definitions to the components, and returns its component name. Returns `None` if
/// `text` is not a JSON object.
pub(super) fn add(components: &mut Map<String, Value>, name: &str, text: &str) -> Option<String> {
    let mut root: Map<String, Value> = serde_json::from_str(text).ok()?;
    let name = reserve(components, name);
    let mut names = Names { root: name.clone(), definitions: HashMap::new() };
    let mut schemas = Vec::new();
    for keyword in DEFINITIONS {
        let Some(Value::Object(definitions)) = root.remove(keyword) else { continue };
        for (key, schema) in definitions {
            let component = reserve(components, &format!("{name}.{key}"));
            names.definitions.insert(
                format!("{keyword}/{}", key.replace('~', "~0").replace('/', "~1")),
                component.clone(),
            );
            schemas.push((component, schema));
        }
    }
    schemas.push((name.clone(), root.into()));
    for (own, mut schema) in schemas {
        names.rewrite(&mut schema);
        components.insert(own, schema);
    }
    Some(name)
}

/// Reserves an unused component name that contains only the characters that OpenAPI allows.
fn reserve(components: &mut Map<String, Value>, wanted: &str) -> String {
    let mut name =
        wanted.replace(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it), "_");
    while components.contains_key(&name) {
        name = format!("{name}_{}", components.len());
    }
    components.insert(name.clone(), Value::Null);
    name
}

/// The component names of one document.
struct Names {
    root: String,
    /// The component name of each definition, keyed by JSON pointer such as `$defs/Item`.
    definitions: HashMap<String, String>,
}

impl Names {
    /// Rewrites the references in `schema` to point at components. The JSON parser's depth limit bounds the recursion.
    fn rewrite(&self, schema: &mut Value) {
        let object = match schema {
            Value::Array(schemas) => return schemas.iter_mut().for_each(|it| self.rewrite(it)),
            Value::Object(object) => object,
            _ => return,
        };
        // An `$id` would change how references are resolved.
        object.retain(|keyword, _| !["$id", "$schema"].contains(&keyword.as_str()));
        let mapping = object.get_mut("discriminator").and_then(|it| it.get_mut("mapping"));
        if let Some(Value::Object(mapping)) = mapping {
            mapping.retain(|_, target| {
                let resolved = target.as_str().and_then(|it| self.resolve(it));
                resolved.map(|resolved| *target = resolved.into()).is_some()
            });
        }
        if let Some(target) = object.remove("$ref").and_then(|it| self.resolve(it.as_str()?)) {
            object.insert("$ref".into(), target.into());
        }
        for (keyword, value) in object {
            match value {
                _ if DATA.contains(&keyword.as_str()) || keyword == "discriminator" => {}
                Value::Object(map) if SCHEMA_MAPS.contains(&keyword.as_str()) => {
                    map.values_mut().for_each(|it| self.rewrite(it));
                }
                value => self.rewrite(value),
            }
        }
    }

    /// Converts a `$ref` to a reference to the matching component. Returns `None` if the definition is missing. Also
    /// returns `None` for an external reference, because tools would try to download it.
    fn resolve(&self, reference: &str) -> Option<String> {
        let pointer = reference.strip_prefix('#')?;
        let parts: Vec<&str> = pointer.splitn(4, '/').collect();
        match parts[..] {
            ["", keyword, key, ref rest @ ..] if DEFINITIONS.contains(&keyword) => {
                let key = percent_decode_str(key).decode_utf8_lossy();
                let name = self.definitions.get(&format!("{keyword}/{key}"))?;
                let rest = rest.first().map(|rest| format!("/{rest}")).unwrap_or_default();
                Some(format!("{COMPONENTS}{name}{rest}"))
            }
            ["", ..] => Some(format!("{COMPONENTS}{}{pointer}", self.root)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_point_at_components_and_data_stays_as_it_is() {
        let document = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "$defs": { "Page[Item]": { "items": { "$ref": "#" } } },
            "properties": {
                "default": { "$ref": "#/$defs/Page%5BItem%5D" },
                "remote": { "$ref": "https://example.com/a.json" },
                "$id": { "const": { "$ref": "#" } },
            },
        });
        let mut components = Map::new();
        assert_eq!(add(&mut components, "Cart", &document.to_string()).as_deref(), Some("Cart"));
        let expected = json!({
            "Cart": { "properties": {
                "default": { "$ref": "#/components/schemas/Cart.Page_Item_" },
                "remote": {},
                "$id": { "const": { "$ref": "#" } },
            } },
            "Cart.Page_Item_": { "items": { "$ref": "#/components/schemas/Cart" } },
        });
        assert_eq!(Value::from(components.clone()), expected);
        assert_ne!(add(&mut components, "Cart", "{}").as_deref(), Some("Cart"));
        assert_eq!(add(&mut components, "None", ""), None);
    }
}
