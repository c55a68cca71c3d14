//! Tests that a SQLite store's file shrinks while its node is serving.

use std::{path::Path, process::Command};

use callboard_proto::types::v1::Durability;
use callboard_tests::local::{
    LocalNode,
    host::{counter, definition},
};

use super::{Operator, line, state_of, until};
use crate::{node::succeeds, tidy::root};

async fn shrinks(node: &LocalNode, folder: &Path, actors: usize, state_bytes: usize) {
    node.host(definition("Cart", Durability::Durable, &["add"])).await.answer_all(counter);
    let operator = Operator::at(&node.address());
    let lines = (0..actors).map(|n| line("Cart", &format!("old{n}"), &state_of(state_bytes)));
    // This state is stored at the end of the file, so it must be moved before the file can shrink.
    let kept = line("Cart", "young", &state_of(100_000));
    operator.import(&(lines.collect::<String>() + &kept)).await;
    let size = || folder.join("store.db").metadata().expect("a database").len();
    let bytes = (actors * state_bytes) as u64;
    until("the states are in the file", async || size() > bytes).await;
    operator.ok("purge --prefix old --yes").await;
    until("the file has shrunk", async || {
        operator.ok("invoke Cart/busy add -d 1").await;
        // Up to 4 MiB of free space may remain in the file.
        size() < bytes
    })
    .await;
    assert!(operator.ok("export --key young").await == kept);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn space_is_reclaimed_even_for_states_smaller_than_a_page() {
    let node = LocalNode::start().await;
    shrinks(&node, node.data(), 2_000, 3_500).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_an_earlier_release_gives_space_back_once_it_was_vacuumed() {
    let mut operator = Operator::at(&"");
    let folder = operator.path("");
    operator.fails("vacuum .", 6, &["store.db"]).await;
    let archive = root().join("tests/tests/it/upgrade/commands-11.tar.gz");
    succeeds(Command::new("tar").arg("-xzf").arg(archive).current_dir(&folder));
    operator.ok("vacuum .").await;
    let node = LocalNode::start_with(|config| config.node.data.clone_from(&folder)).await;
    operator.fails("vacuum .", 6, &["in use"]).await;
    shrinks(&node, &folder, 8, 1_000_000).await;
    operator.server = node.address().to_string();
    assert_eq!(operator.json("state get Counter/b").await["state"], 7);
}
