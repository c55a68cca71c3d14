//! Tests edition 2023 support against protoc: which files the generator accepts and rejects, and how nodes convert
//! ("lower") protoc's edition descriptors to proto2 or proto3.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{borrow::Cow, fs, path::Path, process::Command};

use callboard_schema::editions::{Error, RawSet, lower};
use callboard_sdk_gen::frontend::sources;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, ReflectMessage};
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use tempfile::TempDir;

const HERE: &str = env!("CARGO_MANIFEST_DIR");
const EDITION: &str = "edition = \"2023\";\n";

/// Creates a directory with a.proto, b.proto and so on, each starting with `head`.
fn folder(head: &str, bodies: &[&str]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, body) in ('a'..).zip(bodies) {
        fs::write(folder.path().join(format!("{name}.proto")), format!("{head}{body}")).unwrap();
    }
    folder
}

/// Returns protoc's descriptor set for a.proto, or its error output.
fn protoc(folder: &TempDir) -> Result<Vec<u8>, String> {
    let output = Command::new(format!("{HERE}/../tests/scripts/protoc.sh"))
        .current_dir(folder)
        .args(["-I.", "--include_imports", "-oout.binpb", "a.proto"])
        .output()
        .unwrap();
    fs::read(folder.path().join("out.binpb")).map_err(|_| String::from_utf8(output.stderr).unwrap())
}

fn set_of(head: &str, bodies: &[&str]) -> Vec<u8> {
    protoc(&folder(head, bodies)).unwrap()
}

fn refusal(folder: &TempDir) -> String {
    sources::compile(&["a.proto".into()], &[folder.path().to_owned()]).unwrap_err().to_string()
}

#[track_caller]
fn assert_lowers(editions: &[&str], syntax: &str, expected: &[&str]) {
    let set = set_of(EDITION, editions);
    let expected = set_of(&format!("syntax = \"{syntax}\";"), expected);
    let shown = |set: &[u8]| {
        DynamicMessage::decode(FileDescriptorSet::default().descriptor(), set).unwrap().to_string()
    };
    let lowered = lower(&set).unwrap();
    assert!(lowered == expected, "{}\n{}", shown(&lowered), shown(&expected));
    DescriptorPool::decode(&*lowered).unwrap();
    assert!(matches!(lower(&expected), Ok(Cow::Borrowed(_))));
}

