//! Scenarios for the session handshake (Hello, Welcome, Register, Registered) and its rejection.

use std::time::Duration;

use callboard_proto::{
    host::v1::{ConnectResponse, NodeFrame, Topology, node_frame},
    types::v1::{CallError, Kind, NodeAddress, Retry},
};
use prost::Message as _;
use serde_json::json;
use uuid::Uuid;

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    fixture::Fixture,
    gateway,
    program::HOST_VERSION,
    second_version::SECOND,
    session::{reply, run, turn},
    settings,
    versions::MOVED,
};

/// The time within which a rejected program must exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The actor types that a host program may register.
const TYPES: [&str; 6] =
    ["Conformance", MOVED, "ConformancePool", SECOND, "ConformanceStream", "ConformanceTyped"];

/// The actions of the type Conformance, sorted by name, each with its read-only flag.
pub(super) const ACTIONS: [(&str, bool); 18] = [
    ("add", false),
    ("block", false),
    ("call", false),
    ("calls", false),
    ("context", false),
    ("crash", false),
    ("fail", false),
    ("mutate_read", true),
    ("news", false),
    ("none", false),
    ("read", true),
    ("receive", false),
    ("tag", false),
    ("tags", true),
    ("tell_read", true),
    ("tick", false),
    ("wait", false),
    ("workflow", false),
];

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["handshake", Host, Core:
    "Hello is the first frame and identifies the host" => hello,
    "two programs have two instance ids" => instance_ids,
    "Register lists the types and their actions, and marks read-only actions" => register,
    "the program exits with a clear error if its protocol version is rejected" => protocol_refused,
    "the program exits with a clear error if its types are rejected" => types_refused,
    "frames of later minor versions are ignored" => unknown_frames,
    "the host waits for a slow Welcome" => slow_welcome,
];

async fn hello(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    let hello = host.session.hello().await?;
    same("protocol_major", hello.protocol_major, 1)?;
    let minor = hello.protocol_minor;
    ensure(minor <= 5, format!("protocol_minor is {minor}; expected 0 to 5"))?;
    same("state_cache_bytes", hello.state_cache_bytes, 0)?;
    ensure(hello.credits >= 1, "Hello offers no credits, so the host would never get a turn")?;
    ensure(hello.sdk_name.starts_with("callboard-"), format!("sdk_name {:?}", hello.sdk_name))?;
    ensure(!hello.sdk_version.is_empty(), "sdk_version is empty")?;
    ensure(!hello.runtime.is_empty(), "runtime is empty")?;
    same("the label version", hello.labels.get("version").map(String::as_str), Some(HOST_VERSION))?;
    Uuid::parse_str(&hello.instance_id)
        .map_err(|error| Failure::of(&format!("instance_id {:?}", hello.instance_id), error))?;
    let mut session = host.session;
    session.welcome().await;
    let register = session.register().await?;
    session.registered(register.register_id, None).await;
    session.check_works(1).await?;
    ensure(session.left_over().is_empty(), format!("unexpected frames: {:?}", session.left_over()))
}

async fn instance_ids(fixture: Fixture) -> Check {
    let mut one = fixture.host().await?;
    let mut two = fixture.host().await?;
    let one = one.session.hello().await?;
    let two = two.session.hello().await?;
    ensure(one.instance_id != two.instance_id, "two programs share an instance id")
}

