//! Channels: publish and subscribe for actors and clients. [`crate::fanout`] distributes the messages.
//!
//! A message goes to the shards of the types that subscribe to its channel, with one copy per node. It also goes to a
//! ring buffer on each node, which serves subscribed clients. A shard either records the message and scans its actors
//! with a durable cursor, or pushes it to its active actors only. See [`machine_scan`] and the worker's broadcast
//! scans. The `machine_*` modules are pure.

pub mod machine_plan;
pub mod machine_ring;
pub mod machine_rings;
pub mod machine_scan;
pub mod message;
pub mod token;

pub use message::Publication;
