//! Learns how the user's type treats parts of a state, by decoding edited copies of it. Unlike a custom deserializer, this
//! also works in flattened and tagged types.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
};

use super::{Path, Reencode, decoded};
use crate::{
    Result,
    codec::codec_error,
    tree::{Step, Tree, pattern},
};

/// The maximum number of groups of paths that are tested in one round. Each test decodes the whole state.
const PROBES_MAX: usize = 64;

pub(super) struct Probes<'a> {
    known: &'a Tree,
    reencode: Reencode<'a>,
}

impl<'a> Probes<'a> {
    pub(super) fn new(known: &'a Tree, reencode: Reencode<'a>) -> Self {
        Self { known, reencode }
    }

    /// Returns the fields that the type reads, although it does not write them. Nonsense in the others has no effect.
    pub(super) fn read_fields<'p>(&self, paths: &'p [Path]) -> Result<Vec<&'p Path>> {
        let are_ignored = self.ignores(Tree::nonsense());
        if are_ignored(&Vec::from_iter(paths)) {
            return Ok(Vec::new());
        }
        let name = |path: &Path| format!("{} {:?}", path.len(), path.last());
        if BTreeSet::from_iter(paths.iter().map(name)).len() > PROBES_MAX {
            let problem =
                format!("over {PROBES_MAX} field names are unknown or spelled differently");
            return Err(codec_error(problem + "; convert them in a migration"));
        }
        let siblings = |path: &Path| self.shape(&path[..path.len() - 1]);
        Ok(failing(paths, &[&name, &siblings], are_ignored))
    }

    /// Returns the texts that the type reads. The others get their known value whatever text is stored.
    pub(super) fn read_texts<'p>(&self, paths: &'p [Path]) -> Vec<&'p Path> {
        let are_ignored = self.ignores(Tree::Text("\0?".to_owned()));
        if are_ignored(&Vec::from_iter(paths)) {
            return Vec::new();
        }
        let text = |path: &Path| format!("{:?}", self.known.at(path));
        failing(paths, &[&text], are_ignored)
    }

    /// Returns the lists that are sets, which drop a repeated element.
    pub(super) fn sets<'p>(&self, paths: &'p [Path]) -> Vec<&'p Path> {
        if paths.is_empty() || self.keeps_repeats(&Vec::from_iter(paths)) == Some(true) {
            return Vec::new();
        }
        let elements = |path: &Path| self.shape(&[&path[..], &[Step::Item(0)]].concat());
        // A tuple rejects the additional element.
        let are_ordered = |group: &[&Path]| self.keeps_repeats(group) != Some(false);
        failing(paths, &[&elements], are_ordered)
    }

    /// Returns a test of whether `value` at some paths has no effect.
    fn ignores(&self, value: Tree) -> impl Fn(&[&Path]) -> bool {
        let decode = |state: &Tree| decoded(state.to_string().as_bytes(), self.reencode);
        let expected = OnceCell::new();
        move |paths| {
            if paths.is_empty() {
                return true;
            }
            let mut state = self.known.clone();
            paths.iter().for_each(|path| state.set(path, value.clone()));
            decode(&state) == *expected.get_or_init(|| decode(self.known))
        }
    }

    /// Returns `None` if the state is unreadable with a repeated element in these lists.
    fn keeps_repeats(&self, paths: &[&Path]) -> Option<bool> {
        let mut state = self.known.clone();
        for path in paths {
            if let Some(Tree::Array(items)) = state.at_mut(path) {
                items.extend(items.last().cloned());
            }
        }
        let reread = (self.reencode)(state.to_string().as_bytes()).ok()?;
        Some(count_items(&Tree::parse(&reread).ok()?) >= count_items(&state))
    }

    /// Describes an object by its depth and its field names, which usually tell types apart.
    fn shape(&self, path: &[Step]) -> String {
        let names = self.known.at(path).into_iter().flat_map(Tree::fields).map(|(name, _)| name);
        format!("{} {:?}", path.len(), BTreeSet::from_iter(names))
    }
}

/// Returns the paths that fail a test. They are tested in groups with equal keys, and finally with equal patterns. If a
/// round would need too many tests, the groups of the previous round fail as a whole.
fn failing<'p>(
    paths: &'p [Path],
    keys: &[&dyn Fn(&Path) -> String],
    passes: impl Fn(&[&Path]) -> bool,
) -> Vec<&'p Path> {
    let mut failed = vec![Vec::from_iter(paths)];
    let by_pattern: &dyn Fn(&Path) -> String = &|path| pattern(path);
    for (round, key) in keys.iter().chain([&by_pattern]).enumerate() {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (index, group) in failed.iter().enumerate() {
            group.iter().for_each(|path| groups.entry((index, key(path))).or_default().push(*path));
        }
        let is_finer = round == 0 || groups.len() > failed.len();
        if is_finer && groups.len() <= PROBES_MAX {
            failed = groups.into_values().filter(|group| !passes(group)).collect();
        }
    }
    failed.concat()
}

fn count_items(value: &Tree) -> usize {
    let parts = value.fields().map(|(_, inner)| inner).chain(value.items());
    value.items().len() + parts.map(count_items).sum::<usize>()
}
