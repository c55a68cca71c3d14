//! Tests `callboard export`: its filters, its order, and resuming it.

use callboard_proto::{control::v1::Role, types::v1::Durability};
use callboard_tests::local::{ScriptedHost, caller::actor, host::definition};
use callboard_types::limits;

use super::{KEY, Operator, line, shop, state_of, stores};
use crate::access::{ADMIN, key_for, node_with_auth};

/// Returns export lines with every form of state, and more lines than fit in one page or batch.
pub(super) fn varied() -> String {
    let mut lines = vec![
        line("Cart", "A", r#""state":{"z": 1.10,"a":12345678901234567890123,"é":"\u00e9"}"#),
        line("Cart", "a", r#""tags":{"a":"","b":"\u0000"},"state":null"#),
        line("Cart", "a ", r#""contentType":"application/json; version=2","state":[]"#),
        line(
            "Cart",
            "b",
            r#""contentType":"application/protobuf","typeUrl":"x.Y","stateBase64":"AP8K""#,
        ),
        line("Cart", "c", r#""contentType":"application/json","stateBase64":"ewp9""#),
        line("Cart", "d", r#""contentType":"application/json","stateBase64":"MSA=""#),
        line("Cart", "e", r#""contentType":"odd/\u0000","stateBase64":"""#),
        line("Cart", "f", r#""tags":{"state":"none"}"#),
        line("Cart", "g", &state_of(limits::STATE_BYTES_MAX)),
    ];
    lines.extend((0..2_100).map(|n| line("Cart", &format!("n{n:04}"), &format!(r#""state":{n}"#))));
    lines.extend([line("Cart", r"é\n/🛒", r#""state":1"#), line("Draft", "a", r#""state":2"#)]);
    lines.concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_pass_through_every_kind_of_store_byte_for_byte_and_in_order() {
    let expected = varied();
    let mut lines: String = expected.split_inclusive('\n').rev().collect();
    for (store, keys) in stores().await.iter().zip([KEY, ""].into_iter().cycle()) {
        let (mut node, operator) = shop(store, keys).await;
        operator.import(&lines).await;
        lines = operator.ok("export").await;
        assert!(lines == expected, "{store}: {:.900}", lines);
        let stored = node.caller().await.state(actor("Cart", "b")).await.expect("it is there");
        assert_eq!(stored.state.expect("a state").data[..], [0, 255, 10]);
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_has_the_actors_that_meet_every_condition() {
    let (node, operator) = shop("", "").await;
    let mut host = ScriptedHost::connect(node.channel().await, 1).await;
    host.register("eu", vec![definition("Cart", Durability::Durable, &["add"])])
        .await
        .expect("registered");
    let lines = [
        // This actor fills a page by itself, so a tag search gets a page with no matches.
        line("Cart", "a", &state_of(limits::PAGE_BYTES)),
        line("Cart", "a%1", r#""tags":{"of":"x","vip":"a=b"}"#),
        line("Cart", "ab", r#""tags":{"of":"y"}"#),
        line("Draft", "ab", r#""tags":{"of":"x"}"#),
        line("Cart", "ab", r#""tags":{"of":"y"}"#).replace("default", "eu"),
    ];
    operator.import(&lines[..4].concat()).await;
    operator.fails("import in --system eu", 2, &["line 1", "--into-system"]).await;
    operator.ok("import in --tag of=y --into-system eu").await;
    let cases: [(&str, &[usize]); 7] = [
        ("--type Draft", &[3]),
        ("--prefix a%", &[1]),
        ("--key ab --key a%1 --key none", &[1, 2, 3]),
        ("--tag of=x", &[1, 3]),
        ("--tag of=x --tag vip=a=b", &[1]),
        ("--all-systems --type Cart --key ab", &[2, 4]),
        ("--system eu", &[4]),
    ];
    for (options, wanted) in cases {
        let wanted: String = wanted.iter().map(|at| lines[*at].as_str()).collect();
        assert_eq!(operator.ok(&format!("export {options}")).await, wanted, "{options}");
    }
    operator.fails("export out --type Crat", 3, &["Crat"]).await;
    assert!(!operator.path("out.part").exists());
    operator.fails("export --system ue", 3, &["ue"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_export_resumes_after_its_last_complete_line() {
    let (node, operator) = shop("", "").await;
    let lines = ["a", "b", "c"].map(|key| line("Cart", key, r#""state":1"#)).concat();
    operator.import(&lines).await;
    let export = "export out --type Cart --type Late";
    operator.fails(export, 3, &["Late", "--resume"]).await;
    assert!(!operator.path("out").exists(), "a partial export must not have the final file name");
    operator.write("out.part", &operator.read("out.part")[..lines.len() / 2]);
    node.host(definition("Late", Durability::Durable, &["add"])).await;
    let late = line("Late", "a", r#""state":1"#);
    operator.import(&late).await;
    operator.ok("actors delete Cart/a").await;
    operator.fails(export, 2, &["--resume"]).await;
    operator.fails("export out --resume", 2, &["different options"]).await;
    operator.ok(&format!("{export} --resume")).await;
    assert_eq!(String::from_utf8(operator.read("out")), Ok(lines + &late));
    operator.fails(export, 2, &["exists"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_about_single_keys_hold_for_actors_in_bulk() {
    let node = node_with_auth().await;
    let mut host = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    let cart = definition("Cart", Durability::Durable, &["add"]);
    host.register("default", vec![cart]).await.expect("registered");
    let mut operator =
        Operator { token: key_for(&node, Role::Admin).await, ..Operator::at(&node.address()) };
    let lines = ["a", "vip"].map(|key| line("Cart", key, r#""state":1"#));
    operator.import(&lines.concat()).await;
    let token = operator.ok("keys create clerk --role operator -o name").await;
    operator.ok("access deny key:clerk operator Cart/vip").await;
    token.trim().clone_into(&mut operator.token);
    assert_eq!(operator.ok("export --type Cart --prefix a").await, lines[0]);
    for command in [
        "export --type Cart",
        "export --type Cart --prefix v",
        "export --type Cart --key vip",
        "purge --type Cart --key vip -y",
        "backup --full all",
    ] {
        operator.fails(command, 7, &[]).await;
    }
    operator.fails("import in", 7, &["line 2:"]).await;
}
