//! Reads definitions from a YAML or TOML file.

use std::{io::Read as _, path::Path};

use callboard_connect_api::Apply;
use callboard_types::text;
use serde_json::Value;

use crate::failure::Failure;

/// Reads a file, or stdin for `-`. Definitions without a system get `system`.
pub(super) fn read(path: &Path, system: &str) -> Result<Apply, Failure> {
    let invalid = |cause: String| Failure::usage(format!("{}: {cause}", path.display()));
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    read.map_err(|error| invalid(error.to_string()))?;
    let text = text::decode(bytes).map_err(|error| invalid(format!("not UTF-8 text: {error}")))?;
    let is_toml = path.extension().is_some_and(|name| name.eq_ignore_ascii_case("toml"));
    documents(&text, is_toml).and_then(|documents| combine(documents, system)).map_err(invalid)
}

/// Parses the text. An error does not quote the line, which may contain a password by mistake.
fn documents(text: &str, is_toml: bool) -> Result<Vec<Value>, String> {
    match text.parse::<toml::Table>() {
        Ok(table) => Ok(vec![from_toml(table.into())]),
        Err(error) if is_toml => {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            Err(format!(
                "not valid TOML: {} at line {}",
                error.message(),
                before.split('\n').count()
            ))
        }
        Err(_) => {
            // With YAML 1.1's booleans, a filter on the country NO would compare with false.
            let options = serde_saphyr::options! { strict_booleans: true, with_snippet: false };
            serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
                format!(
                    "not valid YAML: {}",
                    error.render_with_formatter(&serde_saphyr::UserMessageFormatter)
                )
            })
        }
    }
}

fn from_toml(value: toml::Value) -> Value {
    match value {
        toml::Value::Datetime(time) => time.to_string().into(),
        toml::Value::Array(items) => items.into_iter().map(from_toml).collect(),
        toml::Value::Table(fields) => {
            fields.into_iter().map(|(name, it)| (name, from_toml(it))).collect()
        }
        scalar => serde_json::to_value(scalar).unwrap_or_default(),
    }
}

fn fields(value: Value, expected: &str) -> Result<serde_json::Map<String, Value>, String> {
    match value {
        Value::Object(fields) => Ok(fields),
        Value::Null => Ok(serde_json::Map::new()),
        _ => Err(expected.to_owned()),
    }
}

fn combine(documents: Vec<Value>, system: &str) -> Result<Apply, String> {
    const SECTIONS: &str = "expected the sections sources, sinks or bridges";
    let mut all = Apply::default();
    for document in documents {
        for (section, definitions) in fields(document, SECTIONS)? {
            let target = match section.as_str() {
                "sources" => &mut all.sources,
                "sinks" => &mut all.sinks,
                "bridges" => &mut all.bridges,
                // As in Compose files, these hold YAML anchors.
                name if name.starts_with("x-") => continue,
                name => return Err(format!("{SECTIONS}, but found {name:?}")),
            };
            let expected = format!("{section} must map each connector's name to its settings");
            for (name, definition) in fields(definitions, &expected)? {
                let mut definition = fields(definition, &expected)?;
                definition.entry("system").or_insert_with(|| system.into());
                if target.insert(name.clone(), definition.into()).is_some() {
                    return Err(format!("the connector {name:?} is defined twice"));
                }
            }
        }
    }
    if all.sources.is_empty() && all.sinks.is_empty() && all.bridges.is_empty() {
        return Err(format!("the file defines no connector; {SECTIONS}"));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(text: &str) -> Result<Apply, String> {
        combine(documents(text, false)?, "shop")
    }

    #[test]
    fn yaml_and_toml_give_the_same_definition() {
        let expected = json!({"start": "2026-01-31T08:00:00Z", "country": "NO", "system": "shop"});
        for text in [
            "[sources.a]\r\nstart = 2026-01-31T08:00:00Z\r\ncountry = 'NO'",
            "sinks:\n---\nx-a: &a {country: NO}\nsources:\n  a:\n    <<: *a\n    start: 2026-01-31T08:00:00Z\n---\n",
        ] {
            assert_eq!(parse(text).unwrap().sources["a"], expected, "{text}");
        }
    }

    #[test]
    fn mistakes_are_named_without_quoting_values() {
        for (text, cause) in [
            ("# empty", "defines no connector"),
            ("source: {a: {}}", "but found \"source\""),
            ("sources: [{password: hunter2}]", "must map each connector's name"),
            ("sources: {a: {}}\n---\nsources: {a: {}}", "defined twice"),
            ("sources:\n  a: {}\n  a: {password: hunter2}", "line 3"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
    }
}
