//! Tests the errors for invalid publish and subscribe requests.

use callboard_proto::{
    gateway::v1::{
        PublishRequest, SubscribeRequest, gateway_service_client::GatewayServiceClient,
        publish_request::Message,
    },
    types::v1::{Deliver, Durability},
};
use callboard_tests::{
    local::caller::{json, now_ms},
    mesh::Mesh,
};
use callboard_transport::status::from_status;
use callboard_types::{ErrorKind, limits};

use super::{news, publish, subscriber_type};

#[tokio::test]
async fn an_invalid_publish_is_rejected_with_the_reason() {
    let mesh = Mesh::start(1).await;
    let modified = |change: fn(&mut PublishRequest)| {
        let mut request = news("1");
        change(&mut request);
        request
    };
    let too_old = now_ms() - limits::OUTCOME_WINDOW_MS - 1_000;
    let cases = [
        (modified(|r| r.channel = String::new()), ErrorKind::InvalidArgument),
        (modified(|r| r.channel = "a\nb".to_owned()), ErrorKind::InvalidArgument),
        (modified(|r| r.channel = "c".repeat(129)), ErrorKind::InvalidArgument),
        (modified(|r| r.request_id = "i".repeat(129)), ErrorKind::InvalidArgument),
        (modified(|r| r.system = "nowhere".to_owned()), ErrorKind::UnknownSystem),
        (
            modified(|r| r.message = Some(Message::Payload(json(&"1".repeat(1024 * 1024 + 1))))),
            ErrorKind::PayloadTooLarge,
        ),
        (
            modified(|r| drop(r.metadata.insert("m".to_owned(), "v".repeat(9_000)))),
            ErrorKind::MetadataTooLarge,
        ),
        (PublishRequest { created_at_ms: too_old, ..news("1") }, ErrorKind::RequestExpired),
        (
            PublishRequest { created_at_ms: now_ms() + 3_600_000, ..news("1") },
            ErrorKind::RequestExpired,
        ),
    ];
    for (request, kind) in cases {
        let error = publish(&mesh, 1, request).await.expect_err("the publish is rejected");
        assert_eq!(error.kind, kind, "{error}");
    }
    let first = news("1");
    publish(&mesh, 1, first.clone()).await.expect("said");
    let other = PublishRequest { request_id: first.request_id, ..news("2") };
    let error = publish(&mesh, 1, other).await.expect_err("another message under the same id");
    assert_eq!(error.kind, ErrorKind::RequestIdReused);
}

#[tokio::test]
async fn a_message_over_the_shard_limit_is_rejected() {
    let mesh = Mesh::start(1).await;
    for number in 0..5 {
        let name = format!("Wide{number}");
        let mut wide = subscriber_type(&name, Durability::Durable, Deliver::Every);
        wide.shards = 4_096;
        let _session = mesh.host(1, wide).await;
    }
    let error = publish(&mesh, 1, news("1")).await.expect_err("too wide");
    assert_eq!(error.kind, ErrorKind::QuotaExceeded);
    let limit = limits::BROADCAST_SHARDS_MAX.to_string();
    assert_eq!(error.metadata.get("limit"), Some(&limit));
}

#[tokio::test]
async fn a_publish_times_out_if_a_shard_has_no_owner_and_can_be_retried() {
    let mesh = Mesh::start(2).await;
    let _session =
        mesh.host(1, subscriber_type("Counter", Durability::Durable, Deliver::Every)).await;
    mesh.script().give("Counter", 5, 0);
    let message = PublishRequest { timeout_ms: 300, ..news("1") };
    let error = publish(&mesh, 1, message.clone()).await.expect_err("one shard has no owner");
    assert_eq!(error.kind, ErrorKind::DeadlineExceeded);
    mesh.script().give("Counter", 5, 2);
    let again = PublishRequest { timeout_ms: 10_000, ..message };
    publish(&mesh, 2, again).await.expect("said");
}

#[tokio::test]
async fn an_invalid_subscription_is_rejected() {
    let mesh = Mesh::start(1).await;
    let mut client = GatewayServiceClient::new(mesh.channel(1).await);
    let named =
        |channels: Vec<String>| SubscribeRequest { channels, ..SubscribeRequest::default() };
    let many = (0..65).map(|number| format!("c{number}")).collect();
    let one = || vec!["news".to_owned()];
    let cases = [
        (named(vec![]), ErrorKind::InvalidArgument),
        (named(many), ErrorKind::InvalidArgument),
        (named(vec!["a\tb".to_owned()]), ErrorKind::InvalidArgument),
        (
            SubscribeRequest { resume_token: "yesterday".to_owned(), ..named(one()) },
            ErrorKind::InvalidArgument,
        ),
        (
            SubscribeRequest { system: "nowhere".to_owned(), ..named(one()) },
            ErrorKind::UnknownSystem,
        ),
    ];
    for (request, kind) in cases {
        let status = client.subscribe(request).await.expect_err("it is refused");
        assert_eq!(from_status(&status).kind, kind, "{status}");
    }
}
