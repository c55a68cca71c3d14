//! Finds the parts of a stored JSON value that its type no longer reads, by comparing it with the decoded value.

use std::collections::{BTreeSet, HashSet};

use crate::{
    Codec, Payload,
    codec::Encoder,
    tree::{Step, Tree, pattern},
};

/// Limits the cost for one value, because each probe decodes all of it.
const PROBES_MAX: usize = 32;
/// The name of no field and of no variant.
const UNKNOWN_NAME: &str = "?";

/// Returns the stored JSON and that of the decoded value, if they differ.
pub(super) fn compare<T>(
    encoder: Encoder<T>,
    payload: &Payload,
    value: &T,
) -> Option<(Tree, Tree)> {
    if !encoder.message.is_empty() {
        return None;
    }
    let current = (encoder.write)("value", value).ok().filter(|it| *it != payload.data)?;
    let stored = if payload.data.is_empty() { b"null".as_slice() } else { &payload.data };
    Tree::parse(stored).ok().zip(Tree::parse(&current).ok())
}

/// Finds the stored fields whose values were not read. With `needs_new_field`, their object must also lack a field.
pub(super) fn find_ignored<'a>(
    stored: &'a Tree,
    current: &Tree,
    needs_new_field: bool,
) -> BTreeSet<&'a str> {
    let added = current.fields().filter(|(name, _)| stored.field(name).is_none());
    let added: Vec<&Tree> = added.map(|(_, value)| value).collect();
    let in_fields = stored.fields().flat_map(|(name, value)| match current.field(name) {
        Some(other) => find_ignored(value, other, needs_new_field),
        // An alias puts the value into a new field.
        None if added.contains(&value) => BTreeSet::new(),
        // A new field may have another default.
        None if is_empty(value) && added.iter().copied().all(is_empty) => BTreeSet::new(),
        None if needs_new_field && added.is_empty() => BTreeSet::new(),
        None => BTreeSet::from([name.as_str()]),
    });
    let items =
        stored.items().iter().zip(current.items()).filter(|_| !is_reordered(stored, current));
    let in_items = items.flat_map(|(item, other)| find_ignored(item, other, needs_new_field));
    in_fields.chain(in_items).collect()
}

/// Names a field that has lost its value in a payload that the same type has written before a deploy.
pub(super) fn find_lost<T>(codec: Codec<T>, payload: &Payload, value: &T) -> Option<String> {
    let (stored, current) = compare(codec.encoder, payload, value)?;
    if let Some(field) = find_ignored(&stored, &current, false).first() {
        return Some((*field).to_owned());
    }
    let mut search = FallbackSearch { codec, root: &stored, probed: HashSet::new() };
    search.find(&mut Vec::new(), &stored, &current)
}

/// Returns true for two arrays with the same items. A `HashSet` has another order each time.
pub(super) fn is_reordered(first: &Tree, second: &Tree) -> bool {
    let sorted = |tree: &Tree| {
        let mut items: Vec<String> = tree.items().iter().map(Tree::canonical).collect();
        items.sort_unstable();
        items
    };
    !first.items().is_empty() && sorted(first) == sorted(second)
}

/// Returns true for the values that `skip_serializing_if` usually omits.
fn is_empty(value: &Tree) -> bool {
    match value {
        Tree::Literal(text) => matches!(text.as_str(), "null" | "false" | "0"),
        Tree::Text(text) => text.is_empty(),
        Tree::Array(items) => items.is_empty(),
        Tree::Object(fields) => fields.is_empty(),
    }
}

/// Finds a name that only `#[serde(other)]` or a flattened map accepts. These treat any other name in the same way.
struct FallbackSearch<'a, T> {
    codec: Codec<T>,
    root: &'a Tree,
    probed: HashSet<String>,
}

