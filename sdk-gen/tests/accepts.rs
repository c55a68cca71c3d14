//! Tests that `callboard gen` accepts the same names, spellings and file encodings as protoc.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs, path::PathBuf};

use callboard_sdk_gen::{
    cli::{GenArgs, run},
    error::Error,
    frontend::sources,
    lang::{Options, language},
    model::{Model, ServiceKind},
};
use prost::Message;

/// Compiles all the given files. Tests usually inspect the first one.
fn compile(files: &[(&str, &[u8])]) -> Result<Model, Error> {
    let folder = tempfile::tempdir().unwrap();
    for (path, text) in files {
        fs::write(folder.path().join(path), text).unwrap();
    }
    let protos: Vec<PathBuf> = files.iter().map(|(path, _)| PathBuf::from(path)).collect();
    sources::compile(&protos, &[folder.path().to_owned()])
}

fn refusal(files: &[(&str, &[u8])]) -> String {
    compile(files).unwrap_err().to_string()
}

fn type_of_first_field(model: &Model, file: &str) -> String {
    let bytes = &model.file(file).unwrap().descriptor;
    let descriptor = prost_types::FileDescriptorProto::decode(bytes.as_slice()).unwrap();
    descriptor.message_type[0].field[0].type_name().to_owned()
}

#[test]
fn name_resolution_ignores_files_that_are_not_imported() {
    let file: (&str, &[u8]) = (
        "a.proto",
        b"syntax = \"proto3\"; package acme.shop; import \"b.proto\";
          message Cart { money.Price price = 1; }",
    );
    let import: (&str, &[u8]) =
        ("b.proto", b"syntax = \"proto3\"; package money; message Price {}");
    let other: (&str, &[u8]) =
        ("c.proto", b"syntax = \"proto3\"; package acme.money; message Coin {}");
    let alone = compile(&[file, import]).unwrap();
    let beside = compile(&[other, file, import]).unwrap();
    assert_eq!(type_of_first_field(&alone, "a.proto"), ".money.Price");
    assert_eq!(
        beside.file("a.proto").unwrap().descriptor,
        alone.file("a.proto").unwrap().descriptor
    );
}

