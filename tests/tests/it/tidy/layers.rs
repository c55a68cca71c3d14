//! Checks the layers of the data plane. A module may import only from its own layer or lower ones, and imports must not
//! form a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::{report, rust};

/// The file that defines the layers: groups of `pub mod` lines separated by blank lines, with the lowest layer first.
const LIST: &str = "server/data-plane/src/lib.rs";

/// Returns the layer number of every module.
fn layers() -> BTreeMap<String, usize> {
    let list = rust().find(|source| source.path == LIST).expect("the data plane has modules");
    let mut floors = BTreeMap::new();
    let mut layer = 0;
    for line in list.text.lines() {
        if let Some(module) = line.strip_prefix("pub mod ").and_then(|rest| rest.strip_suffix(';'))
        {
            floors.insert(module.to_owned(), layer);
        } else if line.is_empty() {
            layer += 1;
        }
    }
    floors
}

/// Returns the top-level modules that `code` refers to with `crate::name` or `crate::{...}`.
fn imported_modules(code: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let is_name = |letter: char| letter.is_ascii_lowercase() || letter == '_';
    for rest in code.split("crate::").skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            found.extend(rest.split(|letter| !is_name(letter)).next().map(str::to_owned));
            continue;
        };
        let mut depth = 0;
        let mut name = String::new();
        for letter in list.chars() {
            match letter {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => found.extend([std::mem::take(&mut name)]),
                _ if depth == 0 => name.push(letter),
                _ => {}
            }
        }
        found.insert(name);
    }
    let first =
        |name: String| name.trim().split(|letter| !is_name(letter)).next().map(str::to_owned);
    found.into_iter().filter_map(first).filter(|name| !name.is_empty()).collect()
}

#[test]
fn data_plane_imports_follow_the_layers_and_have_no_cycle() {
    let floors = layers();
    assert!(floors.len() > 15, "{floors:?}");
    let mut violations = Vec::new();
    let mut same_layer_imports = BTreeMap::<_, BTreeSet<String>>::new();
    let folder = LIST.trim_end_matches("lib.rs");
    let files = rust().filter(|source| source.path.starts_with(folder) && source.path != LIST);
    for source in files.filter(|source| !source.path.contains("/tests")) {
        let module = source.path[folder.len()..].split(['/', '.']).next().unwrap_or_default();
        let code: Vec<_> = source
            .lines()
            .take_while(|(number, _)| *number < source.tests_begin())
            .filter(|(_, line)| !line.trim_start().starts_with("//"))
            .map(|(_, line)| line)
            .collect();
        for other in imported_modules(&code.join(" ")).iter().filter(|other| *other != module) {
            match floors[module].cmp(&floors[other]) {
                std::cmp::Ordering::Less => {
                    violations
                        .push(format!("{} uses {other}, which is in a higher layer", source.path));
                }
                std::cmp::Ordering::Equal => {
                    same_layer_imports.entry(module.to_owned()).or_default().insert(other.clone());
                }
                std::cmp::Ordering::Greater => {}
            }
        }
    }
    // Repeatedly remove modules that import no remaining module. Any that are left are part of a cycle or depend on
    // one.
    while let Some(free) = same_layer_imports.keys().find(|module| {
        !same_layer_imports[*module].iter().any(|used| same_layer_imports.contains_key(used))
    }) {
        let free = free.clone();
        same_layer_imports.remove(&free);
    }
    violations.extend(
        (!same_layer_imports.is_empty())
            .then(|| format!("modules use each other: {same_layer_imports:?}")),
    );
    report("a data plane module must not import from a higher layer or in a cycle", &violations);
}

#[test]
fn imported_modules_are_found_in_paths_and_use_lists() {
    let code = "use crate::{call::{Call, Payload}, worker}; let x = crate::store::not_read();";
    let names: Vec<_> = imported_modules(code).into_iter().collect();
    assert_eq!(names, ["call", "store", "worker"]);
}
