//! States that lack a field of the new version.

use std::time::{Duration, SystemTime};

use super::*;

type Labels = BTreeMap<String, u8>;

/// Returns the JSON of the decoded state, or the error's text.
fn load<S: JsonState>(stored: &Value) -> Result<Value, String> {
    let codec = StateCodec::<S>::new(Codec::json());
    let payload = codec.codec.encoder.payload(stored.to_string().into());
    let (state, _) = codec.load(Some(payload)).map_err(|error| error.to_string())?;
    Ok(json!(state))
}

#[derive(Default, Serialize, Deserialize)]
struct Item {
    name: Option<String>,
    labels: Labels,
}

#[test]
fn a_map_is_added_only_to_the_struct_that_declares_it() {
    #[derive(Default, Serialize, Deserialize)]
    struct Shop {
        item: Item,
        counts: Labels,
        users: BTreeMap<String, Labels>,
        extra: Value,
    }
    let item = json!({"name": null, "labels": {}});
    let shop = load::<Shop>(&json!({"item": {}, "counts": {}, "users": {}, "extra": {}}));
    assert_eq!(shop.unwrap(), json!({"item": item, "counts": {}, "users": {}, "extra": {}}));
    assert_eq!(load::<(Item, Value)>(&json!([{}, {}])).unwrap(), json!([item, {}]));
}

#[test]
fn a_map_is_added_to_thousands_of_values() {
    let all = |item: Value| Value::from_iter((0..3000).map(|n| (n.to_string(), json!([item]))));
    let stored = all(json!({"name": "a"}));
    let expected = all(json!({"name": "a", "labels": {}}));
    assert_eq!(load::<HashMap<String, Vec<Item>>>(&stored).unwrap(), expected);
    assert_eq!(load::<HashMap<u32, Vec<Item>>>(&stored).unwrap(), expected);
}

#[test]
fn the_other_fields_of_the_elements_do_not_matter() {
    #[derive(Serialize, Deserialize)]
    struct Slot {
        id: String,
        item: Option<Item>,
    }
    let slot = |n: u32| json!({"id": n.to_string(), "item": {format!("unknown{n}"): 1}});
    let slots = load::<Vec<Slot>>(&(0..100).map(slot).collect()).unwrap();
    assert_eq!(slots[99]["item"]["labels"], json!({}));
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Task {
    Open { labels: Labels },
    Done { labels: Option<Labels> },
    Nested { item: Item },
}

#[test]
fn a_map_is_added_to_one_variant_of_a_tagged_enum() {
    let stored = json!([{"type": "Open"}, {"type": "Done"}, {"type": "Open"}]);
    let open = json!({"type": "Open", "labels": {}});
    assert_eq!(
        load::<Vec<Task>>(&stored).unwrap(),
        json!([open, {"type": "Done", "labels": null}, open])
    );
}

#[test]
fn an_added_option_or_value_is_null() {
    #[derive(Default, Serialize, Deserialize)]
    struct Job {
        #[serde(with = "crate::formats::timestamp")]
        due: Option<SystemTime>,
        extra: Value,
    }
    assert_eq!(load::<Job>(&json!({})).unwrap(), json!(Job::default()));
}

#[test]
fn a_field_that_cannot_be_added_is_named() {
    #[derive(Default, Serialize, Deserialize)]
    struct Lap {
        took: Duration,
    }
    let nested = load::<Vec<Task>>(&json!([{"type": "Nested", "item": {}}]));
    for (result, field) in [(load::<Lap>(&json!({})), "`took`"), (nested, "`labels`")] {
        let error = result.unwrap_err();
        assert!(error.contains(field) && error.contains("#[serde(default)]"), "{error}");
    }
}
