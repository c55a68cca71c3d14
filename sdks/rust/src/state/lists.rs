//! Matches the elements of a list after a turn with those before it, so that each keeps its own unknown fields.

use std::collections::{HashMap, HashSet, VecDeque};

use crate::{Json, Result, codec::codec_error};

/// Fields that identify an element: if the value differs, it is another element.
const ID_FIELDS: [&str; 5] = ["id", "_id", "uuid", "key", "sku"];

/// For each new element, the index of the old element that it came from.
pub(super) type Origins = Vec<Option<usize>>;

/// Matches the elements of the list in the field `name`. `unknown` has a fingerprint of the unknown fields of each old
/// element, which is empty if there are none. Fails instead of guessing.
pub(super) fn origins(
    name: &str,
    old: &[Json],
    new: &[Json],
    unknown: &[String],
) -> Result<Origins> {
    if let Some(origins) = ID_FIELDS.iter().find_map(|id| by_field(old, new, id)) {
        return Ok(origins);
    }
    let [old_texts, new_texts] = [old, new].map(|list| Vec::from_iter(list.iter().map(canonical)));
    let by_content = pair(&old_texts, &new_texts);
    let removed = unmatched(old.len(), &by_content);
    let loses_fields = |removed: &[usize]| removed.iter().any(|index| !unknown[*index].is_empty());
    // If one of several equal elements is gone, it is unclear which. That matters if their unknown fields differ.
    let (mut seen, kept) = (HashMap::new(), HashSet::<_>::from_iter(&new_texts));
    let mixed: HashSet<_> = (old_texts.iter().zip(unknown))
        .filter(|&(text, fields)| *seen.entry(text).or_insert(fields) != fields)
        .filter_map(|(text, _)| kept.get(text).copied())
        .collect();
    let is_ambiguous = removed.iter().any(|index| mixed.contains(&old_texts[*index]));
    if !is_ambiguous && (!by_content.contains(&None) || !loses_fields(&removed)) {
        return Ok(by_content);
    }
    // Some elements were edited. Text fields with unique values can still identify them, if those fields agree.
    let texts = fields(old.first()).filter(|(_, value)| matches!(value, Json::String(_)));
    let mut found = texts.filter_map(|(name, _)| by_field(old, new, name)).filter(|origins| {
        !origins.contains(&None) || !loses_fields(&unmatched(old.len(), origins))
    });
    found.next().filter(|first| found.all(|other| other == *first)).ok_or_else(|| {
        codec_error(format!(
            "the turn changed the list {name:?}, whose elements have fields that this code does not declare and no \
             unique id; declare those fields, or drop them in a migration"
        ))
    })
}

fn unmatched(old_len: usize, origins: &Origins) -> Vec<usize> {
    let matched: HashSet<_> = origins.iter().flatten().collect();
    (0..old_len).filter(|index| !matched.contains(index)).collect()
}

/// Matches by one field, if its values are unique in both lists.
fn by_field(old: &[Json], new: &[Json], name: &str) -> Option<Origins> {
    let values = |list: &[Json]| {
        let values = list.iter().map(|item| field(item, name).filter(|value| !value.is_null()));
        let values: Vec<_> = values.map(|value| value.map(canonical)).collect::<Option<_>>()?;
        (HashSet::<_>::from_iter(&values).len() == list.len()).then_some(values)
    };
    Some(pair(&values(old)?, &values(new)?))
}

/// Matches equal keys in the order of their occurrence.
pub(super) fn pair(old: &[String], new: &[String]) -> Origins {
    let mut indexes = HashMap::<_, VecDeque<_>>::new();
    for (index, key) in old.iter().enumerate() {
        indexes.entry(key).or_default().push_back(index);
    }
    new.iter().map(|key| indexes.get_mut(key)?.pop_front()).collect()
}

pub(super) fn field<'a>(value: &'a Json, name: &str) -> Option<&'a Json> {
    if let Json::Object(fields) = value { fields.get(name) } else { None }
}

pub(super) fn fields(value: Option<&Json>) -> impl Iterator<Item = (&String, &Json)> {
    let fields = if let Some(Json::Object(fields)) = value { Some(fields) } else { None };
    fields.into_iter().flatten()
}

/// Returns text that is equal for equal values, regardless of the order of their fields.
pub(super) fn canonical(value: &Json) -> String {
    value.to_string()
}
