//! The messages of Spawn's protocol, from 1.0.0-rc.30 to 2.0.0-RC9, with only the fields that the proxy uses.
//!
//! The cases of a `oneof` are declared as optional fields, which have the same encoding.

use std::collections::{BTreeMap, HashMap};

use prost::Message;
use prost_types::Any;

pub(super) const CONTENT_TYPE: &str = "application/octet-stream";

// The values of `RequestStatus::status`.
pub(super) const STATUS_OK: i32 = 1;
pub(super) const STATUS_ACTOR_NOT_FOUND: i32 = 2;
pub(super) const STATUS_ERROR: i32 = 3;

// The values of `ActorSettings::kind`.
pub(super) const KIND_UNKNOWN: i32 = 0;
pub(super) const KIND_NAMED: i32 = 1;
pub(super) const KIND_UNNAMED: i32 = 2;
pub(super) const KIND_POOLED: i32 = 3;
pub(super) const KIND_TASK: i32 = 5;
pub(super) const KIND_PROJECTION: i32 = 6;

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorId {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) system: String,
    #[prost(string, tag = "3")]
    pub(super) parent: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorSystem {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) registry: Option<Registry>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Registry {
    #[prost(btree_map = "string, message", tag = "1")]
    pub(super) actors: BTreeMap<String, Actor>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Actor {
    #[prost(message, optional, tag = "1")]
    pub(super) id: Option<ActorId>,
    #[prost(message, optional, tag = "2")]
    pub(super) state: Option<ActorState>,
    #[prost(message, optional, tag = "3")]
    pub(super) settings: Option<ActorSettings>,
    #[prost(message, repeated, tag = "4")]
    pub(super) actions: Vec<Action>,
    #[prost(message, repeated, tag = "5")]
    pub(super) timer_actions: Vec<TimerAction>,
    #[prost(message, optional, tag = "6")]
    pub(super) metadata: Option<Metadata>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorState {
    #[prost(map = "string, string", tag = "1")]
    pub(super) tags: HashMap<String, String>,
    #[prost(message, optional, tag = "2")]
    pub(super) state: Option<Any>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorSettings {
    #[prost(int32, tag = "1")]
    pub(super) kind: i32,
    #[prost(bool, tag = "2")]
    pub(super) stateful: bool,
    #[prost(message, optional, tag = "4")]
    pub(super) deactivation: Option<Strategy>,
    #[prost(int32, tag = "5")]
    pub(super) min_pool_size: i32,
    #[prost(int32, tag = "6")]
    pub(super) max_pool_size: i32,
    #[prost(message, optional, tag = "7")]
    pub(super) projection: Option<ProjectionSettings>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ProjectionSettings {
    #[prost(bool, tag = "2")]
    pub(super) sourceable: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Strategy {
    #[prost(message, optional, tag = "1")]
    pub(super) timeout: Option<Timeout>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Timeout {
    #[prost(int64, tag = "1")]
    pub(super) ms: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Action {
    #[prost(string, tag = "1")]
    pub(super) name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TimerAction {
    /// Spawn calls this field `seconds`, but uses it as milliseconds.
    #[prost(int32, tag = "1")]
    pub(super) interval_ms: i32,
    #[prost(message, optional, tag = "2")]
    pub(super) action: Option<Action>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    /// Encoded [`Channel`] messages, or plain topics from older SDKs.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(super) channels: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Channel {
    #[prost(string, tag = "1")]
    pub(super) topic: String,
    #[prost(string, tag = "2")]
    pub(super) action: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Noop {}

#[derive(Clone, PartialEq, Message)]
pub(super) struct JsonType {
    #[prost(string, tag = "1")]
    pub(super) content: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RequestStatus {
    #[prost(int32, tag = "1")]
    pub(super) status: i32,
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RegistrationRequest {
    #[prost(message, optional, tag = "1")]
    pub(super) service_info: Option<ServiceInfo>,
    #[prost(message, optional, tag = "2")]
    pub(super) actor_system: Option<ActorSystem>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ServiceInfo {
    #[prost(string, tag = "1")]
    pub(super) service_name: String,
    #[prost(string, tag = "3")]
    pub(super) service_runtime: String,
    #[prost(string, tag = "4")]
    pub(super) support_library_name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RegistrationResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) status: Option<RequestStatus>,
    #[prost(message, optional, tag = "2")]
    pub(super) proxy_info: Option<ProxyInfo>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ProxyInfo {
    #[prost(int32, tag = "1")]
    pub(super) protocol_major_version: i32,
    #[prost(int32, tag = "2")]
    pub(super) protocol_minor_version: i32,
    #[prost(string, tag = "3")]
    pub(super) proxy_name: String,
    #[prost(string, tag = "4")]
    pub(super) proxy_version: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SpawnRequest {
    #[prost(message, repeated, tag = "1")]
    pub(super) actors: Vec<ActorId>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct StatusResponse {
    /// Every response has its status in field 1, so this message is also the error of any route.
    #[prost(message, optional, tag = "1")]
    pub(super) status: Option<RequestStatus>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct InvocationRequest {
    #[prost(message, optional, tag = "1")]
    pub(super) system: Option<ActorSystem>,
    #[prost(message, optional, tag = "2")]
    pub(super) actor: Option<Actor>,
    #[prost(string, tag = "3")]
    pub(super) action_name: String,
    #[prost(message, optional, tag = "4")]
    pub(super) value: Option<Any>,
    #[prost(bool, tag = "5")]
    pub(super) is_async: bool,
    #[prost(message, optional, tag = "7")]
    pub(super) noop: Option<Noop>,
    #[prost(map = "string, string", tag = "8")]
    pub(super) metadata: HashMap<String, String>,
    #[prost(int64, tag = "9")]
    pub(super) scheduled_to: i64,
    #[prost(string, tag = "11")]
    pub(super) register_ref: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct InvocationResponse {
    #[prost(message, optional, tag = "1")]
    pub(super) status: Option<RequestStatus>,
    #[prost(message, optional, tag = "2")]
    pub(super) system: Option<ActorSystem>,
    #[prost(message, optional, tag = "3")]
    pub(super) actor: Option<Actor>,
    #[prost(message, optional, tag = "4")]
    pub(super) value: Option<Any>,
    #[prost(message, optional, tag = "5")]
    pub(super) noop: Option<Noop>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Context {
    #[prost(message, optional, tag = "1")]
    pub(super) state: Option<Any>,
    #[prost(message, optional, tag = "2")]
    pub(super) caller: Option<ActorId>,
    #[prost(message, optional, tag = "3")]
    pub(super) actor: Option<ActorId>,
    #[prost(map = "string, string", tag = "4")]
    pub(super) metadata: HashMap<String, String>,
    #[prost(map = "string, string", tag = "5")]
    pub(super) tags: HashMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorInvocation {
    #[prost(message, optional, tag = "1")]
    pub(super) actor: Option<ActorId>,
    #[prost(string, tag = "2")]
    pub(super) action_name: String,
    #[prost(message, optional, tag = "3")]
    pub(super) current_context: Option<Context>,
    #[prost(message, optional, tag = "4")]
    pub(super) value: Option<Any>,
    #[prost(message, optional, tag = "5")]
    pub(super) noop: Option<Noop>,
    #[prost(message, optional, tag = "6")]
    pub(super) caller: Option<ActorId>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ActorInvocationResponse {
    #[prost(message, optional, tag = "3")]
    pub(super) updated_context: Option<Context>,
    #[prost(message, optional, tag = "4")]
    pub(super) value: Option<Any>,
    #[prost(message, optional, tag = "5")]
    pub(super) workflow: Option<Workflow>,
    #[prost(message, optional, tag = "6")]
    pub(super) noop: Option<Noop>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Workflow {
    #[prost(message, repeated, tag = "1")]
    pub(super) effects: Vec<SideEffect>,
    #[prost(message, optional, tag = "2")]
    pub(super) broadcast: Option<Broadcast>,
    #[prost(message, optional, tag = "3")]
    pub(super) pipe: Option<Route>,
    #[prost(message, optional, tag = "4")]
    pub(super) forward: Option<Route>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SideEffect {
    #[prost(message, optional, tag = "1")]
    pub(super) request: Option<InvocationRequest>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Broadcast {
    #[prost(string, tag = "1")]
    pub(super) channel: String,
    #[prost(message, optional, tag = "3")]
    pub(super) value: Option<Any>,
    #[prost(message, optional, tag = "4")]
    pub(super) noop: Option<Noop>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Route {
    #[prost(string, tag = "1")]
    pub(super) actor: String,
    #[prost(string, tag = "2")]
    pub(super) action_name: String,
    #[prost(string, tag = "3")]
    pub(super) register_ref: String,
}
