//! Tests that the CLI reports what is missing or wrong in the user's files.

use std::{fs, path::Path, process::Command};

use crate::node::callboard;

/// Runs a command in a directory, and returns its exit code, stdout and stderr.
fn run(folder: &Path, line: &str) -> (Option<i32>, String, String) {
    let output = Command::new(callboard()).args(line.split(' ')).current_dir(folder).output();
    let output = output.expect("the binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn a_version_1_client_certificate_is_rejected_with_advice() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    assert_eq!(run(folder.path(), "certs . --client me").0, Some(0));
    // Change the certificate from X.509 version 3 to version 1. The version is byte 12, whose low bits are in the 18th
    // base64 character.
    let path = folder.path().join("me.pem");
    let mut pem = fs::read_to_string(&path).expect("it was written");
    let at = pem.find("MII").expect("a certificate") + 16;
    assert_eq!(&pem[at..at + 2], "Ag");
    pem.replace_range(at..at + 2, "AA");
    fs::write(&path, pem).expect("written");
    let (exit, _, stderr) = run(
        folder.path(),
        "health --server 127.0.0.1:1 --ca ca.pem --cert me.pem --cert-key me.key",
    );
    assert_eq!(exit, Some(2), "{stderr}");
    assert!(
        stderr.contains("version 1") && stderr.contains("-extfile") && !stderr.contains("--ca"),
        "{stderr}"
    );
}

#[test]
fn gen_names_the_packages_that_its_output_needs_until_they_are_installed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let proto = r#"syntax = "proto3"; import "callboard/options/v1/options.proto"; message M {}
        service A { option (callboard.options.v1.actor) = {}; rpc Do(M) returns (M); }"#;
    fs::write(folder.path().join("a.proto"), proto).expect("written");
    let generate = || run(folder.path(), "gen --lang typescript --out src/gen a.proto -o name");
    let install = |name| fs::create_dir_all(folder.path().join("node_modules").join(name));
    install("@callboard/sdk").expect("made");
    let (exit, names, stderr) = generate();
    assert_eq!((exit, names.lines().count()), (Some(0), 2), "a name on each line: {names}");
    assert!(stderr.contains("`npm install @bufbuild/protobuf`"), "{stderr}");
    install("@bufbuild/protobuf").expect("made");
    assert!(!generate().2.contains("npm"));
}
