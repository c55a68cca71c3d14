//! Channels: publish and subscribe for actors and clients. [`crate::fanout`] distributes the messages.
//!
//! A message goes to the shards of the types that subscribe to its channel, with one copy per node. It also goes to a
//! ring buffer on each node, which serves subscribed clients.
//!
//! A subscription covers either all actors of a type or only the active ones. For all actors, the shard stores
//! ("records") the message and then calls its actors in key order (see [`machine_scan`]). For active actors, the shard
//! passes ("pushes") the message to the actors in memory, without storing it.
//!
//! The `machine_*` modules are pure.

pub mod machine_plan;
pub mod machine_ring;
pub mod machine_rings;
pub mod machine_scan;
pub mod message;
pub mod token;

pub use message::Publication;
