//! Serves the services that hosts registered over gRPC, gRPC-Web, Connect and HTTP/JSON.
//!
//! Each protocol has an adapter that converts a request to an `InvokeRequest` and passes it to the data plane's
//! gateway. The gateway checks permissions and limits, independently of the protocol. [`HttpRouter`] selects the
//! adapter for a request.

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