impl<T> FallbackSearch<'_, T> {
    fn find(&mut self, path: &mut Vec<Step>, stored: &Tree, current: &Tree) -> Option<String> {
        if stored == current || is_reordered(stored, current) {
            return None;
        }
        if let Tree::Text(text) = stored {
            let read = self.probe(path, text, Tree::Text(UNKNOWN_NAME.to_owned()))?;
            return (read == *current).then(|| last_field(path));
        }
        if let Some(field) = self.find_flattened(path, stored, current) {
            return Some(field);
        }
        let fields = stored.fields().map(|(name, value)| (Step::Field(name.clone()), value));
        let items = stored.items().iter().enumerate().map(|(at, item)| (Step::Item(at), item));
        fields.chain(items).find_map(|(step, part)| {
            let other = current.at(std::slice::from_ref(&step))?;
            path.push(step);
            let found = self.find(path, part, other);
            path.pop();
            found
        })
    }

    fn find_flattened(&mut self, path: &[Step], stored: &Tree, current: &Tree) -> Option<String> {
        let Tree::Object(fields) = stored else { return None };
        current.fields().find(|(name, _)| !fields.contains_key(*name))?;
        fields.iter().filter(|(_, value)| !is_empty(value)).find_map(|(name, value)| {
            let mut renamed = fields.clone();
            renamed.shift_remove(name);
            renamed.insert(UNKNOWN_NAME.to_owned(), value.clone());
            let read = self.probe(path, name, Tree::Object(renamed))?;
            (read.field(UNKNOWN_NAME).is_some() && read.field(name).is_none()).then(|| name.clone())
        })
    }

    /// Returns what the type reads at `path` if `part` is stored there. It tries each name once for all items of a list.
    fn probe(&mut self, path: &[Step], name: &str, part: Tree) -> Option<Tree> {
        if self.probed.len() >= PROBES_MAX || !self.probed.insert(pattern(path) + "/" + name) {
            return None;
        }
        let mut changed = self.root.clone();
        changed.set(path, part);
        let value = (self.codec.decoder.read)("value", changed.to_string().as_bytes()).ok()?;
        let written = (self.codec.encoder.write)("value", &value).ok()?;
        Tree::parse(&written).ok()?.at(path).cloned()
    }
}

fn last_field(path: &[Step]) -> String {
    let name = path.iter().rev().find_map(|step| match step {
        Step::Field(name) => Some(name.as_str()),
        Step::Item(_) => None,
    });
    name.unwrap_or("value").to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde::{Deserialize, Serialize, de::DeserializeOwned};
    use serde_json::{Value, json};

    use super::*;

    fn lost<T: Serialize + DeserializeOwned>(stored: &Value) -> Option<String> {
        let payload = Codec::json().encode(stored).unwrap();
        find_lost(Codec::<T>::json(), &payload, &Codec::json().decode(&payload).unwrap())
    }

    #[test]
    fn a_field_that_an_omitted_one_or_another_variant_has_replaced_is_lost() {
        #[derive(Serialize, Deserialize)]
        struct Omitting {
            #[serde(skip_serializing_if = "Option::is_none")]
            voucher: Option<String>,
        }
        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Payment {
            Card { id: u32, last: String, brand: String },
            Other { id: u32 },
        }
        assert_eq!(lost::<Omitting>(&json!({"coupon": "c"})).unwrap(), "coupon");
        assert_eq!(lost::<Omitting>(&json!({"coupon": null, "voucher": "c"})), None);
        assert_eq!(lost::<Payment>(&json!({"id": 1, "last": "42"})).unwrap(), "last");
    }

    #[test]
    fn a_field_that_a_flattened_map_has_taken_is_lost() {
        #[derive(Serialize, Deserialize)]
        struct Open {
            id: u32,
            voucher: Option<String>,
            #[serde(flatten)]
            rest: HashMap<String, String>,
        }
        assert_eq!(lost::<Vec<Open>>(&json!([{"id": 1, "coupon": "c"}])).unwrap(), "coupon");
        assert_eq!(lost::<Open>(&json!({"id": 1})), None);
        assert_eq!(lost::<Open>(&json!({"rest": "c", "voucher": null, "id": 1})), None);
    }

    #[test]
    fn only_a_variant_that_has_become_the_fallback_is_lost() {
        #[derive(Serialize, Deserialize)]
        #[serde(rename_all = "lowercase")]
        enum Stage {
            #[serde(alias = "Paid")]
            Paid,
            Sent,
            #[serde(other)]
            Unknown,
        }
        type Stages = HashMap<String, Vec<Stage>>;
        assert_eq!(lost::<Stages>(&json!({"stages": ["Paid", "Sent"]})).unwrap(), "stages");
        assert_eq!(lost::<Stages>(&json!({"stages": ["Paid", "sent", "unknown"]})), None);
        assert_eq!(lost::<HashSet<String>>(&(0..50).map(|it| it.to_string()).collect()), None);
    }
}