async fn register(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    host.session.hello().await?;
    host.session.welcome().await;
    let register = host.session.register().await?;
    ensure(["", "default"].contains(&register.system.as_str()), "the system is not the default")?;
    let types: Vec<&str> = register.types.iter().map(|t| t.name.as_str()).collect();
    let strange: Vec<_> = types.iter().filter(|name| !TYPES.contains(name)).collect();
    same("unexpected types", strange, Vec::<&&str>::new())?;
    let definition = settings::definition(&register, "Conformance")?;
    let kinds = [Kind::Unspecified, Kind::Unnamed];
    ensure(kinds.contains(&definition.kind()), format!("kind {:?}", definition.kind()))?;
    same("state_type of JSON state", definition.state_type.as_str(), "")?;
    let mut actions: Vec<(&str, bool)> =
        definition.actions.iter().map(|a| (a.name.as_str(), a.read_only)).collect();
    actions.sort_unstable();
    same("actions with their read_only", actions, ACTIONS)?;
    for action in &definition.actions {
        same("input_type of JSON arguments", action.input_type.as_str(), "")?;
    }
    let set: prost_types::FileDescriptorSet =
        prost::Message::decode(register.descriptor_set.as_ref())
            .map_err(|error| Failure::of("the descriptor set does not decode", error))?;
    let files: Vec<&str> = set.file.iter().map(prost_types::FileDescriptorProto::name).collect();
    let expected = types.contains(&MOVED).then_some("google/protobuf/wrappers.proto");
    same("the files that a type names", files, Vec::from_iter(expected))
}

async fn protocol_refused(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    host.session.hello().await?;
    let error = CallError {
        code: 9,
        reason: "PROTOCOL_VERSION".to_owned(),
        message: "this node speaks protocol 2; upgrade the SDK".to_owned(),
        retry: Retry::Never.into(),
        ..CallError::default()
    };
    host.session.send_message(Err(gateway::status(&error))).await;
    host.session.half_close();
    let status = host.program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(!status.success(), "the program exited with code 0 although it was rejected")?;
    fixture.log().wait_for("PROTOCOL_VERSION").await?;
    fixture.log().wait_for("upgrade the SDK").await
}

async fn types_refused(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    host.session.hello().await?;
    host.session.welcome().await;
    let register = host.session.register().await?;
    let error = CallError {
        code: 9,
        reason: "INCOMPATIBLE_TYPE".to_owned(),
        message: "Conformance is registered as NAMED".to_owned(),
        retry: Retry::Never.into(),
        ..CallError::default()
    };
    host.session.registered(register.register_id, Some(error)).await;
    let status = host.program.wait_for_exit(EXIT_TIMEOUT).await?;
    ensure(!status.success(), "the program exited with code 0 although its types were rejected")?;
    fixture.log().wait_for("INCOMPATIBLE_TYPE").await?;
    fixture.log().wait_for("registered as NAMED").await
}

async fn unknown_frames(fixture: Fixture) -> Check {
    let host = fixture.ready().await?;
    let mut session = host.session;
    // Unknown fields, as a later minor version might add: field 99 of NodeFrame, then field 98 of ConnectResponse.
    let unknown: &[u8] = &[0x0a, 0x04, 0x9a, 0x06, 0x01, 0x78, 0x92, 0x06, 0x01, 0x79];
    session.send_message(Ok(unknown.into())).await;
    let empty = ConnectResponse { frames: vec![NodeFrame { frame: None }] };
    session.send_message(Ok(empty.encode_to_vec().into())).await;
    let nodes = vec![NodeAddress { node_id: 1, address: host.server.address().to_string() }];
    let topology = Topology { nodes, view_version: 4 };
    session.send([node_frame::Frame::Topology(topology)]).await;
    session.check_works(1).await?;
    session.ping().await
}

async fn slow_welcome(fixture: Fixture) -> Check {
    let mut host = fixture.host().await?;
    host.session.hello().await?;
    // Delay the Welcome, as a busy node might.
    tokio::time::sleep(Duration::from_secs(1)).await;
    same("frames before Welcome", host.session.left_over().len(), 0)?;
    host.session.welcome().await;
    let register = host.session.register().await?;
    host.session.registered(register.register_id, None).await;
    let read = turn(1, "read", &json!({}));
    let result = host.session.run_turn("k", Some(&json!({"total": 3})), read).await?;
    same("the reply", reply(&result)?, json!({"total": 3}))?;
    let again = run("k", Some(&json!({"total": 4})), [turn(2, "read", &json!({}))]);
    host.session.run(again).await;
    same("the reply", reply(&host.session.result(2).await?)?, json!({"total": 4}))
}
