//! Tests peer credentials other than the cluster secret: join tokens, and certificates from a custom CA.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use callboard_tests::postgres::Postgres;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{
    Fleet,
    fleet::{self, Member, SECRET},
};

fn token(gateway: &str, lasts: &str) -> String {
    let output = fleet::callboard(gateway, &["cluster", "token", "--for", lasts, "-o", "name"]);
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

/// Writes a file that only its owner can read, and returns its path.
fn write_private_file(folder: &Path, name: &str, text: &str) -> String {
    let file = tempfile::NamedTempFile::new_in(folder).expect("a file");
    let path = folder.join(name);
    fs::write(&file, text).expect("written");
    file.persist(&path).expect("renamed");
    path.display().to_string()
}

fn start(member: &mut Member, settings: &[(&str, &str)]) {
    member.spawn(settings);
    tokio::task::block_in_place(|| member.wait_until_ready());
}

#[track_caller]
fn assert_fails(settings: &[(&str, &str)], why: &str) {
    let output = Member::new().fails(settings);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains(why), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_with_a_token_and_needs_none_after_that() {
    let mut fleet = Fleet::start(1).await;
    let peer = fleet.member(0).peer().to_owned();
    let store = fleet.store().to_owned();
    let peers = ("cluster.peers", peer.as_str());
    let store = ("store.url", store.as_str());
    let [expired, valid] = ["1ms", "1h"].map(|lasts| token(fleet.member(0).gateway(), lasts));
    let mut new = Member::new();
    let file = write_private_file(new.data(), "token", &valid);
    let settings = [peers, store, ("cluster.join_token_file", &file)];
    start(&mut new, &settings);
    let kept = fs::metadata(new.data().join("cluster.secret")).expect("the secret is kept");
    assert_eq!(kept.permissions().mode() & 0o077, 0, "only its owner may read it");
    let logs = new.log() + &fleet.member(0).log();
    assert!(logs.contains("a join token was redeemed"), "{logs}");
    assert!(!logs.contains(SECRET) && !logs.contains(&valid), "{logs}");

    assert_fails(&[peers, store, ("cluster.join_token", &expired)], "the join token expired");
    assert_fails(
        &[peers, store, ("cluster.join_token", &valid[..60])],
        "is not a complete join token",
    );
    assert_fails(&[store, ("cluster.join_token", &valid)], "--join");

    new.end("-KILL");
    fs::remove_file(&file).expect("it is there");
    start(&mut new, &settings);
    new.end("-KILL");
    // Simulate a secret rotation that has not reached the other node yet.
    write_private_file(new.data(), "cluster.previous", SECRET);
    write_private_file(new.data(), "cluster.secret", "the secret that comes after");
    start(&mut new, &[peers, store]);
    let status = fleet::status(new.gateway()).expect("it answers");
    assert_eq!(fleet::nodes(&status).len(), 2, "it is the same node each time: {status}");
}

/// Creates a CA and a node certificate signed by it. Returns the CA certificate, and the node certificate with its key,
/// as PEM.
fn create_ca_and_certificate(name: &str) -> (String, String) {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
    let ca = CertifiedIssuer::self_signed(params, ca_key).expect("signed");
    let node = CertificateParams::new(["nodes.test".to_owned()]).expect("a name");
    (ca.pem(), node.signed_by(&key, &ca).expect("signed").pem() + &key.serialize_pem())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_a_new_ca_gets_in_once_a_running_member_has_that_ca_in_its_bundle() {
    let store = tokio::task::block_in_place(|| Postgres::shared().database());
    let (old_ca, old_pair) = create_ca_and_certificate("old");
    let (new_ca, new_pair) = create_ca_and_certificate("new");
    let bundle = format!("{old_ca}{new_ca}");
    let mut first = Member::new();
    let mut second = Member::new();
    let shared = [("store.url", store.as_str()), ("cluster.tls_name", "nodes.test")];

    let pair = write_private_file(first.data(), "pair", &old_pair);
    let ca = write_private_file(first.data(), "ca", &old_ca);
    let own = [
        ("cluster.bootstrap_expect", "1"),
        ("cluster.secret", SECRET),
        ("cluster.tls_cert", &pair),
    ];
    assert_fails(&[&shared[..], &own].concat(), "requires cluster.tls_ca");
    start(&mut first, &[&shared[..], &own, &[("cluster.tls_ca", &ca)]].concat());

    let pair = write_private_file(second.data(), "pair", &new_pair);
    let ca = write_private_file(second.data(), "ca", &bundle);
    let token = token(first.gateway(), "1h");
    let own = [
        ("cluster.peers", first.peer()),
        ("cluster.join_token", &token),
        ("cluster.tls_cert", &pair),
        ("cluster.tls_ca", &ca),
    ];
    second.spawn(&[&shared[..], &own].concat());
    fleet::eventually("the node logs why it is waiting", || {
        second.log().contains("cluster.tls_ca")
    })
    .await;
    assert!(!second.data().join("cluster.secret").exists(), "a token alone is not enough");

    write_private_file(first.data(), "ca", &bundle);
    fleet::eventually("it gets the secret", || second.data().join("cluster.secret").exists()).await;
    tokio::task::block_in_place(|| second.wait_until_ready());
    let metrics = fleet::admin(second.admin(), "/metrics");
    assert!(
        metrics.contains("\ncallboard_peer_certificate_expires_timestamp_seconds "),
        "{metrics}"
    );
}
