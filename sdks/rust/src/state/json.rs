//! Preserves the parts of a JSON state that decoding loses: unknown fields, and digits that a float cannot hold.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Encodings,
    lists::{self, canonical, field, fields},
};
use crate::{Json, Result, codec::codec_error};

/// The maximum number of field names that are tested one by one. Each test decodes the whole state.
const PROBES_MAX: usize = 64;

/// Decodes a state with the user's type, and encodes it again.
type Reencode<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>>;
/// Field names with their nesting depth.
type Names = BTreeSet<(usize, String)>;

/// What a stored value has and its known encoding lacks.
#[derive(Clone, Debug, Default)]
struct Lost {
    unknown: BTreeMap<String, Json>,
    exact_number: Option<Json>,
    in_fields: BTreeMap<String, Lost>,
    in_items: BTreeMap<usize, Lost>,
}

/// Adds everything that decoding lost to the state after a turn.
pub(super) fn restore(
    before: &Encodings,
    after: Vec<u8>,
    reencode: Reencode<'_>,
) -> Result<Vec<u8>> {
    let Some((known, lost)) = analyze(before, reencode)? else { return Ok(after) };
    let mut merged = parse(&after)?;
    lost.apply("state", &known, &mut merged)?;
    let merged = merged.to_string().into_bytes();
    // An unknown field could have a meaning in its new place, for example in another variant of an enum.
    if !lost.names().is_empty() && decoded(&merged, reencode) != decoded(&after, reencode) {
        let names = Vec::from_iter(lost.names().into_iter().map(|(_, name)| name));
        return Err(codec_error(format!("its unknown fields {names:?} conflict with the change")));
    }
    Ok(merged)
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
    let (before, after) = (parse(before).ok()?, parse(after).ok()?);
    fields(Some(&after))
        .find(|(name, value)| field(&before, name).map(canonical) != Some(canonical(value)))
        .map(|(name, _)| format!(".{name}"))
}

