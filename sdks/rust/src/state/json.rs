//! Preserves the parts of a JSON state that decoding loses: unknown fields, the order of maps, and the stored form of
//! values, such as the digits that a float cannot hold or the offset of a timestamp.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::{Encodings, lists};
use crate::{Result, codec::codec_error, tree::Tree};

/// The maximum number of field names that are tested one by one. Each test decodes the whole state.
const PROBES_MAX: usize = 64;

/// Decodes a state with the user's type, and encodes it again.
type Reencode<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>>;
/// Field names with their nesting depth.
type Names = BTreeSet<(usize, String)>;

/// What a stored value has and its known encoding lacks.
#[derive(Clone, Debug, Default)]
struct Lost {
    unknown: IndexMap<String, Tree>,
    /// The stored form of a string or number.
    exact: Option<Tree>,
    /// The position of each stored field, if decoding has reordered them.
    order: Option<BTreeMap<String, usize>>,
    in_fields: BTreeMap<String, Lost>,
    in_items: BTreeMap<usize, Lost>,
}

/// Adds everything that decoding lost to the state after a turn.
pub(super) fn restore(
    before: &Encodings,
    after: Vec<u8>,
    reencode: Reencode<'_>,
) -> Result<Vec<u8>> {
    let Some((known, mut lost)) = analyze(before, reencode)? else { return Ok(after) };
    let merge = |lost: &Lost| {
        let mut merged = Tree::parse(&after)?;
        lost.apply("state", &known, &mut merged);
        let merged = merged.to_string().into_bytes();
        let is_same = !lost.has_values() || decoded(&merged, reencode) == decoded(&after, reencode);
        Result::<_>::Ok(is_same.then_some(merged))
    };
    if let Some(merged) = merge(&lost)? {
        return Ok(merged);
    }
    // In a set, a stored form may have been attributed to the wrong element.
    lost.forget_forms();
    // An unknown field could have a meaning in its new place, for example in another variant of an enum.
    merge(&lost)?.ok_or_else(|| {
        let names = Vec::from_iter(lost.names().into_iter().map(|(_, name)| name));
        codec_error(format!("its unknown fields {names:?} conflict with the change"))
    })
}

pub(super) fn unknown_names(
    before: &Encodings,
    reencode: Reencode<'_>,
) -> Result<BTreeSet<String>> {
    let names = analyze(before, reencode)?.map(|(_, lost)| lost.names());
    Ok(names.into_iter().flatten().map(|(_, name)| name).collect())
}

/// Returns `.NAME` for the first top-level field that differs.
pub(super) fn changed_field(before: &[u8], after: &[u8]) -> Option<String> {
    let before = Tree::parse(before).ok()?;
    let after = Tree::parse(after).ok()?;
    let changed = after.fields().find(|(name, value)| before.field(name) != Some(value));
    changed.map(|(name, _)| format!(".{name}"))
}

