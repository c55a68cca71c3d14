//! Validates, compares and interprets the descriptors of users' protos. This crate does no I/O and does not depend on a
//! running node.

pub mod compat;
pub mod descriptors;
pub mod editions;
pub mod json;
pub mod key_field;
pub mod options;
pub mod registration;
pub mod wire;
