//! Tests registration with invalid descriptor sets and with very many services.

use callboard_proto::{
    control::v1::{GetActorTypeRequest, actor_types_service_client::ActorTypesServiceClient},
    types::v1::Durability,
};
use callboard_tests::local::{Definition, ScriptedHost, host::definition};
use callboard_types::{ErrorKind, limits};
use prost::Message as _;
use prost_types::{FileDescriptorProto, FileDescriptorSet, ServiceDescriptorProto};

use super::carts::{V1, ask};
use crate::shell::Shell;

fn typed(name: &str, service: &str) -> Definition {
    Definition {
        service: service.into(),
        shards: 1,
        ..definition(name, Durability::Volatile, &["go"])
    }
}

fn set_of(file: FileDescriptorProto) -> Vec<u8> {
    let file = vec![FileDescriptorProto { name: Some("a.proto".into()), ..file }];
    FileDescriptorSet { file }.encode_to_vec()
}

/// Returns a descriptor set with messages nested `depth` levels deep. It is encoded manually, because prost's recursion
/// would overflow the test's stack.
fn nested(depth: usize) -> Vec<u8> {
    std::iter::repeat_n(3, depth).chain([4, 1]).fold(Vec::new(), |inner, tag| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(tag, &inner, &mut outer);
        outer
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn bad_sets_and_reserved_packages_are_refused_and_the_session_goes_on() {
    let shell = Shell::start();
    let (mut cart, sound) = V1.registration();
    let mut host = ScriptedHost::connect(shell.channel().await, 10).await;
    let dependency = vec!["a.proto".into()];
    let public_dependency = vec![0];
    let cyclic = FileDescriptorProto { dependency, public_dependency, ..Default::default() };
    for (service, set, cause) in [
        ("", vec![0; limits::DESCRIPTOR_SET_BYTES_MAX + 1], "too large"),
        ("", set_of(cyclic), "cycle"),
        ("", nested(90), "nesting"),
        ("", nested(20_000), "invalid descriptor set"),
        ("callboard.gateway.v1.GatewayService", sound.clone(), "reserved"),
        (".grpc.health.v1.Health", sound.clone(), "reserved"),
        ("google.longrunning.Operations", Vec::new(), "reserved"),
    ] {
        let refused = host.register_with("default", vec![typed("Bad", service)], set).await;
        let error = refused.expect_err(cause);
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
        assert!(error.message.contains(cause), "{cause}: {error}");
    }
    cart.comments.insert("shop.Cart.Add".into(), "Adds.".into());
    let twin = Definition { name: "Twin".into(), ..cart.clone() };
    host.register_with("default", vec![cart, twin], sound).await.expect("two types, one service");
    V1.offer(&shell).await.expect("a host without comments");
    let request =
        GetActorTypeRequest { system: String::new(), r#type: "Cart".into(), ..Default::default() };
    let found = ActorTypesServiceClient::new(shell.channel().await).get_actor_type(request).await;
    let set = FileDescriptorSet::decode(found.expect("found").into_inner().descriptor_set);
    let info = set.expect("a set").file.into_iter().find_map(|file| file.source_code_info);
    assert_eq!(info.expect("comments").location[0].leading_comments(), "Adds.");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn calls_are_answered_while_a_thousand_services_are_registered() {
    let shell = Shell::start();
    let _cart = V1.serve(&shell).await;
    let channel = shell.channel().await;
    let names: Vec<String> = (0..1_000).map(|at| format!("S{at}")).collect();
    let service = names
        .iter()
        .map(|name| ServiceDescriptorProto { name: Some(name.clone()), ..Default::default() });
    let set = set_of(FileDescriptorProto { service: service.collect(), ..Default::default() });
    let mut host = ScriptedHost::connect(shell.channel().await, 10).await;
    let registering = tokio::spawn(async move {
        for names in names.chunks(limits::REGISTER_TYPES_MAX) {
            let types = names.iter().map(|name| typed(name, name)).collect();
            host.register_with("default", types, set.clone()).await.expect("registered");
        }
    });
    while !registering.is_finished() {
        ask(&channel, "a", "Add").await;
    }
    registering.await.expect("registered");
    assert_eq!(shell.json(&["types", "list"])["items"].as_array().map(Vec::len), Some(1_001));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn descriptors_are_sent_only_to_a_caller_that_lacks_them() {
    let shell = Shell::start();
    V1.offer(&shell).await.expect("registered");
    let mut types = ActorTypesServiceClient::new(shell.channel().await);
    let mut known_descriptor_hash = "outdated".to_owned();
    for is_known in [false, true] {
        let request = GetActorTypeRequest {
            system: String::new(),
            r#type: "Cart".into(),
            known_descriptor_hash,
        };
        let found = types.get_actor_type(request).await.expect("found").into_inner();
        assert_eq!(found.descriptor_set.is_empty(), is_known);
        known_descriptor_hash = found.r#type.expect("a type").descriptor_hash;
    }
}
