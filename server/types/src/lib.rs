//! Callboard's shared types: names, numbers, limits, errors and the cluster view that both planes use.
//!
//! This crate has no runtime, transport or database. Every crate in `server/` may depend on it, and it depends on no
//! other Callboard crate. `server/ARCHITECTURE.md` defines the terms.

pub mod access;
pub mod actor_id;
pub mod annotations;
pub mod backup;
pub mod call_history;
pub mod cipher;
pub mod clock;
pub mod definition;
pub mod deployment;
pub mod error;
pub mod evolution;
pub mod host_settings;
pub mod json_hash;
pub mod lease;
pub mod limits;
pub mod number;
pub mod planted;
pub mod queries;
pub mod quota;
pub mod rollout;
pub mod schedule;
pub mod settings;
pub mod shard;
pub mod streams;
pub mod text;
pub mod tools;
pub mod view;
pub mod workflows;

pub use access::{Access, Caller, Permission, Target};
pub use actor_id::ActorId;
pub use cipher::{Cipher, NoCipher};
pub use clock::{ClusterClock, Millis, Tick};
pub use definition::{Action, Durability, Kind, TypeDefinition};
pub use error::{CallError, ErrorKind, Retry};
pub use lease::Lease;
pub use number::{Epoch, NodeId, Revision, SessionId};
pub use quota::{Amounts, Quotas};
pub use schedule::{
    DELAYED_CALL_ID_ENTRY, DueCursor, Occurrence, OccurrenceResult, external_request_id,
    is_firing_id,
};
pub use settings::TypeSettings;
pub use shard::{ShardId, shard_of};
pub use view::{ClusterView, NodeState, NodeView, ShardOwner, TypeView};
