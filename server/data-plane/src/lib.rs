//! The data plane, which processes calls.
//!
//! A gateway receives a call, and the router finds the worker that serves the actor's shard. The actor's activation
//! orders the call, a host session runs it, and the commit writer makes it durable. Only then is the reply sent.
//! `server/ARCHITECTURE.md` follows one call through the files.
//!
//! The data plane reaches the control plane only through [`ports`] and the cluster view that [`catalog`] follows.
//!
//! The modules form layers, listed here from the bottom up. A module may use those of lower layers, and those of its
//! own layer as long as there is no cycle. The tidy tests enforce this.

// Shared types.
pub mod activity;
pub mod budget;
pub mod call;
pub mod catalog;
pub mod commit_hints;
pub mod convert;
pub mod demand;
pub mod derived;
pub mod insight;
pub mod key_field;
pub mod metrics;
pub mod pools;
pub mod ports;
pub mod priority;
pub mod quotas;
pub mod session;
pub mod transcode;

// Pure state machines.
pub mod activation;
pub mod channels;
pub mod declarations;
pub mod deliveries;

// Async shells that run the state machines.
pub mod fanout;
pub mod forward;
pub mod replies;
pub mod store;
pub mod worker;
pub mod workers;

// Authorisation and routing.
pub mod gateway;
pub mod inspect;
pub mod queries;
pub mod router;

// Sources of calls: gRPC services, background builds, the scheduler and the test clock.
pub mod grpc;
pub mod maintenance;
pub mod scheduler;
pub mod test_clock;

pub mod plane;
