//! Tests `callboard query`, `indexes`, `projections` and `actors log`.

use std::process::Stdio;

use callboard_proto::{
    host::v1::Workflow,
    types::v1::{Durability, IndexDefinition, QueryDefinition, SourceDefinition},
};
use callboard_tests::{
    TIMEOUT,
    local::{Definition, LocalNode, ScriptedHost, host::definition},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use crate::data::{Operator, line};

const CHEAP: &str = "SELECT price, _key FROM Lot WHERE price <= :most ORDER BY price";

fn lots() -> Definition {
    Definition {
        shards: 4,
        indexes: vec![IndexDefinition { name: "byPrice".into(), fields: "price".into() }],
        queries: vec![QueryDefinition {
            name: "cheap".into(),
            sql: CHEAP.into(),
            ..Default::default()
        }],
        ..definition("Lot", Durability::Durable, &["set"])
    }
}

/// Serves `set`, whose argument becomes the state and a log entry.
async fn serve_lots(node: &LocalNode) {
    node.host(lots()).await.serve(|turn, _| {
        let argument = turn.payload.clone().unwrap_or_default();
        let state = String::from_utf8(argument.data.to_vec()).ok();
        ("0".into(), state, Some(Workflow { log: vec![argument], ..Workflow::default() }))
    });
}

/// Starts a node with the lots l1 to l5, whose prices are 1 to 5. No host is connected.
async fn auction() -> (LocalNode, Operator) {
    // The port must stay free while a test restarts the node.
    let node = LocalNode::start_with(|config| {
        config.listen.gateway.set_port(callboard_tests::ports::free());
    })
    .await;
    node.host(lots()).await.close().await;
    let operator = Operator::at(&node.address());
    let lot =
        |n| line("Lot", &format!("l{n}"), &format!(r#""state":{{"price":{n},"seller":"7"}}"#));
    operator.import(&(1..=5).map(lot).collect::<String>()).await;
    operator.ok("indexes list --wait").await;
    (node, operator)
}

async fn notes(operator: &Operator, line: &str) -> String {
    String::from_utf8(operator.run(line).await.stderr).expect("text")
}

/// A command that keeps printing documents.
struct Follower {
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl Follower {
    fn start(operator: &Operator, line: &str) -> Self {
        let mut command = Command::new(crate::node::callboard());
        command.args(["--server", &operator.server, "-o", "jsonl"]).args(line.split(' '));
        let mut child = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it runs");
        Self { lines: BufReader::new(child.stdout.take().expect("piped")).lines(), _child: child }
    }

    async fn next(&mut self) -> Value {
        let line = tokio::time::timeout(TIMEOUT, self.lines.next_line()).await.expect("in time");
        serde_json::from_str(&line.expect("text").expect("the command runs")).expect("JSON")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_and_ad_hoc_queries_are_read_page_by_page() {
    let (_node, operator) = auction().await;
    operator.write("q", format!("\u{feff}-- cheap lots\r{CHEAP};\r\n"));
    for query in ["query Lot cheap -p most=3", r#"query @q -d {"most":3}"#] {
        let query = format!("{query} --page-size 2");
        assert_eq!(operator.ok(&query).await, "price  key\n1      l1\n2      l2\n");
        let note = notes(&operator, &query).await;
        let cursor = note.split_once("--cursor ").expect("a note").1.trim().trim_matches('\'');
        let rest = operator.json(&format!("{query} --cursor {cursor}")).await;
        assert_eq!(rest["rows"], json!([{ "price": 3, "key": "l3" }]));
        assert_eq!(
            operator.ok(&format!("{query} --all -o name")).await,
            "Lot/l1\nLot/l2\nLot/l3\n"
        );
        assert_eq!(operator.ok(&format!("{query} --all")).await.lines().count(), 4);
    }
    operator.fails("query - -p most=3 --cursor stale < q", 1, &["INVALID_CURSOR"]).await;
    operator.fails("query Lot cheap -p most=1 -p most=2", 2, &["twice"]).await;
    operator.fails("query Lot set", 3, &["declares no query"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_shows_its_plan_and_runs_as_another_principal() {
    let (_node, operator) = auction().await;
    let plan = notes(&operator, "query Lot cheap -p most=3 --explain").await;
    assert!(plan.contains("reads actors through index byPrice (price); used 3"), "{plan}");
    let list = operator.json("query Lot cheap -p most=9 --list-size 4 --explain").await;
    assert_eq!(
        (list["rows"][3]["key"].as_str(), list["plan"]["sorts"].as_bool()),
        (Some("l4"), Some(false))
    );
    operator.write("q", "SELECT COUNT(*) FROM Lot WHERE seller = :subject");
    for (principal, count) in [("jwt:7", 5), ("jwt:8", 0)] {
        let page = operator.json(&format!("query @q --scan --as {principal}")).await;
        assert_eq!(page["rows"][0]["count"], count);
    }
    operator.fails("query @q --scan --as ada", 1, &["such as jwt:ada"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_protobuf_query_pages_with_its_own_fields() {
    let node = LocalNode::start().await;
    let operator = Operator::at(&node.address());
    operator.write(
        "lots.proto",
        "syntax = 'proto3';
        message Ask { int32 most = 1; int32 page_size = 2; string page_token = 3; }
        message Row { string key = 1; int32 price = 2; }
        message Page { repeated Row changes = 1; string next_page_token = 2; }",
    );
    let mut compiler = protox::Compiler::new([operator.path("")]).expect("a compiler");
    let descriptors = compiler.open_file("lots.proto").expect("valid").encode_file_descriptor_set();
    let mut typed = lots();
    (typed.queries[0].input_type, typed.queries[0].output_type) = ("Ask".into(), "Page".into());
    let mut host = ScriptedHost::connect(node.channel().await, 1).await;
    host.register_with("default", vec![typed], descriptors).await.expect("registered");
    operator
        .import(&["a", "b"].map(|key| line("Lot", key, r#""state":{"price":1}"#)).concat())
        .await;
    assert_eq!(
        operator.ok("query Lot cheap -p most=1 --page-size 1 --all -o name").await,
        "Lot/a\nLot/b\n"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn numbers_keep_their_digits_and_text_cannot_control_the_terminal() {
    let (_node, operator) = auction().await;
    operator
        .import(&line(
            "Lot",
            "x",
            r#""state":{"price":9007199254740993.25,"title":"\u001b[2J\nx"}"#,
        ))
        .await;
    operator.write("q", "SELECT price, title FROM Lot WHERE price = :price");
    for format in ["table", "json", "jsonl"] {
        let text = operator.ok(&format!("query @q -p price=9007199254740993.25 -o {format}")).await;
        assert!(text.contains("9007199254740993.25") && text.contains(r"[2J\nx"), "{text}");
        assert!(!text.contains('\u{1b}'), "{text:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_and_partial_pages_say_what_to_do() {
    let (_node, operator) = auction().await;
    operator.write("q", "SELECT * FROM Lot\r\nWHERE price < )");
    operator.fails("query @q", 1, &["\n  | WHERE price < )\n  |               ^"]).await;
    operator.write("q", "SELECT _key FROM Lot WHERE seller = :seller");
    operator.fails("query @q -p seller=ann", 6, &["INDEX_REQUIRED", "--scan"]).await;
    let scan = r#"query @q -p seller="7" --scan --scan-budget 2 -o name"#;
    assert!(notes(&operator, scan).await.contains("partial"));
    assert_eq!(operator.ok(&format!("{scan} --all")).await.lines().count(), 5);
    assert!(notes(&operator, "query @q -p seller=8 --scan").await.contains("sent as a number"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_query_and_a_followed_log_continue_after_a_restart() {
    let (mut node, operator) = auction().await;
    serve_lots(&node).await;
    let mut watch = Follower::start(&operator, "query Lot cheap -p most=5 --watch");
    let mut log = Follower::start(&operator, "actors log Lot/l1 --follow");
    assert_eq!(watch.next().await["rows"][0]["key"], "l1");
    for (position, price) in [(1, 4), (2, 9), (3, 0)] {
        if position == 3 {
            node.restart().await;
            serve_lots(&node).await;
        }
        operator.ok(&format!(r#"invoke Lot/l1 set -d {{"price":{price}}}"#)).await;
        assert_eq!(
            watch.next().await["rows"],
            operator.json("query Lot cheap -p most=5").await["rows"]
        );
        let entry = log.next().await;
        assert!(entry["position"] == position && entry["value"]["price"] == price, "{entry}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_read_from_either_end() {
    let (_node, operator) = auction().await;
    let entry = |at| {
        line("Lot", "a", &format!(r#""logEntry":{{"position":{at},"timeMs":1,"value":null}}"#))
    };
    let entries: String = (11..=1_200).map(entry).collect();
    operator.import(&(line("Lot", "a", r#""state":{},"logPosition":1200"#) + &entries)).await;
    for (flags, expected) in [
        ("-q", 11..=110),
        ("--limit 5000", 11..=1_200),
        ("--after 20 --before 23", 21..=22),
        ("--tail 1100", 101..=1_200),
        ("--tail 2 --before 50", 48..=49),
        ("--tail 3 --follow --limit 2", 1_198..=1_199),
    ] {
        let expected: String = expected.map(|at| format!("{at}\n")).collect();
        assert_eq!(
            operator.ok(&format!("actors log Lot/a -o name {flags}")).await,
            expected,
            "{flags}"
        );
    }
    let note = notes(&operator, "actors log Lot/a").await;
    assert!(note.contains("1 to 10") && note.contains("--after 110"), "{note}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_are_listed_and_pruned() {
    let (node, operator) = auction().await;
    assert!(operator.ok("indexes list").await.contains(CHEAP));
    let indexes = vec![IndexDefinition { name: "bySeller".into(), fields: "seller".into() }];
    let _host = node.host(Definition { indexes, queries: Vec::new(), ..lots() }).await;
    let listed = operator.json("indexes list Lot --wait").await;
    assert!(listed["items"][0]["ready"] == true && listed["items"][1]["ready"] == true, "{listed}");
    operator.ok("indexes prune Lot").await;
    assert_eq!(operator.ok("indexes list -o name").await, "bySeller\n");
    operator.fails("indexes list Lto --wait", 3, &["Lto"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_projection_is_awaited_and_rebuilt_only_after_confirmation() {
    let (node, operator) = auction().await;
    let host = async |key: &str| {
        let source = SourceDefinition {
            r#type: "Lot".into(),
            action: "onLot".into(),
            key: key.into(),
            ..Default::default()
        };
        node.host(Definition {
            sources: vec![source],
            shards: 4,
            ..definition("Seller", Durability::Durable, &["onLot"])
        })
        .await
    };
    host("price").await.close().await;
    host("seller").await.answer_all(|_, state| {
        let count: u32 = state.and_then(|state| state.parse().ok()).unwrap_or(0);
        ("0".into(), Some((count + 1).to_string()))
    });
    operator.fails("projections rebuild Seller", 2, &["deletes all Seller", "--yes"]).await;
    operator.fails("projections list --wait", 6, &["needs rebuild"]).await;
    assert_eq!(operator.json("projections rebuild Seller --yes").await["action"], "rebuilding");
    assert!(operator.ok("projections list Seller --wait").await.contains("up to date"));
    assert_eq!(operator.json("projections prune Seller").await["action"], "pruned");
    assert_eq!(operator.json("projections accept Seller").await["action"], "accepted");
    assert_eq!(operator.ok("export --type Seller").await, line("Seller", "7", r#""state":5"#));

    // An import must not add the exported total to the total that the imported lot causes.
    let seller = line("Seller", "8", r#""state":1"#);
    let lot = line("Lot", "x", r#""state":{"seller":"8"},"logPosition":1"#)
        + &line("Lot", "x", r#""logEntry":{"position":1,"timeMs":1,"value":1}"#);
    operator.write("in", format!("{seller}{lot}"));
    assert_eq!(operator.json("import in").await["skipped"], 1);
    operator.ok("projections list --wait").await;
    assert_eq!(operator.ok("export --key 8 --key x").await, lot + &seller);
    assert_eq!(operator.json("import in --type Seller").await["unchanged"], 1);
    operator.fails("projections list Lot", 3, &["Lot"]).await;
}
