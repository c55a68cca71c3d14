//! Tests `callboard schedule`. An update must not drop options silently, and a mistyped action must produce a warning.

use callboard_proto::control::v1::{
    GetScheduleRequest, ScheduleSpec, schedule_spec::When,
    schedules_service_client::SchedulesServiceClient,
};
use callboard_proto::types::v1::Durability;
use callboard_tests::local::host::definition;

use crate::{node::Node, shell::Shell};

/// Runs `callboard schedule …`, which must succeed, and returns its stderr.
#[track_caller]
fn schedule(shell: &Shell, line: &str) -> String {
    let words: Vec<_> = ["schedule"].into_iter().chain(line.split(' ')).collect();
    let (exit, _, stderr) = shell.run(&words);
    assert_eq!(exit, Some(0), "{line}: {stderr}");
    stderr
}

async fn spec(shell: &Shell) -> ScheduleSpec {
    let request = GetScheduleRequest { system: String::new(), name: "poll".into() };
    let answer = SchedulesServiceClient::new(shell.channel().await).get_schedule(request).await;
    answer.expect("it exists").into_inner().schedule.and_then(|it| it.spec).expect("it has a spec")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_update_keeps_every_option_that_it_neither_gives_nor_clears() {
    let shell = Shell::start();
    assert!(schedule(&shell, "list").starts_with("no schedules in"));
    schedule(
        &shell,
        "create poll Feed/1 poll --cron @daily --zone Europe/Berlin -d 7 --metadata a=1 --jitter 5s --times 9 \
         --from 2090-01-01T00:00:00Z --until 2099-01-01T00:00:00Z --overlap queue --catch-up 1h",
    );
    assert!(schedule(&shell, "list --prefix x").contains("begins with \"x\""));
    let mut expected =
        ScheduleSpec { when: Some(When::Cron("@weekly".into())), ..spec(&shell).await };
    let stderr = schedule(&shell, "update poll Feed/1 poll --cron @weekly");
    assert!(stderr.contains("keeps its argument"), "{stderr}");
    assert_eq!(spec(&shell).await, expected);

    schedule(
        &shell,
        "update poll Feed/1 poll --cron @weekly --times 3 --metadata b=2 --clear data,until",
    );
    expected.metadata.insert("b".into(), "2".into());
    expected = ScheduleSpec { max_firings: 3, argument: None, ends_at_ms: 0, ..expected };
    assert_eq!(spec(&shell).await, expected);

    schedule(&shell, "update poll Feed/1 poll --cron @weekly --jitter 0s --catch-up 0s");
    expected = ScheduleSpec { jitter_ms: 0, catchup_window_ms: 0, ..expected };
    assert_eq!(spec(&shell).await, expected);

    let stderr = schedule(&shell, "update poll Feed/1 poll --every 1h -q");
    assert!(stderr.contains("Europe/Berlin is removed"), "{stderr}");

    schedule(&shell, "update poll Feed/1 poll --every 1h --clear all");
    let cleared = spec(&shell).await;
    schedule(&shell, "create poll Feed/1 poll --every 1h --replace");
    assert_eq!((cleared.max_firings, cleared), (0, spec(&shell).await));
}

#[test]
fn an_update_that_moves_the_next_run_warns_and_says_how_to_keep_it() {
    for every in ["1d", "1month"] {
        let shell = Shell::start();
        let next =
            || shell.json(&["schedule", "get", "poll"])["nextMs"].as_i64().expect("a time") / 1_000;
        schedule(&shell, &format!("create poll Feed/1 poll --every {every} -d 5"));
        let before = next();
        let update = format!("update poll Feed/1 poll --every {every} -d 6");
        let stderr = schedule(&shell, &format!("{update} -q"));
        let (_, from) = stderr.split_once("repeat the command with ").expect(&stderr);
        let stderr =
            schedule(&shell, &format!("{update} {}", from.lines().next().expect("an option")));
        assert!(!stderr.contains("starts again"), "{stderr}");
        assert_eq!(next(), before);
    }
}

#[test]
fn a_caller_who_may_not_read_a_schedule_is_warned_that_an_update_replaces_it() {
    const ADMIN: &str = "the-key-of-the-admin-of-this-test";
    let node = Node::with(|command| {
        command
            .env("CALLBOARD__ACCESS__REQUIRED", "true")
            .env("CALLBOARD__ACCESS__ADMIN_KEY", ADMIN);
    });
    let run = |token: &str, line: &str| {
        let output = node
            .callboard(&["--token", token].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
        (text(&output.stdout), text(&output.stderr))
    };
    let (key, _) = run(ADMIN, "keys create web --role caller -o name");
    run(&key, "schedule create poll Feed/1 poll -d 7 --every 1h");
    let (_, stderr) = run(&key, "schedule update poll Feed/1 poll --every 2h -q");
    assert!(stderr.starts_with("warning:") && stderr.contains("argument"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_schedule_for_an_unknown_action_or_type_gets_a_warning() {
    let shell = Shell::start();
    let _host = shell.host(definition("Report", Durability::Durable, &["run"])).await;
    for verb in ["create --replace", "update"] {
        let stderr = |call: &str| {
            schedule(
                &shell,
                &format!("{verb} nightly {call} --every 1h --from 2090-01-01T00:00:00Z"),
            )
        };
        assert!(
            stderr("Report/1 runn")
                .contains("warning: type Report has no action \"runn\" (it has: run)")
        );
        assert!(stderr("Repord/1 run").contains("warning: system default has no type Repord"));
        assert!(!stderr("Report/1 run").contains("warning"));
    }
}
