//! Compares the cost of user-defined services with `Invoke`, by sending the same message to the same actor over each
//! protocol in turn.

mod listeners;

use std::time::Duration;

use bytes::Bytes;
use callboard_host::Session;
use callboard_proto::{
    gateway::v1::{InvokeRequest, invoke_request::Argument},
    host::v1::Register,
    types::v1::{ActorId, ActorTypeDefinition, Durability, Payload},
};
use futures::future::try_join_all;
use http_body_util::{BodyExt as _, Full};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage,
    prost_types::{FileDescriptorProto, FileDescriptorSet},
};
use serde_json::json;
use tokio_util::task::AbortOnDropHandle;
use tonic::{body::Body, transport::Channel};
use tower::ServiceExt as _;

use super::secure::{median, ratio};
use crate::{
    driver::{Bench, process::Node, table::Row},
    error::Error,
    host::{self, actors},
    measure, payload, wire,
};

pub(crate) use listeners::measure as measure_listeners;

const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/orders.binpb"));
const ORDER: &str = "shop.v1.Order";
const METHOD: &str = "/shop.v1.Orders/Echo";
/// The number of line items in the sample order, chosen so that the order is 1 kB as JSON.
const LINES: usize = 12;
const CALLERS: u64 = 64;
/// The number of measurements of each protocol. The median is reported.
const ROUNDS: usize = 5;
const SERVICES: usize = 1_000;
const SERVICES_PER_HOST: usize = 10;

/// A request that is sent repeatedly.
struct Post {
    path: String,
    content_type: &'static str,
    body: Bytes,
}

pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let node = Node::start(&bench.node_bin, &bench.folder("services")).await?;
    let pool =
        DescriptorPool::decode(DESCRIPTORS).expect("the build script writes valid descriptors");
    let host = join(&node, vec![definition("shop.v1")], DESCRIPTORS.to_vec()).await?;
    let _host = AbortOnDropHandle::new(tokio::spawn(host::serve(host)));
    let channel = wire::connect(node.address()).await?;
    let posts = (0..CALLERS).map(|caller| posts(&pool, caller)).collect::<Result<Vec<_>, _>>()?;
    let mut spent = [const { Vec::new() }; 4];
    for _ in 0..ROUNDS {
        for (protocol, spent) in spent.iter_mut().enumerate() {
            let before = node.cpu()?;
            let until = measure::now() + Duration::from_secs(bench.scale.baseline);
            let callers = posts.iter().map(async |posts| {
                let mut calls = 0_u32;
                while measure::now() < until {
                    posts[protocol].send(&channel).await?;
                    calls += 1;
                }
                Ok::<_, Error>(calls)
            });
            let calls: u32 = try_join_all(callers).await?.into_iter().sum();
            spent.push((node.cpu()? - before).as_secs_f64() * 1e6 / f64::from(calls));
        }
    }
    let [invoke, typed, connect, rest] = spent.map(median);
    let row = |name: &str, us: f64| {
        let row = Row::figure(format!("{name}: CPU beside Invoke"), ratio(us / invoke));
        row.with_node_us(Some(us))
    };
    let mut rows = vec![
        row("typed gRPC", typed),
        row("Connect, JSON of 1 kB", connect),
        row("HTTP/JSON of 1 kB", rest),
    ];
    let mut longest = Duration::ZERO;
    let begun = measure::now();
    let calling = async {
        loop {
            let sent = measure::now();
            posts[0][1].send(&channel).await?;
            longest = longest.max(measure::now() - sent);
        }
    };
    tokio::select! { registered = register_many(&node, &pool) => registered, failed = calling => failed }?;
    rows.push(Row::figure(
        "100 hosts register 1,000 services",
        format!("{:.1?}", measure::now() - begun),
    ));
    rows.push(Row::figure("  the longest typed call meanwhile", format!("{longest:.0?}")));
    node.stop().await?;
    Ok(rows)
}

