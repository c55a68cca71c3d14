use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::*;

/// Returns the JSON text of a value, or the error's message.
fn encode<T: Serialize + DeserializeOwned>(value: &T) -> String {
    match Codec::json().encode(value) {
        Ok(payload) => String::from_utf8_lossy(&payload.data).into_owned(),
        Err(error) => error.message().to_owned(),
    }
}

#[test]
fn a_repeated_tag_is_written_once_unless_it_differs() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Created {
        id: u32,
    }
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Created(Created),
        Copied(Created),
    }
    assert_eq!(encode(&Event::Created(Created { id: 1 })), r#"{"type":"Created","id":1}"#);
    let error = encode(&[Event::Copied(Created { id: 1 })]);
    assert!(error.contains("value[0].type cannot be written as JSON: two fields"), "{error}");
}

#[test]
fn a_repeated_field_may_have_a_long_value() {
    #[derive(Serialize, Deserialize)]
    struct Note {
        text: String,
        #[serde(flatten)]
        rest: Map<String, Value>,
    }
    let text = "x".repeat(300);
    let rest = Map::from_iter([("text".to_owned(), json!(text))]);
    let mut note = Note { text, rest };
    assert_eq!(encode(&note), json!(note.rest).to_string());
    note.text.push('y');
    assert!(encode(&note).contains("value.text cannot be written"));
}

#[test]
fn a_map_whose_keys_have_no_text_form_is_named() {
    let error = encode(&BTreeMap::from([("cells".to_owned(), BTreeMap::from([((1, 2), 3)]))]));
    assert!(error.starts_with("value.cells cannot be written as JSON: key"), "{error}");
}