#[test]
fn a_state_type_is_looked_up_among_the_imports() {
    let file: (&str, &[u8]) = (
        "a.proto",
        b"syntax = \"proto3\"; package acme.shop; import \"callboard/options/v1/options.proto\";
          import \"b.proto\";
          service Cart { option (callboard.options.v1.actor).state_type = \"State\"; rpc Do(M) returns (M); }
          message M {}",
    );
    let import: (&str, &[u8]) = ("b.proto", b"syntax = \"proto3\"; package acme; message State {}");
    let other: (&str, &[u8]) =
        ("c.proto", b"syntax = \"proto3\"; package acme.shop; message State {}");
    let model = compile(&[file, import, other]).unwrap();
    let ServiceKind::Actor(settings) = &model.file("a.proto").unwrap().services[0].kind else {
        panic!("an actor");
    };
    assert_eq!(settings.state_type.as_deref(), Some("acme.State"));
}

#[test]
fn chains_of_public_imports_are_followed() {
    let files: &[(&str, &[u8])] = &[
        ("a.proto", b"syntax = \"proto3\"; import \"b.proto\"; message A { D d = 1; }"),
        ("b.proto", b"syntax = \"proto3\"; import public \"c.proto\";"),
        ("c.proto", b"syntax = \"proto3\"; import public \"d.proto\";"),
        ("d.proto", b"syntax = \"proto3\"; message D {}"),
    ];
    let model = compile(files).unwrap();
    let file = model.file("a.proto").unwrap();
    assert_eq!(type_of_first_field(&model, "a.proto"), ".D");
    assert_eq!(file.dependencies, ["b.proto"]);
    assert_eq!(file.descriptor_dependencies, ["b.proto"]);
}

#[test]
fn an_undeclared_name_is_reported_with_its_field_and_the_file_to_import() {
    let text = b"syntax = \"proto3\";\nmessage A {\n  Other x = 1;\n}\n";
    let refused = refusal(&[("a.proto", text)]);
    let fault = "a.proto:3:3: field 'x' of message A has the type Other, which is not declared";
    assert!(refused.starts_with(fault), "{refused}");
    let other: (&str, &[u8]) = ("b.proto", b"syntax = \"proto3\"; message Other {}");
    let refused = refusal(&[other, ("a.proto", text)]);
    assert!(refused.contains("help: b.proto declares it: import \"b.proto\";"), "{refused}");
}

#[test]
fn faults_in_fields_name_the_field() {
    let text = b"syntax = \"proto3\";\nmessage A {\n  int32 x = 1;\n  int32 y = 1;\n}\n";
    let refused = refusal(&[("a.proto", text)]);
    assert!(refused.starts_with("a.proto:4:13: field 'y' of message A: "), "{refused}");
}

#[test]
fn fields_may_differ_only_in_case_if_the_language_distinguishes_them() {
    let text = b"syntax = \"proto3\";\nmessage Row {\n  string id = 1;\n  string ID = 2;\n}\n";
    let model = compile(&[("a.proto", text)]).unwrap();
    let fields: Vec<&str> =
        model.message("Row").unwrap().fields.iter().map(|field| field.name.as_str()).collect();
    assert_eq!(fields, ["id", "ID"]);
    for lang in ["typescript", "python"] {
        callboard_sdk_gen::generate(&model, language(lang).unwrap(), &Options::default()).unwrap();
    }
    let java = callboard_sdk_gen::generate(&model, language("java").unwrap(), &Options::default());
    let refused = java.unwrap_err().to_string();
    assert!(refused.contains("would both be called ID_FIELD_NUMBER in java"), "{refused}");
}

#[test]
fn fields_with_the_same_json_name_are_rejected_with_both_names() {
    let text = b"syntax = \"proto3\";\nmessage Row {\n  string a_b = 1;\n  string aB = 2;\n}\n";
    let refused = refusal(&[("a.proto", text)]);
    assert!(refused.starts_with("a.proto:4:3: fields 'a_b' and 'aB' are both \"aB\""), "{refused}");
}

#[test]
fn extension_ranges_may_have_options() {
    let text = b"syntax = \"proto2\";
message Box {
  extensions 7 [verification = UNVERIFIED];
  extensions 100 to max [declaration = { number: 100, full_name: \".x\", type: \"int32\" }];
}
extend Box { optional int32 x = 100; }
";
    let model = compile(&[("a.proto", text)]).unwrap();
    assert_eq!(model.file("a.proto").unwrap().extensions.len(), 1);
}

#[test]
fn imports_are_generated_on_request_and_reported_if_missing() {
    let folder = tempfile::tempdir().unwrap();
    for (path, text) in [
        (
            "shop.proto",
            "syntax = \"proto3\"; import \"item.proto\"; message Shop { Item item = 1; }",
        ),
        (
            "item.proto",
            "syntax = \"proto3\"; import \"colour.proto\"; message Item { Colour colour = 1; }",
        ),
        (
            "colour.proto",
            "syntax = \"proto3\"; import \"google/protobuf/any.proto\"; message Colour {}",
        ),
    ] {
        fs::write(folder.path().join(path), text).unwrap();
    }
    for (lang, module) in [("typescript", "colour_pb.ts"), ("python", "colour_pb2.py")] {
        let mut args = GenArgs {
            lang: lang.to_owned(),
            out: folder.path().join(lang),
            include: vec![folder.path().to_owned()],
            include_imports: false,
            layer: "all".to_owned(),
            plugin_opt: Vec::new(),
            descriptor_set: None,
            check: false,
            protos: vec![PathBuf::from("shop.proto")],
        };
        let report = run(&args).unwrap();
        assert_eq!(report.missing, ["item.proto"]);
        assert!(report.to_string().contains("not generated, but imported: item.proto"), "{report}");
        args.include_imports = true;
        let report = run(&args).unwrap();
        assert!(report.missing.is_empty(), "{report}");
        assert!(args.out.join(module).exists());
        assert!(!args.out.join("google").exists());
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let text = "syntax = \"proto3\";\n// Says \u{e4}.\nmessage A { string x = 1; }\n";
    let plain = compile(&[("a.proto", text.as_bytes())]).unwrap();
    let crlf = text.replace('\n', "\r\n");
    for saved in [
        format!("\u{feff}{text}"),
        crlf.clone(),
        format!("\u{feff}{crlf}"),
        text.replace('\n', "\r"),
    ] {
        let model = compile(&[("a.proto", saved.as_bytes())]).unwrap();
        assert_eq!(format!("{model:?}"), format!("{plain:?}"), "{saved:?}");
    }
    let utf16: Vec<u8> =
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let refused = refusal(&[("a.proto", &utf16)]);
    assert!(refused.starts_with("a.proto: the file is saved as UTF-16"), "{refused}");
    let latin: Vec<u8> = text.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    let refused = refusal(&[("a.proto", &latin)]);
    assert!(refused.starts_with("a.proto:2: the file is not UTF-8"), "{refused}");
}

#[test]
fn an_official_file_of_a_later_protobuf_is_replaced_by_the_built_in_one() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("google/protobuf")).unwrap();
    let later = "edition = \"2030\"; package google.protobuf; message Timestamp {}";
    fs::write(folder.path().join("google/protobuf/timestamp.proto"), later).unwrap();
    let text = "syntax = \"proto3\"; import \"google/protobuf/timestamp.proto\";
        message A { google.protobuf.Timestamp at = 1; }";
    fs::write(folder.path().join("a.proto"), text).unwrap();
    let model = sources::compile(&[PathBuf::from("a.proto")], &[folder.path().to_owned()]).unwrap();
    assert_eq!(model.message("google.protobuf.Timestamp").unwrap().fields.len(), 2);
}