/// Returns one caller's request in four forms: `Invoke`, typed gRPC, Connect and HTTP/JSON.
fn posts(pool: &DescriptorPool, caller: u64) -> Result<[Post; 4], Error> {
    let key = payload::key(caller);
    let line = json!({ "sku": "SKU-00417-B", "name": "Stage light, warm white", "quantity": 3, "price": 129.95 });
    let json = json!({ "id": key, "lines": vec![line; LINES] });
    let order =
        DynamicMessage::deserialize(pool.get_message_by_name(ORDER).expect("an order"), &json)?;
    let invoke = InvokeRequest {
        actor: Some(ActorId { r#type: "shop.v1".into(), key: key.clone(), ..ActorId::default() }),
        action: actors::ECHO.into(),
        argument: Some(Argument::Payload(Payload {
            content_type: "application/protobuf".into(),
            type_url: ORDER.into(),
            data: order.encode_to_vec().into(),
        })),
        ..InvokeRequest::default()
    };
    Ok([
        Post::grpc("/callboard.gateway.v1.GatewayService/Invoke", &invoke),
        Post::grpc(METHOD, &order),
        Post::json(METHOD, &json),
        Post::json(&format!("/v1/default/shop.v1/{key}/Echo"), &json),
    ])
}

impl Post {
    fn grpc(path: &str, message: &impl Message) -> Self {
        let length = u32::try_from(message.encoded_len()).expect("it is small").to_be_bytes();
        let body = [&[0][..], &length, &message.encode_to_vec()].concat().into();
        Self { path: path.to_owned(), content_type: "application/grpc", body }
    }

    fn json(path: &str, json: &serde_json::Value) -> Self {
        Self {
            path: path.to_owned(),
            content_type: "application/json",
            body: json.to_string().into(),
        }
    }

    async fn send(&self, channel: &Channel) -> Result<(), Error> {
        let request = http::Request::post(&self.path).header("content-type", self.content_type);
        let request = request.body(Body::new(Full::new(self.body.clone()))).expect("a request");
        let (head, body) = channel.clone().oneshot(request).await?.into_parts();
        // A failed gRPC call has an empty body.
        let reply = body.collect().await?.to_bytes();
        if !head.status.is_success() || reply.is_empty() {
            return Err(Error::failed(format!("{} failed: {head:?} {reply:?}", self.path)));
        }
        Ok(())
    }
}

/// Returns the actor type for a package's `Orders` service. The type is named after the package.
fn definition(package: &str) -> ActorTypeDefinition {
    let mut definition = callboard_host::definition(package, Durability::Volatile, &[actors::ECHO]);
    definition.service = format!("{package}.Orders");
    (definition.actions[0].input_type, definition.actions[0].output_type) =
        (ORDER.into(), ORDER.into());
    definition
}

async fn join(
    node: &Node,
    types: Vec<ActorTypeDefinition>,
    set: Vec<u8>,
) -> Result<Session, Error> {
    let register = Register { types, descriptor_set: set.into(), ..Register::default() };
    host::offer(wire::connect(node.address()).await?, 1_024, register).await
}

/// Registers the same service in many packages.
async fn register_many(node: &Node, pool: &DescriptorPool) -> Result<(), Error> {
    let orders = pool.get_file_by_name("orders.proto").expect("the file");
    let packages: Vec<_> = (0..SERVICES).map(|number| format!("shop{number}")).collect();
    let mut hosts = Vec::new();
    for packages in packages.chunks(SERVICES_PER_HOST) {
        let file = packages.iter().map(|package| FileDescriptorProto {
            name: Some(format!("{package}.proto")),
            package: Some(package.clone()),
            dependency: vec![orders.name().to_owned()],
            service: orders.file_descriptor_proto().service.clone(),
            ..FileDescriptorProto::default()
        });
        let set =
            [DESCRIPTORS, &FileDescriptorSet { file: file.collect() }.encode_to_vec()].concat();
        hosts.push(join(node, packages.iter().map(|name| definition(name)).collect(), set).await?);
    }
    Ok(())
}
