//! Finds JSON values that their own type would read back as other values.
//!
//! The types need not implement `PartialEq`, so the check compares the encoding with that of the decoded value.

use std::collections::{BTreeMap, HashMap};

use serde::{Serialize, de::DeserializeOwned};

use super::{Located, codec_error, read_json, read_located, write_json};
use crate::{
    Result,
    tree::{Step, Tree, pattern},
};

/// The maximum number of differences that are tested one by one. Each test decodes the whole value.
const PROBES_MAX: usize = 16;

/// Who will decode a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// The value is stored, so its own type must be able to read it.
    SameType,
    /// The receiver may have another type, as for a reply that omits a password with `skip_serializing`.
    Any,
}

/// Fails if an omitted field gets a value, if an untagged enum changes its variant, or if a stored value is unreadable.
pub(super) fn check<T: Serialize + DeserializeOwned>(
    what: &str,
    data: &[u8],
    reader: Reader,
) -> Result<()> {
    let reread = match read_json::<T>(what, data) {
        Ok(value) => value,
        Err(_) if reader == Reader::Any => return Ok(()),
        Err(error) => {
            return Err(codec_error(format!(
                "the {what} cannot be read back: {}",
                error.message()
            )));
        }
    };
    let reread = write_json(what, &reread)?;
    if data == reread || byte_counts(data) == byte_counts(&reread) {
        return Ok(());
    }
    let before = Tree::parse(data)?;
    let after = Tree::parse(&reread)?;
    // Fields with `skip_deserializing` differ on purpose. They are recognised by decoding with nonsense in their place.
    let are_ignored = |value: &Tree, paths: &[Vec<Step>]| {
        let encoded = probe::<T>(value, paths).ok().and_then(|it| write_json(what, &it).ok());
        encoded.is_some_and(|encoded| byte_counts(&encoded) == byte_counts(&reread))
    };
    let changed = changed_paths(&before, &after);
    if !changed.is_empty() && !are_ignored(&before, &changed) {
        let is_untagged = |path: &Vec<Step>| {
            let error = probe::<T>(&before, std::slice::from_ref(path)).err();
            // A struct reads a list as its fields, so an error at a longer path is about another value.
            let error = error.filter(|error| error.path().iter().len() <= path.len());
            error.is_some_and(|error| error.inner().to_string().contains("untagged enum"))
        };
        if let Some(path) = changed.into_iter().take(PROBES_MAX).find(is_untagged) {
            return Err(codec_error(format!(
                "{what}{} would be read back as another variant of an untagged enum; give the enum a tag, or \
                 reorder its variants",
                pattern(&path)
            )));
        }
    }
    // A flattened `None` returns as a struct whose fields are all null, which adds no data.
    let mut added = surplus(&after, &before, |_| String::new());
    added.retain(|path| matches!(path.last(), Some(Step::Field(_))));
    added.retain(|path| !after.at(path).is_some_and(Tree::is_null));
    if added.is_empty() || are_ignored(&after, &added) {
        return Ok(());
    }
    let is_read = |path: &&Vec<Step>| !are_ignored(&after, std::slice::from_ref(path));
    let path = added.iter().take(PROBES_MAX).find(is_read).unwrap_or(&added[0]);
    Err(codec_error(format!(
        "{what}{} is omitted, but would be read back with its default value; remove its skip_serializing_if, or the \
         flatten of its Option",
        pattern(path)
    )))
}

/// Returns a summary that is equal for two encodings of one value, whose maps and sets may be in another order.
fn byte_counts(data: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    data.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
    counts
}

/// Decodes the value with nonsense at these paths.
fn probe<T: DeserializeOwned>(value: &Tree, paths: &[Vec<Step>]) -> Result<T, Located> {
    let mut value = value.clone();
    paths.iter().for_each(|path| value.set(path, Tree::nonsense()));
    read_located(value.to_string().as_bytes())
}

/// Returns the paths of the values that have changed, and of the objects that have lost a field.
fn changed_paths(before: &Tree, after: &Tree) -> Vec<Vec<Step>> {
    let scalar = |value: &Tree| match value {
        Tree::Array(_) | Tree::Object(_) => String::new(),
        _ => value.to_string(),
    };
    let mut paths = BTreeMap::new();
    for mut path in surplus(before, after, scalar) {
        if after.at(&path).is_none() {
            path.pop();
        }
        paths.entry(pattern(&path)).or_insert(path);
    }
    paths.into_values().collect()
}

/// Returns the outermost paths of `value` that `other` lacks, or where `describe` has another result. List indexes are
/// not compared, because a set may have another order.
fn surplus(value: &Tree, other: &Tree, describe: fn(&Tree) -> String) -> Vec<Vec<Step>> {
    let key = |path: &[Step], inner: &Tree| (pattern(path), describe(inner));
    let mut counts = HashMap::<_, isize>::new();
    for (tree, step) in [(value, 1), (other, -1)] {
        walk(tree, &mut Vec::new(), &mut |path, inner| {
            *counts.entry(key(path, inner)).or_default() += step;
            true
        });
    }
    let mut paths = Vec::new();
    walk(value, &mut Vec::new(), &mut |path, inner| {
        let is_surplus = counts.get(&key(path, inner)).is_some_and(|count| *count > 0);
        paths.extend(is_surplus.then(|| path.to_vec()));
        !is_surplus
    });
    paths
}

/// Visits the value, and also its parts if `visit` returns true.
fn walk(value: &Tree, path: &mut Vec<Step>, visit: &mut impl FnMut(&[Step], &Tree) -> bool) {
    if !visit(path, value) {
        return;
    }
    let fields = value.fields().map(|(name, inner)| (Step::Field(name.clone()), inner));
    for (step, inner) in fields.chain((0..).map(Step::Item).zip(value.items())) {
        path.push(step);
        walk(inner, path, visit);
        path.pop();
    }
}
