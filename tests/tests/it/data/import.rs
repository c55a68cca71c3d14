//! Tests `callboard import`: file encodings, conflicts with existing actors, and the behaviour of imported actors.

use callboard_proto::types::v1::{ChannelSubscription, Deliver, Durability, TimerDefinition};
use callboard_tests::local::{
    caller::actor,
    flow::serve_workflows,
    host::{counter, definition},
};
use callboard_types::limits;

use super::{line, shop, state_of, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_read_the_same_however_it_was_saved() {
    let (_node, operator) = shop("", "").await;
    let plain = line("Cart", "a", r#""state":"é""#) + &line("Cart", "b", r#""state":2"#);
    operator.import(&plain).await;
    for saved in [
        format!("\u{feff}{plain}"),
        plain.replace('\n', "\r\n"),
        plain.replace('\n', " \n\n\u{feff}"),
        plain.trim_end().to_owned(),
        plain.replace(r#""system":"default","#, "").replace(':', ": "),
    ] {
        operator.write("in", &saved);
        assert_eq!(operator.json("import - < in").await["unchanged"], 2, "{saved}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_line_is_named_with_its_cause_and_nothing_of_its_file_is_imported() {
    let (_node, operator) = shop("", "").await;
    let good = line("Cart", "é", r#""state":1"#);
    let cart = |rest: &str| line("Cart", "b", rest);
    let cases = [
        (good[..good.len() - 2].to_owned(), 2, "truncated"),
        (good.replace("Cart", "Crat"), 3, "Crat"),
        (good.replace("Cart", "Mood"), 1, "volatile"),
        (good.replace('é', r"\u0000"), 1, "NUL"),
        (format!("[{}]", good.trim()), 2, "not a JSON object"),
        (cart(r#""State":1"#), 2, "unknown field `State`"),
        (cart(r#""contentType":"a/b","state":1"#), 2, "use `stateBase64`"),
        (cart(r#""contentType":"a/b","stateBase64":"?""#), 2, "not valid base64"),
        (cart(&state_of(limits::STATE_BYTES_MAX + 1)), 6, "over the limit"),
        (cart(&state_of(limits::MESSAGE_BYTES_MAX)), 2, "too long"),
    ];
    for (bad, code, cause) in cases {
        // Repeat the valid line. A repeated key starts a new batch, which puts the invalid line in the second batch.
        operator.write("in", format!("{good}{good}\n{bad}"));
        operator.fails("import in", code, &["in, line 4:", cause]).await;
    }
    let wide: Vec<u8> =
        format!("\u{feff}{good}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, cause) in
        [(&wide[..], "UTF-16"), (b"{\"\xe9\"}\n", "Latin-1"), (b"{\"\xc3", "truncated")]
    {
        operator.write("in", bytes);
        operator.fails("import in", 2, &["line 1:", cause]).await;
    }
    operator.write("in", good);
    assert_eq!(operator.json("import in --dry-run").await["actors"], 1);
    assert_eq!(operator.ok("export").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_actor_that_exists_is_overwritten_only_on_request_and_goes_on_from_there() {
    let (node, operator) = shop("", "").await;
    for (name, durability) in [("Cart", Durability::Durable), ("Draft", Durability::Snapshot)] {
        node.host(definition(name, durability, &["add", "total?"])).await.answer_all(counter);
        let add =
            async || operator.json(&format!("invoke {name}/b add -d 1")).await["reply"].clone();
        add().await;
        let lines = [("a", 5), ("b", 10), ("b", 20)]
            .map(|(key, n)| line(name, key, &format!(r#""state":{n}"#)));
        operator.write("in", lines.concat());
        operator.fails("import in", 6, &["line 2:", "/b already exists", "--from-line 2"]).await;
        let counts = operator.json("import in --on-conflict skip").await;
        assert!(counts["unchanged"] == 1 && counts["skipped"] == 2, "{counts}");
        assert_eq!(add().await, 2);
        let counts = operator.json("import in --on-conflict replace --from-line 2").await;
        assert!(counts["actors"] == 2 && counts["replaced"] == 2, "{counts}");
        assert_eq!(add().await, 21);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_actor_stays_inactive_until_used_and_then_runs_init_channels_and_timers() {
    let (node, operator) = shop("", "").await;
    let mut lively = definition("Log", Durability::Durable, &["init", "note", "tick"]);
    lively.timers = vec![TimerDefinition { action: "tick".into(), interval_ms: 10 }];
    lively.subscriptions = vec![ChannelSubscription {
        channel: "news".into(),
        action: "note".into(),
        deliver: Deliver::Every.into(),
    }];
    serve_workflows(node.host(lively).await);
    let given = line("Log", "a", r#""state":7"#);
    operator.import(&given).await;
    let rests = async || {
        operator.json("types list").await["items"]
            .as_array()
            .expect("a list")
            .iter()
            .all(|one| one["active"] == 0)
    };
    until("the actor is deactivated", &rests).await;
    assert_eq!(operator.ok("export").await, given);
    operator.ok("publish news -d 42").await;
    let caller = node.caller().await;
    // Each turn appends its argument and a comma.
    until("the actor has received the message and a timer tick", async || {
        let stored = caller.state(actor("Log", "a")).await.expect("it is there");
        stored.state.expect("a state").data.starts_with(b"7,42,,")
    })
    .await;
    operator.ok("purge --key a --yes").await;
    until("the actor is deactivated again", &rests).await;
    assert_eq!(operator.ok("export").await, "", "its timer or its init brought it back");
}
