//! Decides whether a file from an earlier run of the generator is stale.
//!
//! Users may generate different protos into one directory with separate commands. So the output of a proto that the
//! current command does not name is removed only if that proto no longer exists.

use std::{
    collections::BTreeSet,
    fs,
    path::{Component, Path, PathBuf},
};

use crate::{frontend::descriptor_set, lang::HEADER_FROM};

/// The proto files of the current run of the generator, and where they were read from.
#[derive(Debug, Clone, Default)]
pub struct Origins {
    /// The import paths of the protos that this run generated code for. Any older output of these protos that the run
    /// did not produce again is stale.
    pub generated: BTreeSet<String>,
    /// The include directories and descriptor sets.
    pub roots: Vec<PathBuf>,
}

impl Origins {
    /// Returns true if a file from an earlier run should be removed. `text` is the file's content, whose header names
    /// its proto. The file is stale if that proto was deleted, or if the proto no longer produces this file.
    ///
    /// `recorded` lists the include directories and descriptor sets of earlier runs, relative to `folder`.
    pub(super) fn is_stale(&self, text: &str, folder: &Path, recorded: &BTreeSet<String>) -> bool {
        let Some(proto) = proto_of(text) else {
            return true;
        };
        let earlier = recorded.iter().map(|root| folder.join(root));
        self.generated.contains(proto)
            || !self.roots.iter().cloned().chain(earlier).any(|root| contains_proto(&root, proto))
    }

    /// Returns the include directories and descriptor sets that contain this run's protos, as paths relative to
    /// `folder`.
    pub(super) fn roots_relative_to(&self, folder: &Path) -> BTreeSet<String> {
        let used = |root: &&PathBuf| self.generated.iter().any(|proto| contains_proto(root, proto));
        self.roots.iter().filter(used).filter_map(|root| relative(folder, root)).collect()
    }
}

/// Returns the proto path in a generated file's header.
fn proto_of(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once(HEADER_FROM)?;
    rest.lines().next()?.strip_suffix('.')
}

fn contains_proto(root: &Path, proto: &str) -> bool {
    if root.is_file() {
        // If the descriptor set cannot be read, assume that it still contains the proto.
        descriptor_set::names(root).is_none_or(|names| names.contains(proto))
    } else {
        root.join(proto).is_file()
    }
}

/// Returns `path` relative to `folder`, so that a manifest is valid in every checkout.
fn relative(folder: &Path, path: &Path) -> Option<String> {
    let folder = fs::canonicalize(folder).ok()?;
    let path = fs::canonicalize(path).ok()?;
    let shared = folder.components().zip(path.components()).take_while(|(a, b)| a == b).count();
    let parent_steps = folder.components().skip(shared).map(|_| Some(".."));
    let child_steps = path.components().skip(shared).map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let parts: Vec<&str> = parent_steps.chain(child_steps).collect::<Option<_>>()?;
    Some(if parts.is_empty() { ".".to_owned() } else { parts.join("/") })
}
