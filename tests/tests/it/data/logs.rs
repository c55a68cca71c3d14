//! Tests the export and import of actors' logs.

use std::ops::RangeInclusive;

use callboard_proto::types::v1::{Durability, LogSettings};
use callboard_tests::local::{Definition, host::definition};
use callboard_types::limits;

use super::{KEY, line, shop};

fn entry(key: &str, position: u64, value: &str) -> String {
    line(
        "Cart",
        key,
        &format!(r#""logEntry":{{"position":{position},"timeMs":1700000000000,{value}}}"#),
    )
}

/// Returns the lines of an actor whose entries are these numbers, starting at the position `first`.
fn cart(key: &str, first: u64, values: RangeInclusive<u64>) -> String {
    let last = first + values.end() - values.start();
    let entries =
        (first..).zip(values).map(|(at, value)| entry(key, at, &format!(r#""value":{value}"#)));
    line("Cart", key, &format!(r#""state":1,"logPosition":{last}"#)) + &entries.collect::<String>()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logs_of_many_pages_round_trip_byte_for_byte() {
    let (_node, operator) = shop("", KEY).await;
    let large = format!(r#""value":"{}""#, "x".repeat(limits::LOG_ENTRY_BYTES_MAX - 2));
    let actors = [
        cart("a", 41, 1..=2_500),
        line("Cart", "b", r#""state":1"#),
        line("Cart", "c", r#""logPosition":9"#)
            + &entry("c", 1, r#""value":null"#)
            + &entry("c", 2, r#""value":{"z": 9007199254740993.10}"#)
            + &entry("c", 3, r#""contentType":"a/b","typeUrl":"t","valueBase64":"AP8=""#)
            + &(4..=9).map(|at| entry("c", at, &large)).collect::<String>(),
    ];
    operator.write("in", actors.concat());
    assert_eq!(operator.json("import in --key b").await["logEntries"], 0);
    let counts = operator.json("import - < in").await;
    assert!(counts["created"] == 2 && counts["logEntries"] == 2_509, "{counts}");
    operator.write("in", actors.concat().replace(": ", ":"));
    for flags in ["", " --on-conflict replace"] {
        let counts = operator.json(&format!("import in{flags}")).await;
        assert!(counts["unchanged"] == 3 && counts["logEntries"] == 0, "{counts}");
    }
    assert!(operator.ok("export").await == actors.concat(), "the export differs");
    assert_eq!(operator.ok("export --key a --no-logs").await, line("Cart", "a", r#""state":1"#));
    operator.ok("purge --type Cart --yes").await;
    assert_eq!(operator.ok("export").await, "");
    assert_eq!(operator.ok("actors log Cart/c -o name").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_continues_an_equal_log_and_replaces_another_only_on_request() {
    let (_node, operator) = shop("", "").await;
    operator.import(&cart("a", 1, 1..=1_500)).await;
    let late_difference = cart("a", 1, 1..=1_500).replace(r#""value":1499"#, r#""value":0"#);
    for other in [late_difference, cart("a", 1, 1..=1_499), cart("a", 1, 7..=9)] {
        operator.write("in", other);
        operator.fails("import in", 6, &["line 1:", "different log"]).await;
        assert_eq!(operator.json("import in --on-conflict skip").await["skipped"], 1);
    }
    assert_eq!(operator.json("import - --on-conflict replace < in").await["replaced"], 1);
    operator.write("in", cart("a", 1, 7..=12));
    assert_eq!(operator.json("import in").await["logEntries"], 3);
    assert_eq!(operator.ok("export").await, cart("a", 1_501, 7..=12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_continues_after_retention_has_removed_the_first_entries() {
    let (node, operator) = shop("", "").await;
    let log = Some(LogSettings { max_entries: 3, ..LogSettings::default() });
    let _host =
        node.host(Definition { log, ..definition("Short", Durability::Durable, &["add"]) }).await;
    for (last, written) in [(10, 10), (10, 0), (12, 2)] {
        operator.write("in", cart("a", 1, 1..=last).replace("Cart", "Short"));
        assert_eq!(operator.json("import in").await["logEntries"], written);
    }
    assert_eq!(operator.ok("export").await, cart("a", 10, 10..=12).replace("Cart", "Short"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_log_is_refused_with_its_line() {
    let (_node, operator) = shop("", "").await;
    let whole = cart("a", 1, 1..=3);
    let lines: Vec<_> = whole.split_inclusive('\n').collect();
    for (text, expected) in [
        (lines[..3].concat(), ["line 3:", "truncated"]),
        (whole.replacen("1700", "1701", 1), ["line 3:", "cannot decrease"]),
        (lines[1..].concat(), ["line 1:", "does not follow"]),
        (whole.replace(lines[2], ""), ["line 3:", "consecutive"]),
        (whole.replace(lines[2], &entry("b", 2, r#""value":2"#)), ["line 3:", "reordered"]),
        (whole.replace(r#","value":2"#, ""), ["line 3:", "no `value`"]),
    ] {
        operator.write("in", text);
        operator.fails("import - < in", 2, &expected).await;
    }
    assert_eq!(operator.ok("export").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_that_stopped_inside_a_log_resumes_at_its_actor() {
    let (node, operator) = shop("", "").await;
    let lines = cart("a", 1, 1..=2) + &cart("b", 1, 1..=20);
    operator.import(&lines).await;
    let export = "export out --type Cart --type Late --resume";
    operator.fails(export, 3, &["Late"]).await;
    operator.write("out.part", &operator.read("out.part")[..lines.len() / 2]);
    node.host(definition("Late", Durability::Durable, &["add"])).await;
    operator.ok("actors delete Cart/a").await;
    operator.ok(export).await;
    assert_eq!(String::from_utf8(operator.read("out")), Ok(lines));
}