/// Returns the known encoding and what it has lost, or `None` if nothing was lost.
fn analyze(before: &Encodings, reencode: Reencode<'_>) -> Result<Option<(Tree, Lost)>> {
    let known = Tree::parse(&before.known)?;
    let Some(mut lost) = Lost::between(&Tree::parse(&before.stored)?, &known) else {
        return Ok(None);
    };
    // A field that was not written back may still have been read, as with `alias` or `skip_serializing_if`. A field is
    // unknown only if a nonsensical value in it has no effect. This test also works in flattened and tagged types.
    let (nonsense, expected) = (Tree::parse(br#"[[{"?":[]}]]"#)?, decoded(&before.known, reencode));
    let is_ignored = |names: &Names| {
        let (mut probe, mut state) = (lost.clone(), known.clone());
        probe.retain(0, names, Some(&nonsense));
        probe.forget_forms();
        probe.apply("state", &known, &mut state);
        decoded(state.to_string().as_bytes(), reencode) == expected
    };
    let mut names = lost.names();
    if !names.is_empty() && !is_ignored(&names) {
        if names.len() > PROBES_MAX {
            let problem =
                format!("over {PROBES_MAX} field names are unknown or spelled differently");
            return Err(codec_error(problem + "; convert them in a migration"));
        }
        names.retain(|name| is_ignored(&[name.clone()].into()));
        lost.retain(0, &names, None);
    }
    Ok(Some((known, lost)))
}

impl Lost {
    fn between(stored: &Tree, known: &Tree) -> Option<Self> {
        let mut lost = Self::default();
        match (stored, known) {
            (Tree::Object(stored), Tree::Object(known)) => {
                for (name, value) in stored {
                    match known.get(name).map(|known| Self::between(value, known)) {
                        None => drop(lost.unknown.insert(name.clone(), value.clone())),
                        Some(inner) => lost.in_fields.extend(inner.map(|it| (name.clone(), it))),
                    }
                }
                if !stored.keys().filter_map(|name| known.get_index_of(name)).is_sorted() {
                    lost.order = Some(stored.keys().cloned().zip(0..).collect());
                }
            }
            (Tree::Array(stored), Tree::Array(known)) => {
                let pairs = align(stored, known).into_iter().zip(known).enumerate();
                lost.in_items.extend(pairs.filter_map(|(index, (origin, known))| {
                    Some((index, Self::between(&stored[origin?], known)?))
                }));
            }
            _ => lost.exact = is_other_form(stored, known).then(|| stored.clone()),
        }
        let parts = lost.unknown.len() + lost.in_fields.len() + lost.in_items.len();
        (parts > 0 || lost.exact.is_some() || lost.order.is_some()).then_some(lost)
    }

    /// Adds the lost parts to `after`, which is the new value of the field `name`.
    fn apply(&self, name: &str, before: &Tree, after: &mut Tree) {
        match (before, &mut *after) {
            (Tree::Object(before), Tree::Object(after)) => {
                for (name, lost) in &self.in_fields {
                    let pair = before.get(name).zip(after.get_mut(name));
                    if let Some((before, after)) = pair.filter(|(a, b)| !is_replaced(a, b)) {
                        lost.apply(name, before, after);
                    }
                }
                // A hash map has no order, but another language may have stored it in an order that matters.
                if let Some(order) = self.order.as_ref().filter(|_| before.keys().eq(after.keys()))
                {
                    after.sort_by_cached_key(|name, _| order.get(name).unwrap_or(&usize::MAX));
                }
                for (name, value) in &self.unknown {
                    after.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
            (Tree::Array(before), Tree::Array(after)) => {
                let mut extras = vec![String::new(); before.len()];
                for (index, lost) in self.in_items.iter().filter(|(_, it)| it.has_values()) {
                    extras[*index] = format!("{lost:?}");
                }
                let origins = lists::origins(before, after, &extras);
                lists::warn_of_loss(name, [before, after], &origins, |index| {
                    self.in_items.get(&index).is_some_and(|lost| !lost.names().is_empty())
                });
                for (item, origin) in after.iter_mut().zip(origins) {
                    if let Some((at, lost)) = origin.and_then(|at| self.in_items.get_key_value(&at))
                    {
                        lost.apply(name, &before[*at], item);
                    }
                }
            }
            _ => {
                if let Some(exact) = self.exact.as_ref().filter(|_| before == after) {
                    after.clone_from(exact);
                }
            }
        }
    }

    /// True if more than an order was lost.
    fn has_values(&self) -> bool {
        self.exact.is_some()
            || !self.unknown.is_empty()
            || self.in_fields.values().chain(self.in_items.values()).any(Self::has_values)
    }

    fn forget_forms(&mut self) {
        self.exact = None;
        self.in_fields.values_mut().chain(self.in_items.values_mut()).for_each(Self::forget_forms);
    }

    fn names(&self) -> Names {
        let nested = self.in_fields.values().chain(self.in_items.values()).flat_map(Self::names);
        let own = self.unknown.keys().map(|name| (0, name.clone()));
        own.chain(nested.map(|(depth, name)| (depth + 1, name))).collect()
    }

    /// Keeps only the unknown fields with these names, and optionally replaces their values.
    fn retain(&mut self, depth: usize, names: &Names, replacement: Option<&Tree>) {
        self.unknown.retain(|name, _| names.contains(&(depth, name.clone())));
        if let Some(replacement) = replacement {
            self.unknown.values_mut().for_each(|value| value.clone_from(replacement));
        }
        for nested in self.in_fields.values_mut().chain(self.in_items.values_mut()) {
            nested.retain(depth + 1, names, replacement);
        }
    }
}

/// True if `known` is another way to write the string or number `stored`.
fn is_other_form(stored: &Tree, known: &Tree) -> bool {
    match (stored, known) {
        _ if stored == known => false,
        (Tree::Literal(exact), Tree::Literal(_)) => {
            float(known).is_some() && float(known) == exact.parse().ok()
        }
        // A field with `skip_deserializing` is empty, whatever was stored.
        (Tree::Text(_) | Tree::Literal(_), Tree::Text(text)) => !text.is_empty(),
        (Tree::Text(exact), Tree::Literal(number)) => {
            exact.parse::<f64>().is_ok_and(|exact| number.parse() == Ok(exact))
        }
        _ => false,
    }
}

/// True if an object had an id and now has another one. The new object must not inherit the old one's fields.
fn is_replaced(before: &Tree, after: &Tree) -> bool {
    let is_set = |id: &String| !["null", "0", "\"\""].contains(&id.as_str());
    let [old, new] = [before, after].map(|object| object.field("id").map(Tree::canonical));
    old.as_ref().is_some_and(is_set) && old != new
}

/// Finds the stored element that each known element was decoded from. A set may have reordered them.
fn align(stored: &[Tree], known: &[Tree]) -> lists::Origins {
    let all: Vec<_> = stored.iter().chain(known).collect();
    let mut keys = vec![String::new(); all.len()];
    append_keys(&all, stored.len(), &mut keys);
    let origins = lists::pair(&keys[..stored.len()], &keys[stored.len()..]);
    match origins.contains(&None) && stored.len() == known.len() {
        true => (0..known.len()).map(Some).collect(),
        false => origins,
    }
}

/// Extends each element's key with the values that all elements have, and that decoding has left unchanged.
fn append_keys(values: &[&Tree], stored_len: usize, keys: &mut [String]) {
    let texts: Vec<_> = values.iter().map(|value| value.canonical()).collect();
    if !lists::pair(&texts[..stored_len], &texts[stored_len..]).contains(&None) {
        return keys.iter_mut().zip(texts).for_each(|(key, text)| *key += &(text + ","));
    }
    for (name, _) in values.last().into_iter().flat_map(|last| last.fields()) {
        if let Some(column) = values.iter().map(|it| it.field(name)).collect::<Option<Vec<_>>>() {
            append_keys(&column, stored_len, keys);
        }
    }
}

/// Returns a fingerprint of the value that the user's type decodes from `data`.
fn decoded(data: &[u8], reencode: Reencode<'_>) -> Option<String> {
    Some(fingerprint(&Tree::parse(&reencode(data).ok()?).ok()?))
}

/// Ignores what can differ between two decodings of one state: the order of sets, and the last digits of floats.
fn fingerprint(value: &Tree) -> String {
    let mut parts: Vec<_> = match value {
        Tree::Array(items) => items.iter().map(fingerprint).collect(),
        Tree::Object(all) => all.iter().map(|(k, v)| format!("{k:?}{}", fingerprint(v))).collect(),
        _ => return float(value).map_or_else(|| value.canonical(), |float| float.to_string()),
    };
    parts.sort_unstable();
    format!("({})", parts.join(","))
}

/// Returns the approximate value of a number that is not an integer.
fn float(value: &Tree) -> Option<f32> {
    let Tree::Literal(number) = value else { return None };
    number.contains(['.', 'e', 'E']).then(|| number.parse().ok())?
}
