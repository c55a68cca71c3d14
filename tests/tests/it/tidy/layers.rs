//! Checks the layers of the data plane and of the connector process. A module may import only from its own layer or lower
//! ones, and imports must not form a cycle.

use std::collections::{BTreeMap, BTreeSet};

use super::{report, rust};

/// Returns the layer number of every module. A crate's root file lists the layers as groups of `mod` lines that are
/// separated by blank lines, with the lowest layer first.
fn layers(root: &str) -> BTreeMap<&'static str, usize> {
    let source = rust().find(|source| source.path == root).expect("the crate's root file exists");
    let mut layers = BTreeMap::new();
    for (layer, group) in source.text.split("\n\n").enumerate() {
        let lines = group.lines().map(|line| line.trim_start_matches("pub "));
        let modules = lines.filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        layers.extend(modules.map(|module| (module, layer)));
    }
    layers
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

/// Checks the crate whose root file is `root`.
fn check_layers(root: &str) {
    let layers = layers(root);
    assert!(layers.len() > 15, "{layers:?}");
    let mut violations = Vec::new();
    let mut same_layer_imports = BTreeMap::<_, BTreeSet<String>>::new();
    let folder = root.trim_end_matches(|letter| letter != '/');
    let files = rust().filter(|source| source.path.starts_with(folder) && source.path != root);
    for source in files.filter(|source| !source.path.contains("/tests")) {
        let module = source.path[folder.len()..].split(['/', '.']).next().unwrap_or_default();
        // The declaration `mod tests;` may come before the imports, so only an inline test module ends the code.
        let code = source.text.lines().take_while(|line| !line.ends_with("mod tests {"));
        let code: Vec<_> = code.filter(|line| !line.trim_start().starts_with("//")).collect();
        for other in imported_modules(&code.join(" ")).iter().filter(|other| *other != module) {
            match layers[module].cmp(&layers[other.as_str()]) {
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
    report("a module must not import from a higher layer or in a cycle", &violations);
}

#[test]
fn data_plane_imports_follow_the_layers_and_have_no_cycle() {
    check_layers("server/data-plane/src/lib.rs");
}

#[test]
fn connector_imports_follow_the_layers_and_have_no_cycle() {
    check_layers("integrations/connectors/src/main.rs");
}

#[test]
fn imported_modules_are_found_in_paths_and_use_lists() {
    let code = "use crate::{call::{Call, Payload}, worker}; let x = crate::store::not_read();";
    let names: Vec<_> = imported_modules(code).into_iter().collect();
    assert_eq!(names, ["call", "store", "worker"]);
}
