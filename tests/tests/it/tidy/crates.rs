//! Checks the allowed dependencies between crates, and on third-party libraries.

use std::{collections::BTreeMap, process::Command};

use serde_json::Value;

use super::{report, root, rust};

/// Restricted libraries, each with the only crates that may depend on it.
const QUARANTINED: [(&str, &[&str]); 17] = [
    ("object_store", &["callboard-backup"]),
    ("k8s-openapi", &["callboard-operator"]),
    ("kube", &["callboard-operator"]),
    ("async-nats", &["callboard-connect"]),
    ("aws-sdk-sqs", &["callboard-connect"]),
    ("gcloud-googleapis", &["callboard-connect"]),
    ("krafka", &["callboard-connect"]),
    ("lapin", &["callboard-connect"]),
    ("sea-orm", &["callboard-statestore-sql", "callboard-migrations"]),
    ("sea-orm-migration", &["callboard-statestore-sql", "callboard-migrations"]),
    ("sqlx", &["callboard-statestore-sql", "callboard-migrations"]),
    ("rusqlite", &["callboard-statestore-sql"]),
    ("tokio-postgres", &["callboard-statestore-sql"]),
    ("openraft", &["callboard-control-plane"]),
    ("redb", &["callboard-control-plane"]),
    ("axum", &["callboard-server"]),
    ("protox", &["callboard-proto", "callboard-sdk-gen", "callboard-bench"]),
];

/// The workspace crates that each crate may depend on, apart from dev-dependencies. Top-level and test crates are not
/// restricted.
const MAY_USE: [(&str, &[&str]); 20] = [
    ("callboard-backup", &["callboard-types"]),
    ("callboard-operator", &["callboard-connect-api", "callboard-http", "callboard-sdk"]),
    ("callboard-proto", &[]),
    ("callboard-types", &[]),
    ("callboard-http", &[]),
    ("callboard-host", &["callboard-proto"]),
    ("callboard-sdk", &["callboard-proto"]),
    ("callboard-connect-api", &[]),
    (
        "callboard-connect",
        &[
            "callboard-connect-api",
            "callboard-http",
            "callboard-proto",
            "callboard-schema",
            "callboard-sdk",
        ],
    ),
    (
        "callboard-proxy",
        &[
            "callboard-http",
            "callboard-proto",
            "callboard-schema",
            "callboard-sdk",
            "callboard-sdk-gen",
        ],
    ),
    ("callboard-transport", &["callboard-proto", "callboard-types"]),
    ("callboard-query", &["callboard-proto", "callboard-schema", "callboard-types"]),
    ("callboard-workflow", &["callboard-proto", "callboard-types"]),
    ("callboard-schema", &["callboard-proto", "callboard-types"]),
    (
        "callboard-api",
        &[
            "callboard-data-plane",
            "callboard-proto",
            "callboard-query",
            "callboard-schema",
            "callboard-transport",
            "callboard-types",
        ],
    ),
    ("callboard-statestore", &["callboard-types"]),
    ("callboard-migrations", &["callboard-types"]),
    (
        "callboard-statestore-sql",
        &["callboard-migrations", "callboard-statestore", "callboard-types"],
    ),
    ("callboard-control-plane", &["callboard-proto", "callboard-transport", "callboard-types"]),
    (
        "callboard-data-plane",
        &[
            "callboard-proto",
            "callboard-query",
            "callboard-schema",
            "callboard-statestore",
            "callboard-transport",
            "callboard-types",
            "callboard-workflow",
        ],
    ),
];

/// The two planes communicate only through the cluster view and port traits. Neither may depend on the other, even in
/// tests.
const PLANES: [&str; 2] = ["callboard-control-plane", "callboard-data-plane"];

struct Dependency {
    name: String,
    /// False for a dev-dependency.
    ships: bool,
}

fn metadata() -> Value {
    let metadata = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version=1", "--offline"])
        .current_dir(root())
        .output()
        .expect("cargo describes the workspace");
    assert!(metadata.status.success(), "{}", String::from_utf8_lossy(&metadata.stderr));
    serde_json::from_slice(&metadata.stdout).expect("metadata is JSON")
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

fn dependencies() -> BTreeMap<String, Vec<Dependency>> {
    list(&metadata()["packages"])
        .iter()
        .map(|package| {
            let dependencies = list(&package["dependencies"]).into_iter().map(|dependency| {
                Dependency { name: text(&dependency["name"]), ships: dependency["kind"] != "dev" }
            });
            (text(&package["name"]), dependencies.collect())
        })
        .collect()
}

#[test]
fn imports_point_inwards() {
    let crates = dependencies();
    let mut violations = Vec::new();
    for (name, allowed) in MAY_USE {
        let own = crates.get(name).unwrap_or_else(|| panic!("{name} is not in the workspace"));
        let foreign = own
            .iter()
            .filter(|dependency| dependency.ships && dependency.name.starts_with("callboard-"))
            .filter(|dependency| !allowed.contains(&dependency.name.as_str()));
        violations.extend(foreign.map(|dependency| format!("{name} uses {}", dependency.name)));
    }
    report("a crate may depend only on the crates that MAY_USE lists for it", &violations);
}

#[test]
fn the_planes_do_not_depend_on_each_other() {
    let crates = dependencies();
    for (plane, other) in [(PLANES[0], PLANES[1]), (PLANES[1], PLANES[0])] {
        let meets = crates[plane].iter().any(|dependency| dependency.name == other);
        assert!(!meets, "{plane} depends on {other}; use the cluster view or a port trait instead");
    }
}

#[test]
fn restricted_libraries_are_used_only_by_their_wrapper_crates() {
    let mut violations = Vec::new();
    for (name, dependencies) in dependencies() {
        for (library, allowed_crates) in QUARANTINED {
            let uses = dependencies.iter().any(|item| item.ships && item.name == library);
            if uses && !allowed_crates.contains(&name.as_str()) {
                violations
                    .push(format!("{name} uses {library}, which only {allowed_crates:?} may use"));
            }
        }
    }
    report("a restricted library may be used only by the crates that wrap it", &violations);
}

#[test]
fn a_target_that_is_not_compiled_for_tests_has_none() {
    /// Heavy suites run the tests of these programs by name.
    const HEAVY: [&str; 2] = ["callboard-connect", "callboard-operator"];
    let targets = list(&metadata()["packages"]).into_iter().flat_map(|it| list(&it["targets"]));
    let untested =
        targets.filter(|it| it["test"] == false && !HEAVY.contains(&&*text(&it["name"])));
    let files = Vec::from_iter(untested.map(|target| text(&target["src_path"])));
    let is_untested = |path: &str| {
        let path = root().join(path);
        files.iter().any(|file| path.starts_with(file.strip_suffix("lib.rs").unwrap_or(file)))
    };
    let violations = rust().filter(|it| it.text.contains("test]\n") && is_untested(&it.path));
    let violations = Vec::from_iter(violations.map(|source| source.path.clone()));
    report("these tests would never run; remove `test = false` from Cargo.toml", &violations);
}
