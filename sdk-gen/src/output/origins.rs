//! Determines which protos still exist. The output of a deleted proto is removed, while the output of a run for other
//! protos is kept.

use std::{
    collections::BTreeSet,
    fs,
    path::{Component, Path, PathBuf},
};

use crate::{frontend::descriptor_set, lang::HEADER_FROM};

/// The sources of a run's protos.
#[derive(Debug, Clone, Default)]
pub struct Origins {
    /// The import paths of the protos that this run generated. The run contains all of their output.
    pub generated: BTreeSet<String>,
    /// The include directories and descriptor sets.
    pub roots: Vec<PathBuf>,
}

impl Origins {
    /// Returns true if the proto that `text` was generated from has been deleted, or has been regenerated without this
    /// file. `recorded` lists the roots of earlier runs, relative to `folder`.
    pub(super) fn is_stale(&self, text: &str, folder: &Path, recorded: &BTreeSet<String>) -> bool {
        let Some(proto) = proto_of(text) else {
            return true;
        };
        let earlier = recorded.iter().map(|root| folder.join(root));
        self.generated.contains(proto)
            || !self.roots.iter().cloned().chain(earlier).any(|root| contains_proto(&root, proto))
    }

    /// Returns the roots that contain generated protos, relative to `folder`.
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
    let (folder, path) = (fs::canonicalize(folder).ok()?, fs::canonicalize(path).ok()?);
    let shared = folder.components().zip(path.components()).take_while(|(a, b)| a == b).count();
    let up = folder.components().skip(shared).map(|_| Some(".."));
    let down = path.components().skip(shared).map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let parts: Vec<&str> = up.chain(down).collect::<Option<_>>()?;
    Some(if parts.is_empty() { ".".to_owned() } else { parts.join("/") })
}
