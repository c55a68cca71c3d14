//! Real database servers for tests and benchmarks.
//!
//! This crate has no dependencies, so that every other crate can use it in its tests.

pub mod daemon;
pub mod mysql;
pub mod postgres;
