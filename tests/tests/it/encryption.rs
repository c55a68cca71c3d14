//! Tests encryption at rest. Actor data must not appear in plaintext on disk, and a node must not start without its
//! store's keys.

use std::{fs, path::Path};

use callboard_proto::{
    control::v1::{BackupControlPlaneRequest, cluster_service_client::ClusterServiceClient},
    gateway::v1::InvokeRequest,
    types::v1::Durability,
};
use callboard_server::{Node, config::Secret};
use callboard_tests::local::{
    LocalNode,
    caller::{call, text},
    flow::{serve_workflows, workflow_type},
};
use futures::TryStreamExt as _;

use crate::dead_letters::DeadLetterClient;

const FIRST: &str = "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const SECOND: &str = "second:0101010101010101010101010101010101010101010101010101010101010101";
const CANARY: &str = "canary-in-the-coal-mine";

/// Appends a note to an actor and returns all of its notes.
async fn note(node: &LocalNode, what: &str) -> String {
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let reply = node.caller().await.invoke(call("Log", "a", "note", what)).await;
    text(&reply.expect("noted"))
}

/// Starts a stopped node with different keys, expects it to fail, and returns the error.
async fn refusal(node: &LocalNode, keys: &str) -> String {
    let mut config = node.config().clone();
    config.store.encryption_keys = Secret(keys.to_owned());
    Node::start(&config).await.expect_err("it does not start").to_string()
}

/// Returns a backup of the cluster metadata, as `callboard backup` writes it.
async fn back_up(node: &LocalNode) -> Vec<u8> {
    let mut cluster = ClusterServiceClient::new(node.channel().await);
    let sent = cluster.backup_control_plane(BackupControlPlaneRequest {}).await.expect("a stream");
    let pieces: Vec<_> = sent.into_inner().try_collect().await.expect("whole");
    pieces.into_iter().flat_map(|piece| piece.chunk).collect()
}

/// Returns the number of files in `folder` that contain `text`.
fn files_with(folder: &Path, text: &str) -> usize {
    let entries = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry"));
    let files = entries.map(|entry| entry.path()).filter(|path| path.is_file());
    let holds = |path: &std::path::PathBuf| {
        let bytes = fs::read(path).expect("readable");
        bytes.windows(text.len()).any(|part| part == text.as_bytes())
    };
    files.filter(holds).count()
}

/// Covers a state, a reply, an argument, a dead letter and a delayed call.
#[tokio::test]
async fn actor_data_is_not_found_in_the_files_of_an_encrypted_store() {
    for keys in ["", FIRST] {
        let change = |config: &mut callboard_server::Config| {
            config.store.encryption_keys = Secret(keys.to_owned());
        };
        let mut node = LocalNode::start_with(change).await;
        assert_eq!(note(&node, CANARY).await, format!("{CANARY},"));
        let deaf = call("Log", "b", "tell", &format!("Log/c/0+{CANARY}"));
        node.caller().await.invoke(deaf).await.expect("told");
        let letters = DeadLetterClient::at(node.channel().await).until(1).await;
        assert_eq!(letters[0].action, CANARY);
        let later = InvokeRequest { delay_ms: 3_600_000, ..call("Log", "a", "note", CANARY) };
        let made = async |node: &LocalNode| {
            node.caller().await.invoke(later.clone()).await.expect("accepted")
        };
        let schedule = made(&node).await.schedule;
        assert_eq!(
            made(&node).await.schedule,
            schedule,
            "a retry is deduplicated, with or without encryption"
        );
        let backup = tempfile::tempdir().expect("a folder");
        fs::write(backup.path().join("backup"), back_up(&node).await).expect("written");
        node.stop().await;
        for folder in
            [node.data().to_owned(), node.data().join("control"), backup.path().to_owned()]
        {
            let found = files_with(&folder, CANARY);
            assert_eq!(found > 0, keys.is_empty(), "{found} files of {folder:?} with \"{keys}\"");
        }
        node.start_again(|_| ()).await;
        assert_eq!(made(&node).await.schedule, schedule, "the node reads what it wrote");
    }
}

#[tokio::test]
async fn a_node_needs_all_keys_of_its_store_and_names_the_missing_one() {
    let mut node = LocalNode::start().await;
    assert_eq!(note(&node, "plain").await, "plain,");
    node.stop().await;
    node.start_again(|config| config.store.encryption_keys = Secret(FIRST.to_owned())).await;
    assert_eq!(note(&node, "old").await, "plain,old,", "what was there stays readable");
    node.stop().await;
    let both = format!("{SECOND}\r\n{FIRST}");
    node.start_again(|config| config.store.encryption_keys = Secret(both)).await;
    assert_eq!(note(&node, "new").await, "plain,old,new,");
    node.stop().await;
    let wrong = format!("{}\n{FIRST}", SECOND.replace('1', "2"));
    for (keys, why) in [
        ("", "with the key \"first\", which this node does not have"),
        (SECOND, "with the key \"first\", which this node does not have"),
        (&wrong, "with another key \"second\""),
    ] {
        let error = refusal(&node, keys).await;
        assert!(error.contains(why) && error.contains("store.encryption_keys_file"), "{error}");
    }
    node.start_again(|_| ()).await;
    assert_eq!(note(&node, "again").await, "plain,old,new,again,");
}
