//! The gRPC services of this plane: decode, hand over, encode.

pub mod control;
pub mod convert;
mod data;
pub mod dead_letters;
pub mod forward;
pub mod gateway;
pub mod host;
pub mod insight;
mod remains;
pub mod survey;
mod tools;
