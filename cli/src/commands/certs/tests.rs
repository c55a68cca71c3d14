//! Checks that a node accepts the generated certificates, and that existing files are not overwritten.

use std::{fs, os::unix::fs::PermissionsExt as _};

use callboard_transport::certificates::{Files, PeerCertificate, certificates, server_config};
use callboard_types::Millis;
use clap::Parser as _;

use super::*;

fn run(folder: &Path, more: &[&str]) -> Result<(), Failure> {
    let folder = folder.to_str().expect("text");
    let words = [&["callboard", "-q", "-o", "name", "certs", folder][..], more].concat();
    let crate::Cli { global, command } = crate::Cli::try_parse_from(words).expect("good flags");
    command.run(&global).map(drop)
}

fn check(folder: &Path) {
    let read = |name: &str| fs::read(folder.join(name)).expect(name);
    let certificate = read("server.pem");
    let key = read("server.key");
    let ca = read("ca.pem");
    let files = Files { certificate: &certificate, key: &key, client_ca: Some(&ca) };
    server_config(files, Millis::now()).expect("a node takes them");
}

fn hosts(folder: &Path) -> Vec<String> {
    let leaves = Leaf::read_all(folder).expect("readable");
    leaves.iter().find(|leaf| leaf.file == SERVER).expect("a node's").hosts()
}

#[test]
fn a_folder_gets_a_ca_and_keeps_it_for_later_certificates() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path().join("new");
    run(&folder, &["--host", "node1.example,10.0.0.1", "--host", "[fd00::1]"]).expect("made");
    check(&folder);
    let names = hosts(&folder);
    for name in ["localhost", "127.0.0.1", "::1", "node1.example", "10.0.0.1", "fd00::1"] {
        assert!(names.iter().any(|known| known == name), "{name}: {names:?}");
    }
    for name in ["ca.key", "server.key"] {
        let mode = fs::metadata(folder.join(name)).expect(name).permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let read = |name: &str| fs::read(folder.join(name)).expect(name);
    let ca = read("ca.pem");
    let server = read("server.pem");
    run(&folder, &[]).expect_err("nothing is overwritten");
    run(&folder, &["--client", "web", "--client", "spiffe://a.b/web"]).expect("two more");
    assert_eq!((read("ca.pem"), read("server.pem")), (ca.clone(), server.clone()));
    for (file, name) in [("web.pem", "web"), ("spiffe-a.b-web.pem", "spiffe://a.b/web")] {
        let found = certificates(&read(file)).expect("a certificate");
        assert_eq!(PeerCertificate::read(&found[0]).expect("named").name, name);
    }
    run(&folder, &["--renew", "--host", "node2.example"]).expect("renewed");
    check(&folder);
    assert_eq!(hosts(&folder), [names, vec!["node2.example".into()]].concat());
    assert!(read("ca.pem") == ca && read("server.pem") != server);
}

#[test]
fn an_invalid_name_is_rejected_before_anything_is_written() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path().join("new");
    for flags in
        [["--host", "a:7070"], ["--host", "https://a"], ["--client", "server"], ["--client", "//"]]
    {
        run(&folder, &flags).expect_err("no name");
    }
    run(&folder, &["--renew"]).expect_err("there is nothing");
    assert!(!folder.exists());
}
