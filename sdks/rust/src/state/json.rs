//! Preserves the parts of a JSON state that decoding loses: unknown fields, the order of maps, and the stored form of
//! values, such as the digits that a float cannot hold or the offset of a timestamp.

mod probes;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use indexmap::IndexMap;

use self::probes::Probes;
use super::{Encodings, lists};
use crate::{
    Result,
    codec::codec_error,
    formats::Meaning,
    tree::{Step, Tree, pattern},
};

/// Decodes a state with the user's type, and encodes it again.
type Reencode<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>>;
type Path = Vec<Step>;

/// What a stored value has and its known encoding lacks.
#[derive(Clone, Debug, Default)]
struct Lost {
    unknown: IndexMap<String, Tree>,
    /// The stored form of a string or number.
    exact: Option<Tree>,
    /// True if `exact` is not another spelling of the known value. It is kept only if it is an unknown variant.
    is_other_text: bool,
    /// The position of each stored field, if decoding has reordered them.
    order: Option<BTreeMap<String, usize>>,
    in_fields: BTreeMap<String, Lost>,
    in_items: BTreeMap<usize, Lost>,
    /// The keys of `in_items` that are right only if decoding keeps the order of the list.
    by_position: Vec<usize>,
}

/// Adds everything that decoding lost to the state after a turn.
pub(super) fn restore(
    before: &Encodings,
    after: Vec<u8>,
    reencode: Reencode<'_>,
) -> Result<Vec<u8>> {
    let Some((known, mut lost)) = analyze(before, reencode)? else { return Ok(after) };
    forget_guesses_in_sets(&mut lost, &Probes::new(&known, reencode));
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
        let names = Vec::from_iter(lost.names());
        codec_error(format!("its unknown fields {names:?} conflict with the change"))
    })
}

pub(super) fn unknown_names(
    before: &Encodings,
    reencode: Reencode<'_>,
) -> Result<BTreeSet<String>> {
    Ok(analyze(before, reencode)?.map(|(_, lost)| lost.names()).unwrap_or_default())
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
    let known_tree = Tree::parse(&before.known)?;
    let Some(mut lost) = Lost::between(&Tree::parse(&before.stored)?, &known_tree) else {
        return Ok(None);
    };
    let probes = Probes::new(&known_tree, reencode);
    // A field that was not written back may still have been read, as with `alias` or `skip_serializing_if`.
    let fields =
        lost.paths(|it| it.unknown.keys().map(|name| vec![Step::Field(name.clone())]).collect());
    for path in probes.read_fields(&fields)? {
        if let Some((Step::Field(name), parent)) = path.split_last()
            && let Some(parent) = lost.at_mut(parent)
        {
            parent.unknown.shift_remove(name);
        }
    }
    // An alias of a variant is rewritten, whereas a variant that `#[serde(other)]` has replaced is kept.
    let texts = lost.paths(|it| Vec::from_iter(it.is_other_text.then(Path::new)));
    for path in probes.read_texts(&texts) {
        if let Some(text) = lost.at_mut(path) {
            text.exact = None;
        }
    }
    Ok(Some((known_tree, lost)))
}

/// Drops the data of elements that were aligned by their position, if their list is a set.
fn forget_guesses_in_sets(lost: &mut Lost, probes: &Probes<'_>) {
    let lists = lost.paths(|list| {
        let has_values = |index| list.in_items.get(index).is_some_and(Lost::has_values);
        Vec::from_iter(list.by_position.iter().any(has_values).then(Path::new))
    });
    for path in probes.sets(&lists) {
        let Some(set) = lost.at_mut(path) else { continue };
        let dropped = set.by_position.iter().filter_map(|index| set.in_items.remove(index));
        let names = BTreeSet::from_iter(dropped.flat_map(|lost| lost.names()));
        if !names.is_empty() {
            tracing::warn!(
                "the elements of the set state{} cannot be matched with the stored ones, so their fields {names:?} \
                 that this code does not declare are dropped; to keep them, give the elements an id",
                pattern(path)
            );
        }
    }
}

