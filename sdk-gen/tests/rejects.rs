//! Tests the generator's error messages for invalid input: position, problem and suggested fix.

use std::{fs, path::PathBuf};

use callboard_sdk_gen::{
    frontend::sources,
    lang::{Options, language},
};

const HEAD: &str = "syntax = \"proto3\"; package t; import \"callboard/options/v1/options.proto\";
message M { string text = 1; }
";

/// Returns the errors for a file that consists of `HEAD` followed by `text`, which starts on line 3.
fn faults_in(lang: &str, text: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("t.proto"), format!("{HEAD}{text}\n")).expect("writable");
    let language = language(lang).expect("a language");
    sources::compile(&[PathBuf::from("t.proto")], &[folder.path().to_owned()])
        .and_then(|model| callboard_sdk_gen::generate(&model, language, &Options::default()))
        .expect_err("this must be refused")
        .to_string()
}

fn faults(text: &str) -> String {
    let all = ["typescript", "python", "java"].map(|lang| faults_in(lang, text));
    assert!(all.iter().all(|faults| *faults == all[0]), "the languages disagree: {all:#?}");
    all[0].clone()
}

const ACTOR: &str = "service S { option (callboard.options.v1.actor) = {};";

#[test]
fn actions_may_return_streams_but_not_accept_them() {
    let text = format!(
        "{ACTOR}
  rpc Up(stream M) returns (M);
  rpc Down(M) returns (stream M);
  rpc Both(stream M) returns (stream M);
}}"
    );
    insta::assert_snapshot!(faults(&text), @r#"
    t.proto:4:3: action Up takes a stream, but actors do not support client streaming
      help: remove 'stream' from its request, or move the rpc to a service without the actor option
    t.proto:6:3: action Both takes a stream, but actors do not support client streaming
      help: remove 'stream' from its request, or move the rpc to a service without the actor option
    "#);
}

#[test]
fn actor_services_need_actions() {
    insta::assert_snapshot!(faults(&format!("{ACTOR} }}")), @r#"
    t.proto:3:1: actor service S has no methods
      help: add at least one rpc; each rpc defines an action
    "#);
}

#[test]
fn one_type_name_is_one_service() {
    let text =
        "service A { option (callboard.options.v1.actor).name = \"X\"; rpc Do(M) returns (M); }
service B { option (callboard.options.v1.actor).name = \"X\"; rpc Do(M) returns (M); }";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:4:1: services t.B and t.A (t.proto:3:1) both define the actor type "X"
      help: give one of them another name with (callboard.options.v1.actor).name
    "#);
}

#[test]
fn type_names_fit_the_server() {
    let text =
        "service A { option (callboard.options.v1.actor).name = \"a/b\"; rpc Do(M) returns (M); }";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:3:1: actor type name "a/b" cannot be used
      help: use at most 128 bytes, and no '/' or NUL characters
    "#);
}

#[test]
fn an_actor_has_one_key_and_it_is_text() {
    let text = "message Two {
  string a = 1 [(callboard.options.v1.actor_id) = true];
  string b = 2 [(callboard.options.v1.actor_id) = true];
}
message Number {
  int64 id = 1 [(callboard.options.v1.actor_id) = true];
  repeated string ids = 2;
}";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:5:3: fields 'a' and 'b' are both marked as actor_id
      help: remove actor_id from one of them; an actor has only one key
    t.proto:8:3: field 'id' is marked as actor_id but is not a string
      help: make it a string; actor keys are text
    "#);
}

#[test]
fn snapshot_intervals_need_snapshots() {
    let text = "service A { option (callboard.options.v1.actor).snapshot_interval_ms = 5; rpc Do(M) returns (M); }";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:3:1: snapshot_interval_ms applies only to actor types with snapshot durability
      help: set durability to DURABILITY_SNAPSHOT, or remove snapshot_interval_ms
    "#);
}

#[test]
fn pools_have_bounds_and_no_state() {
    let text = "service A {
  option (callboard.options.v1.actor) = {
    kind: KIND_POOLED, durability: DURABILITY_VOLATILE, state_type: \"M\", pool_min: 5, pool_max: 4
  };
  rpc Do(M) returns (M);
}
service B { option (callboard.options.v1.actor).pool_max = 4; rpc Do(M) returns (M); }
service C { option (callboard.options.v1.actor).kind = KIND_POOLED; rpc Do(M) returns (M); }";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:3:1: a pooled actor has no state, so 'durability' cannot be set
      help: remove 'durability', or use another kind
    t.proto:3:1: a pooled actor has no state, so 'state_type' cannot be set
      help: remove 'state_type', or use another kind
    t.proto:3:1: pool_min 5 is above pool_max 4
      help: raise pool_max or lower pool_min
    t.proto:9:1: pool_min and pool_max apply only to pooled actor types
      help: set kind to KIND_POOLED, or remove pool_min and pool_max
    "#);
}

