//! Security tests against real nodes: isolation between systems, malformed messages, secrets in logs, and idle clients.
//! Each layer also has unit tests for its own checks.

mod isolation;
mod malformed;
mod secrets;
mod slow;
