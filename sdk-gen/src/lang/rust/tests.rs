//! `sdks/rust/test.sh` also compiles the output for the whole matrix, and registers it with a node.

use std::path::{Path, PathBuf};

use super::{Error, Model, Options, OutputFile, Rust, naming};
use crate::frontend::sources;

fn generate(folder: &str, protos: &[&str]) -> Result<Vec<OutputFile>, Error> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(folder);
    let protos: Vec<_> = protos.iter().map(PathBuf::from).collect();
    crate::generate(&sources::compile(&protos, &[folder])?, &Rust, &Options::default())
}

#[test]
fn the_output_matches_the_golden_files() {
    let protos = ["actors.proto", "deep/one/two/three.proto", "keywords.proto", "streams.proto"];
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path("../../../tests/golden/rust");
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    let files = generate("matrix", &protos).unwrap();
    assert_eq!(files.len(), 2 * protos.len());
    for file in files {
        settings.bind(|| insta::assert_snapshot!(file.path.replace('/', "."), file.content));
    }
}

#[test]
fn an_edition_is_rejected_with_advice() {
    let error = generate("editions", &["explicit.proto"]).unwrap_err().to_string();
    assert!(error.contains("explicit.proto") && error.contains("use proto3"), "{error}");
}

#[test]
fn message_paths_follow_prost() {
    for (message, path) in [
        ("a.v1.GetHTTPStatus2", "GetHttpStatus2"),
        ("a.v1.B2BOrder.Self", "b2b_order::Self_"),
        ("a.type.S3Object", "super::r#type::S3Object"),
        ("Loose", "super::super::Loose"),
        ("google.protobuf.Empty", "()"),
        ("google.protobuf.Timestamp", "::prost_types::Timestamp"),
    ] {
        assert_eq!(naming::message_path(&Model::default(), "a.v1", message), path);
    }
}
