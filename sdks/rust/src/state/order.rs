//! Restores the order of maps after a migration that has edited the state as sorted [`Json`](crate::Json) values.

use std::collections::HashMap;

use crate::{Result, tree::Tree};

/// Returns `migrated`, in which each object has the order of the object in `stored` that it came from.
pub(crate) fn restore_order(stored: &[u8], migrated: &[u8]) -> Result<Vec<u8>> {
    let stored = Tree::parse(stored)?;
    let mut objects = HashMap::new();
    index(&stored, &mut objects);
    let mut migrated = Tree::parse(migrated)?;
    arrange(&mut migrated, Some(&stored), &objects);
    Ok(migrated.to_string().into_bytes())
}

/// Lists the objects by their content, which finds those that the migration has moved.
fn index<'a>(value: &'a Tree, objects: &mut HashMap<String, &'a Tree>) {
    if let Tree::Object(_) = value {
        objects.entry(value.canonical()).or_insert(value);
    }
    value.fields().map(|(_, inner)| inner).chain(value.items()).for_each(|it| index(it, objects));
}

/// Orders the objects in `value` like `at_path`, the stored value at its path, or like equal stored `objects`.
fn arrange(value: &mut Tree, at_path: Option<&Tree>, objects: &HashMap<String, &Tree>) {
    let unchanged = at_path.filter(|old| *old == value);
    if let Some(origin) = unchanged.or_else(|| objects.get(&value.canonical()).copied()) {
        return value.clone_from(origin);
    }
    match value {
        Tree::Object(fields) => {
            // A field that the migration has renamed is the old field with the same keys.
            let removed = at_path.iter().flat_map(|old| old.fields());
            let removed = Vec::from_iter(removed.filter(|(name, _)| !fields.contains_key(*name)));
            for (name, inner) in fields.iter_mut() {
                let renamed =
                    || removed.iter().map(|it| it.1).find(|old| has_same_keys(old, inner));
                let origin = at_path.and_then(|old| old.field(name)).or_else(renamed);
                arrange(inner, origin, objects);
            }
            if let Some(Tree::Object(old)) = at_path {
                fields.sort_by_cached_key(|name, _| old.get_index_of(name).unwrap_or(usize::MAX));
            }
        }
        Tree::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                arrange(item, at_path.and_then(|old| old.items().get(index)), objects);
            }
        }
        _ => {}
    }
}

fn has_same_keys(first: &Tree, second: &Tree) -> bool {
    let (Tree::Object(first), Tree::Object(second)) = (first, second) else { return false };
    first.len() == second.len() && first.keys().all(|name| second.contains_key(name))
}