impl Lost {
    /// Returns what `stored` has lost by being decoded and encoded again as `known`, or `None` if nothing was lost.
    fn between(stored: &Tree, known: &Tree) -> Option<Self> {
        let mut lost = Self::default();
        match (stored, known) {
            (Tree::Object(stored), Tree::Object(known)) => {
                let names = known_names(stored, known);
                for (&name, value) in names.iter().zip(stored.values()) {
                    match known.get(name).map(|known| Self::between(value, known)) {
                        None => drop(lost.unknown.insert(name.clone(), value.clone())),
                        Some(Some(inner)) => drop(lost.in_fields.insert(name.clone(), inner)),
                        // If two stored keys have one meaning, a map keeps the later value.
                        Some(None) => drop(lost.in_fields.remove(name)),
                    }
                }
                if !names.iter().filter_map(|name| known.get_index_of(*name)).is_sorted() {
                    lost.order = Some(names.into_iter().cloned().zip(0..).collect());
                }
            }
            (Tree::Array(stored), Tree::Array(known)) => {
                let (origins, by_position) = align(stored, known);
                let pairs = origins.into_iter().zip(known).enumerate();
                lost.in_items.extend(pairs.filter_map(|(index, (origin, known))| {
                    Some((index, Self::between(&stored[origin?], known)?))
                }));
                lost.by_position = by_position;
            }
            _ if stored == known => {}
            _ if is_other_form(stored, known) => lost.exact = Some(stored.clone()),
            // A field with `skip_deserializing` is empty, whatever was stored.
            (Tree::Text(_), Tree::Text(text)) if !text.is_empty() => {
                lost.exact = Some(stored.clone());
                lost.is_other_text = true;
            }
            _ => {}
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

    /// Returns the names of the unknown fields at any depth.
    fn names(&self) -> BTreeSet<String> {
        let nested = self.in_fields.values().chain(self.in_items.values()).flat_map(Self::names);
        self.unknown.keys().cloned().chain(nested).collect()
    }

    /// Collects paths at any depth. `select` returns them relative to its argument.
    fn paths(&self, select: fn(&Self) -> Vec<Path>) -> Vec<Path> {
        let fields = self.in_fields.iter().map(|(name, lost)| (Step::Field(name.clone()), lost));
        let items = self.in_items.iter().map(|(index, lost)| (Step::Item(*index), lost));
        let mut paths = select(self);
        for (step, lost) in fields.chain(items) {
            paths.extend(
                lost.paths(select).into_iter().map(|rest| [vec![step.clone()], rest].concat()),
            );
        }
        paths
    }

    fn at_mut(&mut self, path: &[Step]) -> Option<&mut Self> {
        path.iter().try_fold(self, |lost, step| match step {
            Step::Field(name) => lost.in_fields.get_mut(name),
            Step::Item(index) => lost.in_items.get_mut(index),
        })
    }
}

/// Returns the stored names in their known spelling. The keys of a map may be values such as timestamps.
fn known_names<'a>(
    stored: &'a IndexMap<String, Tree>,
    known: &'a IndexMap<String, Tree>,
) -> Vec<&'a String> {
    let added = known.keys().filter(|name| !stored.contains_key(*name));
    let spellings =
        HashMap::<_, _>::from_iter(added.filter_map(|name| Some((Meaning::of(name)?, name))));
    let respell = |name: &String| match known.contains_key(name) {
        true => None,
        false => spellings.get(&Meaning::of(name)?).copied(),
    };
    stored.keys().map(|name| respell(name).unwrap_or(name)).collect()
}

/// True if `known` is another way to write the string or number `stored`.
fn is_other_form(stored: &Tree, known: &Tree) -> bool {
    match (stored, known) {
        (Tree::Literal(exact), Tree::Literal(_)) => {
            float(known).is_some() && float(known) == exact.parse().ok()
        }
        (Tree::Text(exact) | Tree::Literal(exact), Tree::Text(text)) => {
            Meaning::of(exact).is_some_and(|exact| Meaning::of(text) == Some(exact))
        }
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

/// Finds the stored element that each known element was decoded from. A set may have reordered them, so this function
/// also returns the indexes of the known elements that only their position identifies.
fn align(stored: &[Tree], known: &[Tree]) -> (lists::Origins, Vec<usize>) {
    let trees: Vec<_> = stored.iter().chain(known).collect();
    let mut keys = vec![String::new(); trees.len()];
    append_keys(&trees, stored.len(), &mut keys);
    let (stored_keys, known_keys) = keys.split_at(stored.len());
    let origins = lists::pair(stored_keys, known_keys);
    if origins.contains(&None) && stored.len() == known.len() {
        return ((0..known.len()).map(Some).collect(), (0..known.len()).collect());
    }
    let mut counts = HashMap::<_, usize>::new();
    stored_keys.iter().for_each(|key| *counts.entry(key).or_default() += 1);
    let is_shared = |index: &usize| counts.get(&known_keys[*index]).is_some_and(|count| *count > 1);
    (origins, (0..known.len()).filter(is_shared).collect())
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
