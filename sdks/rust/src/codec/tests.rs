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

#[test]
fn an_omitted_field_that_would_return_with_a_value_is_rejected() {
    #[derive(Serialize, Deserialize)]
    struct Settings {
        #[serde(default = "email", skip_serializing_if = "Vec::is_empty")]
        channels: Vec<String>,
    }
    fn email() -> Vec<String> {
        vec!["email".to_owned()]
    }
    let error = encode(&[Settings { channels: email() }, Settings { channels: Vec::new() }]);
    assert!(error.starts_with("value[].channels is omitted"), "{error}");
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Contact {
    Short { email: String },
    Full { email: String, phone: String },
    Rounded(f64),
    Number(u64),
}

#[derive(Default, Serialize, Deserialize)]
struct Customer {
    contacts: Vec<Contact>,
    #[serde(skip_deserializing)]
    cache: BTreeMap<String, u32>,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    score: Option<u32>,
    #[serde(skip_deserializing)]
    preferred: Option<Contact>,
}

#[test]
fn an_untagged_enum_that_would_change_its_variant_is_rejected() {
    let short = || Contact::Short { email: "a".into() };
    let full = Contact::Full { email: "a".into(), phone: "1".into() };
    for contact in [full, Contact::Number(u64::MAX)] {
        let customer =
            Customer { contacts: vec![short(), contact], score: Some(1), ..Customer::default() };
        let error = encode(&customer);
        assert!(error.starts_with("value.contacts[] would be read back as another"), "{error}");
    }
}

#[test]
fn fields_that_are_only_written_are_accepted() {
    let customer = Customer {
        contacts: vec![Contact::Short { email: "a".into() }],
        cache: [("a".to_owned(), 1)].into(),
        score: Some(1),
        preferred: Some(Contact::Number(1)),
    };
    assert_eq!(encode(&customer), serde_json::to_string(&customer).unwrap());
}

#[test]
fn a_flattened_option_may_be_none() {
    #[derive(Serialize, Deserialize)]
    struct Audit {
        by: Option<String>,
    }
    #[derive(Serialize, Deserialize)]
    struct Entry {
        #[serde(flatten)]
        audit: Option<Audit>,
    }
    assert_eq!(encode(&Entry { audit: None }), "{}");
}
