//! The three front ends: source files, descriptor sets and the compiler plugin. All produce the same model.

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

/// Returns the diagnostic for a file with an unknown syntax or edition. Such a file must be rejected before it is added
/// to a descriptor pool, because the reflection library panics on it.
fn unsupported(position: Position, dialect: &str) -> Diagnostic {
    Diagnostic::new(
        position,
        format!("{dialect} is not supported"),
        "use edition 2023, proto3 or proto2",
    )
}
