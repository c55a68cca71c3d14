//! Reads definitions from a YAML or TOML file.

use std::{io::Read as _, path::Path};

use callboard_connect_api::Apply;
use callboard_types::text;
use serde_json::Value;

use super::scalars;
use crate::failure::Failure;

/// Reads a file, or stdin for `-`. Definitions without a system get `system`.
pub(super) fn read(path: &Path, system: &str) -> Result<Apply, Failure> {
    let invalid = |cause: String| Failure::usage(format!("{}: {cause}", path.display()));
    let mut bytes = Vec::new();
    let result = if path == Path::new("-") {
        std::io::stdin().read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|mut file| file.read_to_end(&mut bytes))
    };
    result.map_err(|error| invalid(error.to_string()))?;
    let text = text::decode(bytes).map_err(|error| invalid(format!("not UTF-8 text: {error}")))?;
    let is_toml = path.extension().is_some_and(|name| name.eq_ignore_ascii_case("toml"));
    documents(&text, is_toml).and_then(|documents| combine(documents, system)).map_err(invalid)
}

/// Parses the text. An error does not quote the line, which may contain a password by mistake.
fn documents(text: &str, is_toml: bool) -> Result<Vec<Value>, String> {
    match toml::de::DeTable::parse(text) {
        Ok(table) => Ok(vec![scalars::from_toml(table.into_inner(), text)]),
        Err(error) if is_toml => {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            Err(format!(
                "not valid TOML: {} at line {}",
                error.message(),
                before.split('\n').count()
            ))
        }
        Err(_) => scalars::from_yaml(text).map_err(|error| {
            format!(
                "not valid YAML: {}",
                error.render_with_formatter(&serde_saphyr::UserMessageFormatter)
            )
        }),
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
    let mut combined = Apply::default();
    for document in documents {
        for (section, definitions) in fields(document, SECTIONS)? {
            let target = match section.as_str() {
                "sources" => &mut combined.sources,
                "sinks" => &mut combined.sinks,
                "bridges" => &mut combined.bridges,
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
    if combined.sources.is_empty() && combined.sinks.is_empty() && combined.bridges.is_empty() {
        return Err(format!("the file defines no connector; {SECTIONS}"));
    }
    Ok(combined)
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
    fn text_is_kept_as_it_was_typed() {
        let both =
            ["1.10", "1e3", "0x1F", "1_000", "+5", "-0", "2026-01-31", "2026-01-31 08:00:00.10z"];
        let yaml =
            ["0042", "no", "True", "~", ".inf", "1e999", "0o7", "18446744073709551616", "12:30"];
        for typed in both.into_iter().chain(yaml) {
            let expected = json!({"filter": [{"equals": [typed]}], "key": {"constant": typed},
                "http": {"headers": {"tls": typed}}, "sqs": {"queue": typed}, "system": "shop"});
            let text = "# é\r\nx-a: &a {queue: @}\nsources:\n  0042:\n    filter: [{equals: [@]}]\n    key:\n      constant: &b @ # c\n    \
                http: {headers: {tls: *b}}\n    sqs: {<<: *a}";
            assert_eq!(parse(&text.replace('@', typed)).unwrap().sources["0042"], expected);
            let text = "[sources.a]\nfilter = [{equals = [@]}]\nkey.constant = @\nhttp.headers.tls = @\nsqs.queue = @";
            if both.contains(&typed) {
                assert_eq!(parse(&text.replace('@', typed)).unwrap().sources["a"], expected);
            }
        }
    }

    #[test]
    fn numbers_and_booleans_are_read_where_a_setting_needs_them() {
        let text = "sources: {a: {max_pending: 1_000, skip_tombstones: True, start: ~, channel: 7, \
            kafka: {topic: true, lag_group: false, tls: }, filter: {field: 0, equals: [1.5, true]}}}";
        let expected = json!({"max_pending": 1000, "skip_tombstones": true, "start": null, "channel": "7",
            "kafka": {"topic": "true", "lag_group": false, "tls": null},
            "filter": {"field": 0, "equals": [1.5, true]}, "system": "shop"});
        assert_eq!(parse(text).unwrap().sources["a"], expected);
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
