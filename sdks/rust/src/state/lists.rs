//! Matches the elements of a list after a turn with those before it, so that each keeps its own unknown fields.
//!
//! An element without a certain origin counts as new, so that it never gets the fields of another element.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use crate::tree::Tree;

/// Fields that identify an element: if the value differs, it is another element.
const ID_FIELDS: [&str; 5] = ["id", "_id", "uuid", "key", "sku"];

/// For each new element, the index of the old element that it came from.
pub(super) type Origins = Vec<Option<usize>>;

/// Matches the elements of a list. `extras` has a fingerprint of the stored data that each old element must get back,
/// which is empty if there is none.
pub(super) fn origins(old: &[Tree], new: &[Tree], extras: &[String]) -> Origins {
    if let Some(origins) = by_id(old, new) {
        return origins;
    }
    let [old_texts, new_texts] =
        [old, new].map(|list| Vec::from_iter(list.iter().map(Tree::canonical)));
    let mut matching = Matching { origins: vec![None; new.len()], used: vec![false; old.len()] };
    matching
        .pair_groups(&old_texts, &new_texts, |sources, targets| sources.len() == 1 && targets == 1);
    matching.pair_neighbours(&old_texts, &new_texts);
    // The new element of a capped list may equal the one that it has displaced.
    if old.len() == new.len() && matching.slides() {
        return matching.origins;
    }
    // If some of several equal elements are gone, it is unclear which. That matters if their extras differ.
    matching.pair_groups(&old_texts, &new_texts, |sources, targets| {
        targets >= sources.len() || sources.iter().all(|at| extras[*at] == extras[sources[0]])
    });
    if matching.origins.contains(&None) && !matching.slides() {
        matching.pair_edited(old, new);
        matching.pair_in_place(old, new);
    }
    matching.origins
}

/// Warns if a new element without an origin could be an old one that has unknown fields.
pub(super) fn warn_of_loss(
    name: &str,
    [old, new]: [&[Tree]; 2],
    origins: &Origins,
    has_unknown_fields: impl Fn(usize) -> bool,
) {
    if !origins.contains(&None) || by_id(old, new).is_some() {
        return;
    }
    let matched = HashSet::<_>::from_iter(origins.iter().flatten());
    if (0..old.len()).any(|index| !matched.contains(&index) && has_unknown_fields(index)) {
        tracing::warn!(
            "an element of the list {name:?} was replaced or changed beyond recognition, so its fields that this code \
             does not declare are dropped; to keep them, give it an id or a flattened map"
        );
    }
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

    /// Matches edited elements whose text fields are all unchanged and occur only once in each list. A part of the text
    /// is not enough, because a replacement may share a field such as a currency.
    fn pair_edited(&mut self, old: &[Tree], new: &[Tree]) {
        let sources = by_unique_text(old);
        for (text, to) in by_unique_text(new) {
            if let Some(&from) = sources.get(&text)
                && !self.used[from]
                && self.origins[to].is_none()
            {
                self.link(from, to);
            }
        }
    }

    /// Matches an element that has kept its position and its first text field, which usually names it. That text must be
    /// unique in both lists.
    fn pair_in_place(&mut self, old: &[Tree], new: &[Tree]) {
        let name = old.first().and_then(|it| text_fields(it).next());
        let origins = name.and_then(|(name, _)| by_field(old, new, name)).unwrap_or_default();
        for (index, origin) in origins.into_iter().enumerate() {
            if origin == Some(index) && !self.used[index] && self.origins[index].is_none() {
                self.link(index, index);
            }
        }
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

/// Returns the index of each element whose text fields no other element has.
fn by_unique_text(list: &[Tree]) -> HashMap<String, usize> {
    let mut indexes = HashMap::<_, Vec<_>>::new();
    for (index, item) in list.iter().enumerate() {
        let texts = BTreeMap::from_iter(text_fields(item));
        if !texts.is_empty() {
            indexes.entry(format!("{texts:?}")).or_default().push(index);
        }
    }
    indexes
        .into_iter()
        .filter(|(_, all)| all.len() == 1)
        .map(|(text, all)| (text, all[0]))
        .collect()
}

fn by_id(old: &[Tree], new: &[Tree]) -> Option<Origins> {
    ID_FIELDS.iter().find_map(|id| by_field(old, new, id))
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
