use protox::file::{ChainFileResolver, FileResolver, GoogleFileResolver, IncludeFileResolver};

use super::{
    raw::{Field, File, Message, Range, Set},
    *,
};

struct Source(&'static str, String);

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<protox::file::File, protox::Error> {
        if name != self.0 {
            return Err(protox::Error::file_not_found(name));
        }
        protox::file::File::from_source(name, &self.1)
    }
}

pub(crate) fn compile_file(name: &'static str, source: String) -> Descriptors {
    let mut files = ChainFileResolver::new();
    files.add(Source(name, source));
    files.add(IncludeFileResolver::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto").into()));
    files.add(GoogleFileResolver::new());
    let mut compiler = protox::Compiler::with_file_resolver(files);
    compiler.include_imports(true).include_source_info(true).open_file(name).expect("it compiles");
    Descriptors::read(&compiler.encode_file_descriptor_set()).expect("the set is valid")
}

/// Compiles a file in package `p`. `KEY` in the body marks the actor's key field.
pub(crate) fn compile(body: &str) -> Descriptors {
    let import =
        if body.contains("KEY") { "import 'callboard/options/v1/options.proto';" } else { "" };
    let body = body.replace("KEY", "[(callboard.options.v1.actor_id) = true]");
    compile_file("a.proto", format!("syntax = 'proto3'; package p; {import}\n{body}"))
}

#[test]
fn a_merged_set_has_the_declarations_options_and_comments_of_both_versions() {
    let old = "import 'google/protobuf/empty.proto';
        message M { string id = 1 KEY; map<string, Gone> gone = 2; oneof o { int32 a = 3; } MORE }
        // Kept.
        message Gone { string id = 1 KEY; E e = 2; }
        enum E { ZERO = 0; ONE = 1; }
        service S { rpc Old(Gone) returns (google.protobuf.Empty) {
          option (callboard.options.v1.action).speculation_off = true; } }";
    let new = compile(
        "message M { string id = 1 KEY; reserved 2, 3; reserved 'gone'; optional bool b = 4; }
        enum E { ZERO = 0; reserved 1; } service S {}",
    );
    let both = compile(&old.replace("MORE", "optional bool b = 4;"));
    let old = compile(&old.replace("MORE", ""));
    let merged = Descriptors::read(&new.merged_with(&old).unwrap().encode()).unwrap();
    assert_eq!(merged.fingerprint(), both.fingerprint());
    assert_ne!(merged.fingerprint(), old.fingerprint());
    assert_eq!(merged.comments["p.Gone"], " Kept.\n");
    let method = merged.pool.get_service_by_name("p.S").unwrap().methods().next().unwrap();
    assert_eq!(method.options().extensions().count(), 1);
    let message = merged.pool.get_message_by_name("p.M").unwrap();
    assert_eq!(message.oneofs().map(|it| it.name().to_owned()).collect::<Vec<_>>(), ["o", "_b"]);
    for again in [old, new] {
        assert_eq!(again.merged_with(&merged).unwrap().fingerprint(), merged.fingerprint());
    }
}

#[test]
fn the_first_version_wins_a_conflict() {
    for [new, old, merged] in [
        ["message M { int32 b = 1; }", "message M { string a = 1; }", "message M { int32 b = 1; }"],
        [
            "message M { bool a_b = 2; }",
            "message M { bool ab = 1; }",
            "message M { bool a_b = 2; }",
        ],
        ["enum M { A = 0; }", "message M {}", "enum M { A = 0; }"],
        [
            "enum New { A = 0; } message M {}",
            "enum Old { A = 0; } message M { Old e = 1; }",
            "enum New { A = 0; } message M { int32 e = 1; }",
        ],
    ] {
        let found = compile(new).merged_with(&compile(old)).expect(new);
        assert_eq!(found.fingerprint(), compile(merged).fingerprint(), "{new}");
    }
}

#[test]
fn files_and_packages_may_be_renamed() {
    let old = compile("message M { Gone gone = 1; } message Gone { M m = 1; }");
    for (file, package) in [("b.proto", "p"), ("a.proto", "q")] {
        let new =
            compile_file(file, format!("syntax = 'proto3'; package {package}; message M {{}}"));
        let merged = new.merged_with(&old).expect(file);
        assert_eq!(merged.pool.get_message_by_name("p.M").unwrap().fields().len(), 1);
    }
}

#[test]
fn the_fingerprint_is_the_same_from_every_runtime() {
    let compiled = compile("message M { string user_id = 1 KEY; M next = 2; }");
    let mut set = compiled.set.clone();
    set.file.reverse();
    let fields = &mut set.file[0].message_type[0].field;
    fields[0].json_name = None;
    (fields[1].type_name, fields[1].options) = (Some("M".into()), Some(Vec::new()));
    let runtime = set.file.iter_mut().find(|file| file.package() == "google.protobuf").unwrap();
    runtime.message_type.push(message("OfALaterRelease"));
    assert_eq!(
        Descriptors::read(&set.encode_to_vec()).unwrap().fingerprint(),
        compiled.fingerprint()
    );
}

#[test]
fn comments_become_source_information() {
    let mut descriptors = compile("message M { enum E { A = 0; B = 1; } }");
    descriptors.add_comments(["p.M.E.B", "p.Nothing"].map(|name| (name.into(), "Text.".into())));
    let pool = DescriptorPool::decode(descriptors.encode().as_slice()).unwrap();
    let value = pool.get_enum_by_name("p.M.E").unwrap().get_value(1).unwrap();
    let info = pool.file_descriptor_protos().next().unwrap().source_code_info.clone().unwrap();
    let found: Vec<_> = info.location.iter().map(|at| (&*at.path, at.leading_comments())).collect();
    assert_eq!(found, [(value.path(), "Text.")]);
}

fn message(name: &str) -> Message {
    Message { name: Some(name.into()), ..Message::default() }
}

fn with(message: Message) -> Vec<File> {
    vec![File { message_type: vec![message], ..importing(0, []) }]
}

fn importing(name: usize, imports: impl IntoIterator<Item = usize>) -> File {
    let dependency: Vec<String> = imports.into_iter().map(|name| name.to_string()).collect();
    let public_dependency = (0..).take(dependency.len()).collect();
    File { name: Some(name.to_string()), dependency, public_dependency, ..File::default() }
}

#[test]
fn malformed_sets_are_rejected_with_the_cause() {
    let nested = |depth| {
        (0..depth)
            .fold(message("M"), |inner, _| Message { nested_type: vec![inner], ..message("M") })
    };
    let chain = || (0..5_000_usize).map(|at| importing(at, at.checked_sub(1)));
    let options = |bytes: &[u8]| with(Message { options: Some(bytes.into()), ..message("M") });
    let field = vec![Field { number: Some(1), ..Field::default() }];
    let reserved_range = vec![Range { start: Some(1), end: Some(2) }];
    let many = vec![message("M"); limits::PROTO_DECLARATIONS_MAX];
    let mut wrong_option = compile("message M { string id = 1 KEY; }").set.file;
    // The `actor_id` option, encoded as a string instead of a bool.
    wrong_option.last_mut().unwrap().message_type[0].field[0].options =
        Some(vec![0x9a, 0xe7, 0x18, 0]);
    for (file, cause) in [
        (with(message(&"M".repeat(limits::DESCRIPTOR_SET_BYTES_MAX))), "2097152 bytes"),
        (with(message(&"M".repeat(2_000))), "bytes in a name"),
        (with(Message { nested_type: many, ..message("M") }), "declarations"),
        (with(nested(50)), "levels of nesting"),
        (with(nested(150)), "invalid descriptor set"),
        (vec![importing(0, [0])], "cycle: 0 -> 0"),
        (vec![importing(0, [1]), importing(1, [0])], "cycle: 0 -> 1 -> 0"),
        (vec![importing(0, [1])], "which is missing from the set"),
        (vec![importing(0, []), importing(0, [])], "the same name"),
        (vec![File { syntax: Some("proto4".into()), ..importing(0, []) }], "not supported"),
        (chain().collect(), "levels of imports"),
        (chain().rev().collect(), "levels of imports"),
        ((0..60).map(|at| importing(at, 0..at)).collect(), "paths of imports"),
        (options(&[0xba, 0x3e, 0]), "uninterpreted options"),
        (options(&[0x38, 1]), "not a valid map entry"),
        (with(Message { field, reserved_range, ..message("M") }), "uses a reserved number"),
        (wrong_option, "invalid descriptor set"),
    ] {
        let error = Descriptors::read(&Set { file }.encode_to_vec()).expect_err(cause);
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
        assert!(error.message.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn a_file_of_edition_2023_is_read() {
    let mut file = File { syntax: Some(editions::SYNTAX.into()), ..with(message("M")).remove(0) }
        .encode_to_vec();
    prost::encoding::int32::encode(14, &editions::EDITION_2023, &mut file);
    let read = Descriptors::read(&editions::RawSet { file: vec![file] }.encode_to_vec()).unwrap();
    assert_eq!(DescriptorPool::decode(read.encode().as_slice()).unwrap().all_messages().len(), 1);
}

#[test]
fn maps_inside_options_do_not_change_the_fingerprint() {
    let entries: Vec<String> = (0..12).map(|key| format!("all {{ key: {key} }}")).collect();
    let first =
        compile(&format!(
        "import 'google/protobuf/descriptor.proto'; message Notes {{ map<int32, bool> all = 1; }}
        extend google.protobuf.MessageOptions {{ Notes notes = 50000; }}
        message M {{ option (notes) = {{ {} }}; }}", entries.join(" ")));
    assert_eq!(Descriptors::read(&first.encode()).unwrap().fingerprint(), first.fingerprint());
}
