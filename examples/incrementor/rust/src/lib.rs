//! A program that uses the Rust SDK.
