//! Tests of the TypeScript back end. The committed output serves as golden files, because the TypeScript compiler and
//! the SDK's tests check it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::TypeScript;
use crate::{
    cli::{GenArgs, run},
    error::Error,
    frontend::sources,
    generate,
    lang::{Layer, Options, OutputFile},
};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn up_to_date(out: &str, layer: &str, include: &[&str], protos: &[&str]) {
    let root = repository();
    let include: Vec<PathBuf> = include.iter().map(|path| root.join(path)).collect();
    let args = GenArgs {
        lang: "typescript".to_owned(),
        out: root.join(out),
        protos: protos.iter().map(PathBuf::from).collect(),
        include,
        layer: layer.to_owned(),
        include_imports: false,
        plugin_opt: Vec::new(),
        descriptor_set: None,
        check: true,
    };
    if let Err(error) = run(&args) {
        panic!("run sdks/typescript/scripts/generate.sh: {error}");
    }
}

#[test]
fn the_protocol_layer_of_the_sdk_is_up_to_date() {
    up_to_date(
        "sdks/typescript/src/gen",
        "messages",
        &["proto", "sdks/typescript/proto", "sdk-gen/proto"],
        &[
            "callboard/type/v1/type.proto",
            "callboard/options/v1/options.proto",
            "callboard/options/v1/permission.proto",
            "callboard/gateway/v1/gateway.proto",
            "callboard/host/v1/host.proto",
            "callboard/host/v1/workflow.proto",
            "callboard/control/v1/access.proto",
            "callboard/control/v1/control.proto",
            "callboard/control/v1/dead_letters.proto",
            "callboard/control/v1/evolution.proto",
            "callboard/control/v1/insight.proto",
            "callboard/control/v1/quotas.proto",
            "callboard/control/v1/schedules.proto",
            "google/api/annotations.proto",
            "google/api/http.proto",
            "google/api/httpbody.proto",
            "google/rpc/status.proto",
        ],
    );
}

#[test]
fn the_examples_are_up_to_date() {
    up_to_date(
        "examples/incrementor/typescript/gen",
        "all",
        &["examples/incrementor"],
        &["incrementor.proto"],
    );
}

#[test]
fn output_for_all_proto_features_is_up_to_date() {
    up_to_date(
        "sdks/typescript/typetests/gen",
        "all",
        &["sdks/typescript/typetests/proto"],
        &[
            "unpackaged.proto",
            "acme/common/shared.proto",
            "acme/v1/legacy.proto",
            "acme/v1/matrix.proto",
        ],
    );
}

fn print(text: &str, options: &Options) -> Result<Vec<OutputFile>, Error> {
    let folder = tempfile::tempdir().expect("a folder for the protos");
    fs::write(folder.path().join("a.proto"), text).expect("the proto is written");
    let model = sources::compile(&[PathBuf::from("a.proto")], &[folder.path().to_owned()])?;
    generate(&model, &TypeScript, options)
}

fn actor(rpc: &str) -> String {
    format!(
        "syntax = \"proto3\";\nimport \"callboard/options/v1/options.proto\";\nmessage M {{}}\nservice S {{\n  \
         option (callboard.options.v1.actor) = {{}};\n  rpc {rpc}(M) returns (M);\n}}\n"
    )
}

#[test]
fn a_reserved_action_name_is_rejected_with_its_position() {
    for (rpc, name) in [("Initial", "initial"), ("Then", "then")] {
        let refused =
            print(&actor(rpc), &Options::default()).expect_err("the name is taken").to_string();
        assert!(refused.starts_with("a.proto:6:3: "), "{refused}");
        assert!(refused.contains(name), "{refused}");
    }
}

#[test]
fn imports_use_the_requested_extension() {
    for (extension, import) in [("js", "./a_pb.js"), ("ts", "./a_pb.ts"), ("none", "./a_pb")] {
        let mut options = Options { layer: Layer::Actor, ..Options::default() };
        options.parameters.insert("import_extension".to_owned(), extension.to_owned());
        let files = print(&actor("Add"), &options).expect("the proto is fine");
        let [file] = files.as_slice() else {
            panic!("one file of actors, not {}", files.len());
        };
        assert_eq!(file.path, "a_actor.ts");
        assert!(file.content.contains(&format!("from \"{import}\";")));
    }
}
