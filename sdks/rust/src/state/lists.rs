//! Matches the elements of a list after a turn with those before it, so that each keeps its own unknown fields.
//!
//! An element without a certain origin counts as new, so that it never gets the fields of another element.

use std::collections::{HashMap, HashSet, VecDeque};

use crate::tree::Tree;

/// Fields that identify an element: if the value differs, it is another element.
const ID_FIELDS: [&str; 5] = ["id", "_id", "uuid", "key", "sku"];

/// For each new element, the index of the old element that it came from.
pub(super) type Origins = Vec<Option<usize>>;

/// Matches the elements of the list in the field `name`. `unknown` has a fingerprint of the unknown fields of each old
/// element, which is empty if there are none.
pub(super) fn origins(name: &str, old: &[Tree], new: &[Tree], unknown: &[String]) -> Origins {
    if let Some(origins) = ID_FIELDS.iter().find_map(|id| by_field(old, new, id)) {
        return origins;
    }
    let [old_texts, new_texts] =
        [old, new].map(|list| Vec::from_iter(list.iter().map(Tree::canonical)));
    let mut matching = Matching { origins: vec![None; new.len()], used: vec![false; old.len()] };
    matching
        .pair_groups(&old_texts, &new_texts, |sources, targets| sources.len() == 1 && targets == 1);
    matching.pair_neighbours(&old_texts, &new_texts);
    // If some of several equal elements are gone, it is unclear which. That matters if their unknown fields differ.
    matching.pair_groups(&old_texts, &new_texts, |sources, targets| {
        targets >= sources.len() || sources.iter().all(|at| unknown[*at] == unknown[sources[0]])
    });
    // A new element of a capped list may resemble the one that it has displaced.
    if !matching.may_lose(unknown) || matching.slides() {
        return matching.origins;
    }
    matching.pair_edited(old, new);
    if matching.may_lose(unknown) {
        tracing::warn!(
            "an element of the list {name:?} was replaced or changed beyond recognition, so its fields that this code \
             does not declare are dropped; to keep them, give it an id or a flattened map"
        );
    }
    matching.origins
}

struct Matching {
    origins: Origins,
    /// For each old element, whether it is an origin.
    used: Vec<bool>,
}

impl Matching {
    fn link(&mut self, from: usize, to: usize) {
        self.origins[to] = Some(from);
        self.used[from] = true;
    }

    /// Matches the remaining elements with equal keys in order. `accept` gets the old indexes and the new count.
    fn pair_groups(
        &mut self,
        old: &[String],
        new: &[String],
        accept: impl Fn(&[usize], usize) -> bool,
    ) {
        let mut groups = HashMap::<_, (Vec<_>, Vec<_>)>::new();
        for (index, key) in old.iter().enumerate().filter(|(index, _)| !self.used[*index]) {
            groups.entry(key).or_default().0.push(index);
        }
        for (index, key) in new.iter().enumerate().filter(|(at, _)| self.origins[*at].is_none()) {
            groups.entry(key).or_default().1.push(index);
        }
        for (sources, targets) in groups.into_values() {
            if accept(&sources, targets.len()) {
                sources.into_iter().zip(targets).for_each(|(from, to)| self.link(from, to));
            }
        }
    }

    /// Tells equal elements apart by the matched element next to them.
    fn pair_neighbours(&mut self, old: &[String], new: &[String]) {
        let forwards = (1..new.len()).map(|to| (to, to - 1, 1));
        let backwards = (1..new.len()).rev().map(|next| (next - 1, next, -1));
        for (to, neighbour, step) in forwards.chain(backwards) {
            if self.origins[to].is_none()
                && let Some(from) =
                    self.origins[neighbour].and_then(|at| at.checked_add_signed(step))
                && old.get(from) == Some(&new[to])
                && !self.used[from]
            {
                self.link(from, to);
            }
        }
    }

    /// Matches edited elements by the text fields with unique values, if those agree, and then by all text fields. An
    /// element without text is matched by its first field.
    fn pair_edited(&mut self, old: &[Tree], new: &[Tree]) {
        let names = old.iter().take(1).flat_map(text_fields);
        let candidates = Vec::from_iter(names.filter_map(|(name, _)| by_field(old, new, name)));
        for to in 0..new.len() {
            let mut found = candidates.iter().filter_map(|origins| origins[to]);
            let agreed = found.next().filter(|first| found.all(|other| other == *first));
            if let Some(from) = agreed.filter(|at| self.origins[to].is_none() && !self.used[*at]) {
                self.link(from, to);
            }
        }
        let key = |item: &Tree| match Vec::from_iter(text_fields(item)) {
            texts if !texts.is_empty() => format!("{texts:?}"),
            _ => {
                item.fields().next().map_or_else(|| item.canonical(), |first| format!("{first:?}"))
            }
        };
        let [old_keys, new_keys] = [old, new].map(|list| Vec::from_iter(list.iter().map(key)));
        self.pair_groups(&old_keys, &new_keys, |sources, targets| {
            sources.len() == 1 && targets == 1
        });
    }

    /// True if an old element with unknown fields has no match, and a new element has none either.
    fn may_lose(&self, unknown: &[String]) -> bool {
        self.origins.contains(&None)
            && self.used.iter().zip(unknown).any(|(used, fields)| !used && !fields.is_empty())
    }

    /// True if the matched elements are the end of one list and the start of the other.
    fn slides(&self) -> bool {
        let mut pairs = self.origins.iter().enumerate();
        let first = pairs.find_map(|(to, from)| Some((*from)?.cast_signed() - to.cast_signed()));
        let Some(shift) = first.filter(|shift| *shift != 0) else { return false };
        let expected = |to: usize| to.checked_add_signed(shift).filter(|at| *at < self.used.len());
        self.origins.iter().enumerate().all(|(to, from)| *from == expected(to))
    }
}

fn text_fields(item: &Tree) -> impl Iterator<Item = (&String, &Tree)> {
    item.fields().filter(|(_, value)| matches!(value, Tree::Text(_)))
}

/// Matches by one field, if its values are unique in both lists.
fn by_field(old: &[Tree], new: &[Tree], name: &str) -> Option<Origins> {
    let values = |list: &[Tree]| {
        let values = list.iter().map(|item| item.field(name).filter(|value| !value.is_null()));
        let values: Vec<_> =
            values.map(|value| value.map(Tree::canonical)).collect::<Option<_>>()?;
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
