//! Tests `callboard types check`, which finds states that a new host version cannot read, and `callboard types remove`.

use std::{path::Path, process::Command, sync::Arc};

use callboard_proto::types::v1::{Durability, Kind};
use callboard_tests::local::{
    Definition, ScriptedHost, connect,
    host::{counter, definition, state_of},
};

use crate::shell::Shell;

fn counters() -> Definition {
    definition("Counter", Durability::Durable, &["add", "total?"])
}

/// Returns a shell script that writes its node's address to a FIFO and then sleeps. The test connects to that address
/// as the host.
fn program(folder: &Path) -> String {
    let pipe = folder.join("address");
    let made = Command::new("mkfifo").arg(&pipe).status().expect("mkfifo runs");
    assert!(made.success());
    format!("echo $CALLBOARD_SERVER >{}; exec sleep 600", pipe.display())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn states_that_a_next_version_cannot_read_are_listed_before_it_is_deployed() {
    let shell = Arc::new(Shell::start());
    shell.host(counters()).await.answer_all(counter);
    for (key, amount) in [("a", "1"), ("b", "2"), ("c", "3"), ("d", "2")] {
        shell.json(&["invoke", &format!("Counter/{key}"), "add", "-d", amount]);
    }
    for (sample, expected) in [("1000", vec!["Counter/b", "Counter/d"]), ("0", Vec::new())] {
        let folder = tempfile::tempdir().expect("a folder");
        let script = program(folder.path());
        let checking = {
            let shell = Arc::clone(&shell);
            tokio::task::spawn_blocking(move || {
                let check = ["types", "check", "Counter", "--sample", sample, "-o", "name", "--"];
                shell.run(&[&check[..], &["sh", "-c", &script]].concat())
            })
        };
        // Keep the host connected until the check has finished.
        let address = tokio::fs::read_to_string(folder.path().join("address")).await;
        let address = address.expect("written").trim().parse().expect("an address");
        let mut next = ScriptedHost::connect(connect(address).await, 3).await;
        next.register("default", vec![counters()]).await.expect("taken");
        if !expected.is_empty() {
            for _ in 0..4 {
                let run = next.run().await;
                let turn = &run.turns[0];
                assert_eq!((turn.action.as_str(), turn.read_only), ("$check", true));
                match state_of(&run).as_deref() {
                    Some("2") => next.fail(turn, "STATE_UNREADABLE").await,
                    _ => next.reply(turn, "", None).await,
                }
            }
        }
        let (exit, names, stderr) = checking.await.expect("it ends");
        assert_eq!(names.lines().collect::<Vec<_>>(), expected, "{stderr}");
        assert_eq!(exit, Some(i32::from(!expected.is_empty())), "{stderr}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_unused_type_is_removed_and_its_name_can_be_reused() {
    let shell = Arc::new(Shell::start());
    let mut host = shell.host(counters()).await;
    let remove = ["types", "remove", "Counter"];
    let refused = (Some(6), "INCOMPATIBLE_TYPE".to_owned());
    assert_eq!(shell.fails(&remove), refused, "a host offers it");
    let adding = {
        let shell = Arc::clone(&shell);
        tokio::task::spawn_blocking(move || shell.run(&["invoke", "Counter/a", "add"]))
    };
    let turn = host.turn().await;
    host.reply(&turn, "1", Some("1")).await;
    assert_eq!(adding.await.expect("it ends").0, Some(0));
    host.session.finish();
    while host.next().await.is_some() {}
    assert_eq!(shell.fails(&remove), refused, "the type has a stored actor");
    shell.stderr_of(&["actors", "delete", "Counter/a"]);
    let named = Definition { kind: Kind::Named.into(), ..counters() };
    let mut other = ScriptedHost::connect(shell.channel().await, 10).await;
    other.register("default", vec![named.clone()]).await.expect_err("the kind is fixed");
    let stderr = shell.stderr_of(&remove);
    assert!(stderr.contains("its name can be reused"), "{stderr}");
    assert_eq!(shell.fails(&["types", "describe", "Counter"]).1, "UNKNOWN_TYPE");
    other.register("default", vec![named]).await.expect("the name is free");
    other.answer_all(counter);
    assert_eq!(shell.json(&["invoke", "Counter", "add", "-d", "7"])["reply"], 7);
}