#[test]
fn features_are_inherited_and_overridden() {
    let protos = [Path::new(HERE).join("tests/editions")];
    let model = sources::compile(&protos, &protos).unwrap();
    let with_presence = |name: &str| {
        let fields = model.message(name).unwrap().fields.iter().filter(|field| field.has_presence);
        fields.map(|field| field.name.as_str()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(with_presence("editions.Reading"), "id tracked open closed limit sensor person");
    assert_eq!(with_presence("editions.Outer.Inner"), "outer tracked closed");
    assert!(model.message("editions.Reading.Person").unwrap().fields[0].is_required);
    for item in model.targets().flat_map(|file| file.all_enums()) {
        assert_eq!(item.closed, item.name == "Closed", "{}", item.full_name);
    }
}

#[test]
fn files_that_protoc_rejects_are_rejected_with_a_position() {
    for (member, expected) in [
        ("optional int32 x = 1;", "26: editions do not allow label 'optional'"),
        ("required int32 x = 1;", "26: editions do not allow label 'required'"),
        ("group G = 1 {}", "26: editions do not allow groups"),
        ("reserved \"x\";", "26: editions do not allow quotes"),
        ("int32 x 1;", "34: expected"),
        ("strin x = 1;", "26: field 'x' of message M has the type strin"),
        ("repeated int32 x = 1 [packed = true];", "26: field 'x' has the option packed"),
        ("M x = 1 [features.field_presence = IMPLICIT];", "26: features.field_presence cannot"),
        ("repeated M x = 1 [features.repeated_field_encoding = PACKED];", "26: features.repeated"),
        ("option features.field_presence = IMPLICIT;", "1: features.field_presence cannot"),
        (
            "int32 x = 1 [default = 1, features.field_presence = IMPLICIT];",
            "26: field 'x' has a default",
        ),
        (
            "E x = 1 [features.field_presence = IMPLICIT]; enum E { option features.enum_type = CLOSED; A = 0; }",
            "26: field 'x' has a closed enum",
        ),
        ("enum E { A = 1; }", "26: the open enum E"),
        ("int32 a_b = 1; int32 aB = 2;", "41: fields 'a_b' and 'aB'"),
    ] {
        let folder = folder(EDITION, &[&format!("message M {{ int32 z = 9; {member} }}")]);
        assert!(protoc(&folder).unwrap_err().contains("a.proto"), "{member}");
        let refused = refusal(&folder);
        assert!(refused.starts_with(&format!("a.proto:2:{expected}")), "{member}: {refused}");
    }
}

#[test]
fn unsupported_features_are_rejected_by_name() {
    let delimited =
        "option features.message_encoding = DELIMITED; message M { M x = 1; map<int32, M> y = 2; }";
    for (folder, expected) in [
        (folder("/* x */ edition = \"2024\";", &[""]), "edition 2024 is not supported"),
        (folder(EDITION, &[delimited]), "field 'x' has message_encoding = DELIMITED"),
    ] {
        let by_node = lower(&protoc(&folder).unwrap()).unwrap_err().to_string();
        for refused in [refusal(&folder), by_node] {
            assert!(refused.starts_with("a.proto:") && refused.contains(expected), "{refused}");
        }
    }
}

#[test]
fn files_expressible_in_proto3_are_lowered_to_it_with_their_custom_options() {
    let file = |fields: &str| {
        format!(
        "import \"google/protobuf/descriptor.proto\"; extend google.protobuf.FieldOptions {{ bool key = 5000; }}
         enum E {{ ZERO = 0; }}
         message M {{ oneof o {{ int32 a = 1; }} map<string, E> b = 2; M c = 3; repeated E d = 4; {fields} }}"
    )
    };
    let edition = file(
        "E e = 5; string f = 6 [features.field_presence = IMPLICIT, (key) = true];
         repeated int32 g = 7 [features.repeated_field_encoding = EXPANDED];",
    );
    let proto3 = file(
        "optional E e = 5; string f = 6 [(key) = true]; repeated int32 g = 7 [packed = false];",
    );
    assert_lowers(&[&edition], "proto3", &[&proto3]);
    let nested = "message M { message N { int32 a = 1; } }";
    assert_lowers(
        &[&format!("option features.field_presence = IMPLICIT; {nested}")],
        "proto3",
        &[nested],
    );
}

#[test]
fn other_files_and_users_of_their_enums_are_lowered_to_proto2() {
    assert_lowers(
        &[
            "import \"b.proto\"; import \"c.proto\"; import \"d.proto\"; import \"e.proto\";
             message A { repeated p.q.B.E e = 1; repeated string s = 2; }",
            "package p.q; message B { enum E { ZERO = 0; } int32 x = 1 [default = 5]; }",
            "message C { int32 x = 1 [features.field_presence = LEGACY_REQUIRED]; }",
            "enum D { option features.enum_type = CLOSED; ONE = 1; }",
            "message E { extensions 1; }",
        ],
        "proto2",
        &[
            "import \"b.proto\"; import \"c.proto\"; import \"d.proto\"; import \"e.proto\";
             message A { repeated p.q.B.E e = 1 [packed = true]; repeated string s = 2; }",
            "package p.q; message B { enum E { ZERO = 0; } optional int32 x = 1 [default = 5]; }",
            "message C { required int32 x = 1; }",
            "enum D { ONE = 1; }",
            "message E { extensions 1; }",
        ],
    );
}

#[test]
fn a_synthetic_oneof_takes_no_name_that_is_in_use() {
    let set = set_of(EDITION, &["message M { int32 x = 1; message _x {} message _1 {} }"]);
    let pool = DescriptorPool::decode(&*lower(&set).unwrap()).unwrap();
    assert!(pool.get_message_by_name("M").unwrap().get_field(1).unwrap().supports_presence());
}

#[test]
fn damaged_sets_are_lowered_or_refused_without_a_panic() {
    let set = set_of("", &[include_str!("editions/inherited.proto")]);
    for at in 0..set.len() {
        for flip in [0x01, 0x08, 0x80] {
            let mut damaged = set.clone();
            damaged[at] ^= flip;
            if let Ok(lowered) = lower(&damaged) {
                assert!(matches!(lower(&lowered), Ok(Cow::Borrowed(_))), "byte {at}");
            }
        }
    }
    let nest = |inner, _| DescriptorProto { nested_type: vec![inner], ..Default::default() };
    let message_type = vec![(0..200).fold(DescriptorProto::default(), nest)];
    let mut deep = RawSet::decode(set.as_slice()).unwrap();
    deep.file[0].extend(FileDescriptorProto { message_type, ..Default::default() }.encode_to_vec());
    assert!(matches!(lower(&deep.encode_to_vec()), Err(Error::Malformed(_))));
}
