//! HTTP code for the programs that run outside the node: a small server, and request signatures.

mod listener;
pub mod signature;

pub use listener::{Limits, Listener, Request, Response, respond, text};
