//! The services of the model, with their actor settings and methods.

use callboard_schema::options::Declarations;

use super::Comments;
use crate::error::Position;

/// A service.
#[derive(Debug, Clone)]
pub struct Service {
    /// The unqualified name.
    pub name: String,
    /// The name qualified with the package.
    pub full_name: String,
    /// Whether the service describes an actor type.
    pub kind: ServiceKind,
    /// The methods that are not queries, in declaration order. In an actor service, these are the actions.
    pub methods: Vec<Method>,
    /// The query methods of an actor service, in declaration order. The node serves them, so hosts do not implement
    /// them. A query that streams its replies is live.
    pub queries: Vec<Method>,
    /// The indexes, queries, sources and log settings of an actor service. The node reads them from the descriptor.
    pub declarations: Declarations,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

impl Service {
    /// Returns every rpc of the service: `methods`, then `queries`.
    pub fn all_methods(&self) -> impl Iterator<Item = &Method> {
        self.methods.iter().chain(&self.queries)
    }
}

/// Whether a service is an actor type or a plain gRPC service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceKind {
    /// An ordinary gRPC service. Back ends print only its method names and types.
    Plain,
    /// An actor type, because it has `(callboard.options.v1.actor)` or `(spawn.actors.actor)`, or is a workflow.
    Actor(ActorSettings),
}

/// The settings of an actor type, from the service's Callboard or Spawn option. A value of 0 means the server's
/// default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActorSettings {
    /// The actor type's name: the option's `name`, or the service's name if that is not set.
    pub type_name: String,
    /// Whether actors are named, keyed or pooled.
    pub kind: ActorKind,
    /// How actor state is persisted.
    pub durability: Durability,
    /// Full name of the message that holds the state; `None` if the state is JSON.
    pub state_type: Option<String>,
    /// Milliseconds without a call before an actor is deactivated.
    pub idle_timeout_ms: u64,
    /// Milliseconds between saves of a snapshot actor.
    pub snapshot_interval_ms: u64,
    /// Milliseconds that one turn may take.
    pub turn_timeout_ms: u64,
    /// The maximum number of calls that may wait for one actor.
    pub mailbox_limit: u32,
    /// The number of shards that the type's actors are spread over.
    pub shards: u32,
    /// If true, actions run only on committed state.
    pub speculation_off: bool,
    /// The number of pool instances that always stay in memory; 0 for other kinds.
    pub pool_min: u32,
    /// The maximum number of pool instances that run concurrently; 0 for other kinds.
    pub pool_max: u32,
    /// The retention of finished runs in milliseconds, or `None` if the type is not a workflow.
    pub run_retention_ms: Option<u64>,
}

/// `callboard.type.v1.Kind` without the unspecified value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ActorKind {
    /// One actor, whose key is the type name.
    Named,
    /// One actor per key.
    Unnamed,
    /// Interchangeable instances without state or key.
    Pooled,
}

impl ActorKind {
    /// Returns the number in `callboard.type.v1.Kind`.
    pub fn number(self) -> i32 {
        match self {
            ActorKind::Named => 1,
            ActorKind::Unnamed => 2,
            ActorKind::Pooled => 3,
        }
    }
}

/// `callboard.type.v1.Durability` without the unspecified value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// A reply is sent only after the state change is committed.
    Durable,
    /// State is saved at an interval.
    Snapshot,
    /// State lasts only as long as the activation.
    Volatile,
}

impl Durability {
    /// Returns the number in `callboard.type.v1.Durability`.
    pub fn number(self) -> i32 {
        match self {
            Durability::Durable => 1,
            Durability::Snapshot => 2,
            Durability::Volatile => 3,
        }
    }
}

/// A method of a service. In an actor service, each method is an action or a query.
#[derive(Debug, Clone)]
pub struct Method {
    /// The name as written. This is the action's name on the wire, regardless of its name in generated code.
    pub name: String,
    /// Full name of the request message.
    pub input: String,
    /// Full name of the reply message.
    pub output: String,
    /// True if the reply message has fields.
    pub has_reply: bool,
    /// True if the request is a stream. Never true for actor services.
    pub client_streaming: bool,
    /// True if the reply is a stream.
    pub server_streaming: bool,
    /// The standard option `idempotency_level`.
    pub idempotency: Idempotency,
    /// `(callboard.options.v1.action).speculation_off`.
    pub speculation_off: bool,
    /// `(callboard.options.v1.action).internal`.
    pub internal: bool,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

impl Method {
    /// Returns true if the action never changes state.
    pub fn is_read_only(&self) -> bool {
        self.idempotency == Idempotency::NoSideEffects
    }
}

/// The standard option `idempotency_level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Idempotency {
    /// The option is not set.
    Unknown,
    /// `NO_SIDE_EFFECTS`: a read-only action.
    NoSideEffects,
    /// `IDEMPOTENT`.
    Idempotent,
}
