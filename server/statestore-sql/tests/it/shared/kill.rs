//! Tests that a killed node keeps its commits and leaves no locks that block the next owner.

use std::{
    io::{BufRead, BufReader},
    process::{Child, ChildStdout, Command, Stdio},
};

use callboard_statestore::{ClaimResult, ShardClaim, StateStore};
use callboard_types::{Epoch, Millis, NodeId};

use super::{Kind, open};
use crate::{claim, commit, revision, sending, sequences, turn};

const URL: &str = "CALLBOARD_TEST_STORE_URL";
const EPOCH: &str = "CALLBOARD_TEST_STORE_EPOCH";

fn takeover(epoch: u64) -> ShardClaim {
    ShardClaim { epoch: Epoch(epoch), node: NodeId(epoch), ..claim() }
}

/// Not a real test: this is the child process that the test below starts and kills. It commits turns in a loop, each
/// with an outbox row, and prints each acknowledged revision.
#[tokio::test]
#[ignore = "started by the test that kills it"]
#[expect(clippy::print_stdout, reason = "its output is what the parent reads")]
async fn the_process_that_is_killed() {
    let url = std::env::var(URL).expect("started by a parent");
    let epoch = std::env::var(EPOCH).expect("started by a parent").parse().expect("a number");
    let options = super::options(&url);
    let store = callboard_statestore_sql::SqlStore::open_shared(options).await.expect("open");
    store.claim(&[takeover(epoch)]).await.expect("claim");
    for previous in revision(&store, "a").await..u64::MAX {
        let sent = sending("a", previous, previous + 1);
        let mut turns = vec![sent, turn("b", previous, &[9; 3_000])];
        turns.iter_mut().for_each(|turn| turn.epoch = Epoch(epoch));
        commit(&store, turns).await;
        println!("committed {}", previous + 1);
    }
}

fn start(url: &str, epoch: u64) -> (Child, BufReader<ChildStdout>) {
    let mut child = Command::new(std::env::current_exe().expect("this binary"))
        .args(["--ignored", "--exact", "--nocapture", "shared::kill::the_process_that_is_killed"])
        .env(URL, url)
        .env(EPOCH, epoch.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("start");
    let output = BufReader::new(child.stdout.take().expect("piped"));
    (child, output)
}

async fn a_killed_process_keeps_its_commits_and_is_taken_over_at_once(kind: Kind) {
    let url = kind.database();
    // Opened first, so that the children find the schema ready.
    let next = open(&url).await;
    for round in 1..6_u64 {
        let (mut child, mut output) = start(&url, 2 * round);
        let mut last = 0;
        let mut seen = 0;
        let mut line = String::new();
        while seen < 10 + round * 7 {
            line.clear();
            assert!(output.read_line(&mut line).expect("read") > 0, "it ended by itself");
            if let Some(number) = line.trim().strip_prefix("committed ") {
                (last, seen) = (number.parse().expect("a number"), seen + 1);
            }
        }
        child.kill().expect("kill");
        // Revisions that were printed before the kill were acknowledged too.
        let rest = output.lines().map_while(Result::ok);
        let last = rest
            .filter_map(|line| line.strip_prefix("committed ")?.parse().ok())
            .fold(last, u64::max);
        child.wait().expect("wait");
        let held = next.claim(&[takeover(2 * round + 1)]).await.expect("claim at once");
        assert_eq!(held, [ClaimResult::Held { low_water: Millis(0) }]);
        let a = revision(&next, "a").await;
        let b = revision(&next, "b").await;
        assert!(a >= last, "{last} was acknowledged, {a} is stored");
        assert!(a <= last + 1 && a == b, "commits are atomic: {a}, {b}, {last}");
        assert_eq!(sequences(&next).await, (1..=a).collect::<Vec<_>>(), "one row for each turn");
    }
}

on_each!(a_killed_process_keeps_its_commits_and_is_taken_over_at_once,);
