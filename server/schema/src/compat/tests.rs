use super::{
    Level::{Json, Removal, Wire},
    *,
};
use crate::descriptors::{
    Descriptors,
    tests::{compile, compile_file},
};

/// Returns the breaking changes for a type with the state `M` and the service `S`.
fn breaks(old: &Descriptors, new: &Descriptors) -> Vec<BreakingChange> {
    let [was, now] = [old, new].map(|descriptors| {
        let mut interface =
            Interface { service: "p.S".into(), state_type: "p.M".into(), ..Interface::default() };
        add_methods(&mut interface, descriptors.pool());
        interface
    });
    diff((&was, old.pool()), (&now, new.pool())).breaks.into_iter().collect()
}

#[track_caller]
fn check(build: impl Fn(&str) -> Descriptors, cases: &[(&str, &str, &[Level])]) {
    for (old, new, levels) in cases {
        let found = breaks(&build(old), &build(new));
        assert!(found.iter().map(|one| &one.level).eq(*levels), "{old} -> {new}: {found:?}");
    }
}

#[test]
fn each_change_of_a_field_has_its_level() {
    check(
        |fields| compile(&format!("message M {{ {fields} }}")),
        &[
            ("int32 a = 1;", "optional int32 a = 1; M b = 2;", &[]),
            ("int32 a = 1;", "oneof o { int32 a = 1; bool b = 2; }", &[]),
            ("A a = 1; message A { M m = 1; }", "B a = 1; message B { M m = 1; }", &[]),
            ("message Unused { int32 a = 1; }", "message Unused { string a = 1; }", &[]),
            ("int32 a = 1;", "", &[Removal]),
            ("int32 a = 1;", "int32 b = 1;", &[Json]),
            ("int32 a = 1;", "int32 old_a = 1; string a = 2;", &[Json]),
            ("int32 a = 1;", "int32 a = 1 [json_name = 'b'];", &[Json]),
            ("int32 a = 1;", "int64 a = 1;", &[Json]),
            ("string a = 1;", "bytes a = 1;", &[Json]),
            ("string a = 1;", "repeated string a = 1;", &[Json]),
            ("repeated string a = 1;", "string a = 1;", &[Wire]),
            ("int32 a = 1;", "repeated int32 a = 1;", &[Wire]),
            ("int32 a = 1;", "sint32 a = 1;", &[Wire]),
            ("float a = 1;", "double a = 1;", &[Wire]),
            ("int32 a = 1;", "int32 a = 2;", &[Wire]),
            ("bool a = 1; bool b = 2;", "bool a = 2; bool b = 1;", &[Wire, Wire]),
            ("bool a = 1; bool b = 2;", "oneof o { bool a = 1; bool b = 2; }", &[Wire]),
            ("map<string, int32> a = 1;", "map<string, string> a = 1;", &[Wire]),
        ],
    );
    check(
        |fields| compile_file("a.proto", format!("package p; message M {{ {fields} }}")),
        &[("", "required bool a = 1;", &[Wire]), ("required bool a = 1;", "", &[Wire])],
    );
}

#[test]
fn each_change_of_an_enum_has_its_level() {
    check(
        |values| compile(&format!("message M {{ E e = 1; }} enum E {{ Z = 0; {values} }}")),
        &[
            ("", "A = 1;", &[]),
            ("A = 1;", "", &[Removal]),
            ("A = 1;", "B = 1;", &[Json]),
            ("A = 1;", "A = 2;", &[Wire]),
        ],
    );
}

#[test]
fn each_change_of_an_action_has_its_level() {
    let messages =
        "message M { string a = 1; } message K { string a = 1 KEY; } message N { bool a = 1; }";
    let plain = "rpc A(M) returns (M);";
    check(
        |methods| compile(&format!("{messages} service S {{ {methods} }}")),
        &[
            (plain, "rpc B(M) returns (M);", &[Removal]),
            (plain, "rpc A(M) returns (stream M);", &[Wire]),
            (plain, "rpc A(M) returns (N);", &[Wire, Json]),
            (plain, "rpc A(K) returns (M);", &[Json]),
            ("rpc A(K) returns (M);", plain, &[Wire, Json]),
        ],
    );
}

#[test]
fn a_break_at_the_end_of_a_long_chain_of_messages_is_found() {
    let links: Vec<String> =
        (0..3_000).map(|at| format!("message M{at} {{ M{} m = 1; }}", at + 1)).collect();
    let [old, new] = ["int32", "string"].map(|last| {
        compile(&format!(
            "message M {{ M0 m = 1; }} {} message M3000 {{ {last} a = 1; }}",
            links.join("\n")
        ))
    });
    assert_eq!(
        breaks(&old, &new)[0].to_string(),
        "p.M3000.a changes its type from int32 to string (wire)"
    );
}
