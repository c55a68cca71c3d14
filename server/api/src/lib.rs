//! The users' own services on the wire: what hosts registered, as gRPC, gRPC-Web, Connect and HTTP/JSON.
//!
//! Each protocol is an adapter: it makes an `InvokeRequest` of what it reads, and hands that to the data plane's gateway,
//! which checks rights and limits and knows no protocol. [`Front`] says which adapter a request is for.

mod api;
mod console;
mod failure;
mod front;
mod headers;
mod linger;
mod openapi;
mod origins;
mod reflection;
mod rest;
mod rpc;
mod services;

pub use front::Front;
pub use origins::Origins;