/// Returns the known encoding and what it has lost, or `None` if nothing was lost.
fn analyze(before: &Encodings, reencode: Reencode<'_>) -> Result<Option<(Json, Lost)>> {
    let known = parse(&before.known)?;
    let Some(mut lost) = Lost::between(&parse(&before.stored)?, &known) else { return Ok(None) };
    // A field that was not written back may still have been read, as with `alias` or `skip_serializing_if`. A field is
    // unknown only if a nonsensical value in it has no effect. This test also works in flattened and tagged types.
    let (nonsense, expected) = (parse(br#"[[{"?":[]}]]"#)?, decoded(&before.known, reencode));
    let is_ignored = |names: &Names| {
        let (mut probe, mut state) = (lost.clone(), known.clone());
        probe.retain(0, names, Some(&nonsense));
        probe.apply("state", &known, &mut state).is_ok()
            && decoded(state.to_string().as_bytes(), reencode) == expected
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
    fn between(stored: &Json, known: &Json) -> Option<Self> {
        let mut lost = Self::default();
        match (stored, known) {
            (Json::Object(stored), Json::Object(known)) => {
                for (name, value) in stored {
                    match known.get(name).map(|known| Self::between(value, known)) {
                        None => drop(lost.unknown.insert(name.clone(), value.clone())),
                        Some(inner) => lost.in_fields.extend(inner.map(|it| (name.clone(), it))),
                    }
                }
            }
            (Json::Array(stored), Json::Array(known)) => {
                let pairs = align(stored, known).into_iter().zip(known).enumerate();
                lost.in_items.extend(pairs.filter_map(|(index, (origin, known))| {
                    Some((index, Self::between(&stored[origin?], known)?))
                }));
            }
            (Json::Number(exact), Json::Number(rounded)) if exact.get() != rounded.get() => {
                let is_rounded = float(known).is_some() && float(known) == exact.get().parse().ok();
                lost.exact_number = is_rounded.then(|| stored.clone());
            }
            _ => {}
        }
        let parts = lost.unknown.len() + lost.in_fields.len() + lost.in_items.len();
        (parts > 0 || lost.exact_number.is_some()).then_some(lost)
    }

    /// Adds the lost parts to `after`, which is the new value of the field `name`.
    fn apply(&self, name: &str, before: &Json, after: &mut Json) -> Result<()> {
        match (before, &mut *after) {
            (Json::Object(before), Json::Object(after)) => {
                for (name, lost) in &self.in_fields {
                    let pair = before.get(name).zip(after.get_mut(name));
                    if let Some((before, after)) = pair.filter(|(a, b)| !is_replaced(a, b)) {
                        lost.apply(name, before, after)?;
                    }
                }
                for (name, value) in &self.unknown {
                    after.entry(name.clone()).or_insert_with(|| value.clone());
                }
            }
            (Json::Array(before), Json::Array(after)) => {
                let mut unknown = vec![String::new(); before.len()];
                for (index, lost) in self.in_items.iter().filter(|(_, it)| !it.names().is_empty()) {
                    unknown[*index] = format!("{lost:?}");
                }
                let origins = lists::origins(name, before, after, &unknown)?;
                for (item, origin) in after.iter_mut().zip(origins) {
                    if let Some((at, lost)) = origin.and_then(|at| self.in_items.get_key_value(&at))
                    {
                        lost.apply(name, &before[*at], item)?;
                    }
                }
            }
            (Json::Number(old), Json::Number(new)) if old.get() == new.get() => {
                after.clone_from(self.exact_number.as_ref().unwrap_or(before));
            }
            _ => {}
        }
        Ok(())
    }

    fn names(&self) -> Names {
        let nested = self.in_fields.values().chain(self.in_items.values()).flat_map(Self::names);
        let own = self.unknown.keys().map(|name| (0, name.clone()));
        own.chain(nested.map(|(depth, name)| (depth + 1, name))).collect()
    }

    /// Keeps only the unknown fields with these names, and optionally replaces their values.
    fn retain(&mut self, depth: usize, names: &Names, replacement: Option<&Json>) {
        self.unknown.retain(|name, _| names.contains(&(depth, name.clone())));
        if let Some(replacement) = replacement {
            self.unknown.values_mut().for_each(|value| value.clone_from(replacement));
            self.exact_number = None;
        }
        for nested in self.in_fields.values_mut().chain(self.in_items.values_mut()) {
            nested.retain(depth + 1, names, replacement);
        }
    }
}

/// True if an object had an id and now has another one. The new object must not inherit the old one's fields.
fn is_replaced(before: &Json, after: &Json) -> bool {
    let is_set = |id: &String| !["null", "0", "\"\""].contains(&id.as_str());
    let [old, new] = [before, after].map(|object| field(object, "id").map(canonical));
    old.as_ref().is_some_and(is_set) && old != new
}

/// Finds the stored element that each known element was decoded from. A set may have reordered them.
fn align(stored: &[Json], known: &[Json]) -> lists::Origins {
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
fn append_keys(values: &[&Json], stored_len: usize, keys: &mut [String]) {
    let texts: Vec<_> = values.iter().map(|value| canonical(value)).collect();
    if !lists::pair(&texts[..stored_len], &texts[stored_len..]).contains(&None) {
        return keys.iter_mut().zip(texts).for_each(|(key, text)| *key += &(text + ","));
    }
    for (name, _) in fields(values.last().copied()) {
        if let Some(column) = values.iter().map(|it| field(it, name)).collect::<Option<Vec<_>>>() {
            append_keys(&column, stored_len, keys);
        }
    }
}

/// Returns a fingerprint of the value that the user's type decodes from `data`.
fn decoded(data: &[u8], reencode: Reencode<'_>) -> Option<String> {
    Some(fingerprint(&parse(&reencode(data).ok()?).ok()?))
}

/// Ignores what can differ between two decodings of one state: the order of sets, and the last digits of floats.
fn fingerprint(value: &Json) -> String {
    let mut parts: Vec<_> = match value {
        Json::Array(items) => items.iter().map(fingerprint).collect(),
        Json::Object(all) => all.iter().map(|(k, v)| format!("{k:?}{}", fingerprint(v))).collect(),
        _ => return float(value).map_or_else(|| canonical(value), |float| float.to_string()),
    };
    parts.sort_unstable();
    format!("({})", parts.join(","))
}

/// Returns the approximate value of a number that is not an integer.
fn float(value: &Json) -> Option<f32> {
    let Json::Number(number) = value else { return None };
    number.get().contains(['.', 'e', 'E']).then(|| number.get().parse().ok())?
}

fn parse(data: &[u8]) -> Result<Json> {
    let text = str::from_utf8(data).map_err(codec_error)?;
    Json::parse(text.trim_start_matches('\u{feff}')).map_err(codec_error)
}
