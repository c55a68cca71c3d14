//! Front ends: the three ways in which protos reach the generator. Each ends in the same model.

pub mod descriptor_set;
mod edition;
pub(crate) mod embedded;
mod loader;
pub mod plugin;
pub(crate) mod pool;
mod resolve;
mod scope;
pub mod sources;
mod text;

use crate::error::{Diagnostic, Position};

/// The fault for a file in an unknown syntax or edition. It is refused before any descriptor pool sees it, because the
/// reflection library panics on it.
fn unsupported(position: Position, dialect: &str) -> Diagnostic {
    Diagnostic::new(
        position,
        format!("{dialect} is not supported"),
        "use edition 2023, proto3 or proto2",
    )
}