#[test]
fn a_service_with_both_actor_options_is_rejected() {
    let text = "import \"spawn/actors/extensions.proto\";
service A {
  option (callboard.options.v1.actor) = {};
  option (spawn.actors.actor) = { stateful: true };
  rpc Do(M) returns (M);
}";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:4:1: service A has both (callboard.options.v1.actor) and (spawn.actors.actor)
      help: remove one of the two options; they are equivalent
    "#);
}

#[test]
fn parts_of_spawn_that_have_no_counterpart_are_named() {
    let text = "import \"spawn/actors/extensions.proto\";
service A {
  option (spawn.actors.actor) = { kind: PROXY, sourceable: true, events_retention_strategy: { infinite: true } };
  rpc All(M) returns (M) { option (spawn.actors.view) = { query: \"SELECT 1\" }; }
}";
    insta::assert_snapshot!(faults(text), @r#"
    t.proto:4:1: 'events_retention_strategy' is not supported, because there is no stream of events
      help: remove 'events_retention_strategy' from (spawn.actors.actor)
    t.proto:4:1: a 'sourceable' actor must be 'stateful'
      help: set 'stateful: true', or remove 'sourceable'
    t.proto:4:1: kind PROXY is not supported
      help: use NAMED, UNNAMED, POOLED, TASK or PROJECTION
    t.proto:6:3: only a PROJECTION can have the view All
      help: set 'kind: PROJECTION' in (spawn.actors.actor), or remove the option
    "#);
}

#[test]
fn groups_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let text = "syntax = \"proto2\";\nmessage A {\n  optional group Inner = 1 {\n    optional int32 x = 1;\n  }\n}\n";
    fs::write(folder.path().join("t.proto"), text).expect("writable");
    let faults = sources::compile(&[PathBuf::from("t.proto")], &[folder.path().to_owned()])
        .expect_err("this must be refused")
        .to_string();
    insta::assert_snapshot!(faults, @r#"
    t.proto:3:3: field 'inner' is a proto2 group, which is not supported
      help: declare a message and a field of its type instead
    "#);
}

#[test]
fn rpcs_that_become_one_method_collide() {
    let text =
        format!("{ACTOR}\n  rpc SetName(M) returns (M);\n  rpc set_name(M) returns (M);\n}}");
    let all = ["typescript", "python", "java"].map(|lang| faults_in(lang, &text)).join("\n");
    insta::assert_snapshot!(all, @r#"
    t.proto:5:3: action set_name and action SetName (t.proto:4:3) would both be called setName in typescript
      help: rename one of them
    t.proto:5:3: action set_name and action SetName (t.proto:4:3) would both be called set_name in python
      help: rename one of them
    t.proto:5:3: action set_name and action SetName (t.proto:4:3) would both be called setName in java
      help: rename one of them
    "#);
}

#[test]
fn types_that_collide_with_what_a_service_declares_are_refused() {
    for lang in ["typescript", "python", "java"] {
        let names = language(lang).expect("a language").service_names("S");
        let Some(name) = names.first() else { continue };
        // Java puts a service's classes in separate files, and Python puts them in a separate module. In either case, a
        // name collision within one scope must be rejected.
        let text = format!("{ACTOR} rpc Do(M) returns (M); }}\nmessage {name} {{}}");
        let faults = faults_in(lang, &text);
        assert!(faults.contains(&format!("would both be called {name} in {lang}")), "{faults}");
        assert!(faults.starts_with("t.proto:"), "{faults}");
    }
}

#[test]
fn all_faults_are_reported_at_once_in_the_order_of_the_file() {
    let text = format!(
        "{ACTOR}\n  rpc Up(stream M) returns (M);\n}}\nservice T {{ option (callboard.options.v1.actor) = {{}}; }}"
    );
    let faults = faults(&text);
    let places: Vec<&str> = faults.lines().filter(|l| !l.starts_with("  help")).collect();
    assert_eq!(places.len(), 2, "{faults}");
    assert!(places[0].starts_with("t.proto:4:3: "), "{faults}");
    assert!(places[1].starts_with("t.proto:6:1: "), "{faults}");
}

#[test]
fn invalid_parameters_are_reported_with_the_valid_ones() {
    let refuse = |text: &str| Options::parse(text).map(|_| ()).expect_err("refused").to_string();
    insta::assert_snapshot!(refuse("layer=all"), @r#"parameter "lang" is missing; add lang=NAME with one of: typescript, python, java, go, rust"#);
    insta::assert_snapshot!(refuse("lang=cobol"), @r#"unknown language "cobol"; use one of: typescript, python, java, go, rust"#);
    insta::assert_snapshot!(refuse("lang=python,layer=most"), @r#"unknown layer "most"; use one of: messages, actor, all"#);
    insta::assert_snapshot!(refuse("lang=python,lang=java"), @r#"parameter "lang" is given twice"#);
    let unknown = refuse("lang=python,colour=red");
    assert!(unknown.starts_with("python has no parameter \"colour\""), "{unknown}");
}
