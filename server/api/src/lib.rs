//! Serves the services that hosts registered over gRPC, gRPC-Web, Connect, HTTP/JSON, WebSocket and MCP.
//!
//! Each protocol has an adapter that converts a request to an `InvokeRequest` and passes it to the data plane's
//! gateway. The gateway checks permissions and limits, independently of the protocol. [`HttpRouter`] selects the
//! adapter for a request.

mod api;
mod console;
mod cors;
mod drain_body;
mod error;
mod headers;
mod mcp;
mod openapi;
mod reflection;
mod rest;
mod router;
mod rpc;
mod services;
mod socket;

pub use cors::Origins;
pub use mcp::{McpSettings, ProtectedResource};
pub use router::HttpRouter;
