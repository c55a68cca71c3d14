//! The connector process.

mod broker;
mod error;
mod event;
mod policy;
mod settings;
mod template;
mod tls;

fn main() {}
