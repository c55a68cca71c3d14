//! Validates the descriptor sets that hosts send, extracts their comments, and merges the sets of different host
//! versions.

mod check;
mod merge;
mod raw;
mod resolve;
mod walk;

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
};

use callboard_types::{CallError, ErrorKind, limits};
use prost::Message as _;
use prost_reflect::DescriptorPool;
use prost_types::{SourceCodeInfo, source_code_info::Location};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use self::walk::{Element, elements};
use crate::editions;

/// The packages of Callboard's protocol, in any version.
const OWN_PACKAGES: [&str; 6] = ["control", "gateway", "host", "options", "peer", "type"];

/// A descriptor set that has been validated and is within all limits.
#[derive(Clone, Debug, Default)]
pub struct Descriptors {
    /// The files, with imports before their importers, and without source information.
    set: raw::Set,
    pool: DescriptorPool,
    /// The comments by full name. Enum values are keyed as `Enum.VALUE`.
    comments: BTreeMap<String, String>,
}

impl Descriptors {
    /// Reads a serialised `FileDescriptorSet`. Files of edition 2023 are converted to proto2 or proto3.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if the set is malformed or exceeds a limit.
    pub fn read(bytes: &[u8]) -> Result<Self, CallError> {
        check::at_most("bytes", bytes.len(), limits::DESCRIPTOR_SET_BYTES_MAX)?;
        let mut set = raw::Set::decode(bytes).map_err(unreadable)?;
        // Check the limits first, including the length of names, because converting editions already builds full names.
        check::check_structure(&set)?;
        if let Cow::Owned(lowered) = editions::lower(bytes).map_err(unreadable)? {
            set = raw::Set::decode(lowered.as_slice()).map_err(unreadable)?;
        }
        Self::build(set, BTreeMap::new())
    }

    fn build(mut set: raw::Set, mut comments: BTreeMap<String, String>) -> Result<Self, CallError> {
        check::sort_imports(&mut set)?;
        for file in &mut set.file {
            take_comments(file, &mut comments);
        }
        let bytes = set.encode_to_vec();
        check::at_most("bytes", bytes.len(), limits::DESCRIPTOR_SET_BYTES_MAX)?;
        let pool = DescriptorPool::decode(bytes.as_slice()).map_err(unreadable)?;
        check::maps(&pool)?;
        let resolved = resolve::resolved(set.clone(), &pool);
        if resolved.encoded_len() <= limits::DESCRIPTOR_SET_BYTES_MAX {
            set = resolved;
        }
        Ok(Self { set, pool, comments })
    }

    /// Returns the descriptors, without comments.
    #[must_use]
    pub fn pool(&self) -> &DescriptorPool {
        &self.pool
    }

    /// Adds comments, keyed by full name. Comments for names that are not in the set have no effect.
    pub fn add_comments(&mut self, comments: impl IntoIterator<Item = (String, String)>) {
        self.comments.extend(comments);
    }

    /// Returns this set extended with the declarations that only `other` has. Declarations that conflict with this set
    /// are skipped.
    ///
    /// # Errors
    /// Fails if no single set can contain both, for example because files would import each other.
    pub fn merged_with(&self, other: &Self) -> Result<Self, CallError> {
        let mut comments = other.comments.clone();
        comments.extend(self.comments.clone());
        let merged = merge::merge(self.set.clone(), &other.set);
        check::check_structure(&merged)?;
        Self::build(merged, comments)
    }

    /// Returns a hash of the declarations and their comments. It does not depend on their order, on the files they are
    /// in, or on the files that come with a protobuf runtime.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let files = self.set.file.iter().filter(|file| !is_bundled(file));
        let hashes = files.flat_map(elements).map(|Element { name, part, .. }| {
            let comment = self.comments.get(&name).map_or("", |text| text.trim());
            xxh3_64_with_seed(&part.own_bytes(), xxh3_64(format!("{name} {comment}").as_bytes()))
        });
        hashes.fold(0, u64::wrapping_add)
    }

    /// Serialises the set. Comments are included as leading comments, unless they would make the set exceed the size
    /// limit.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut set = self.set.clone();
        for file in &mut set.file {
            let location = elements(file).filter_map(|Element { name, path, .. }| {
                let leading_comments = Some(self.comments.get(&name)?.clone());
                // Protobuf runtimes reject a location without a span.
                Some(Location { path, span: vec![0; 3], leading_comments, ..Location::default() })
            });
            let location: Vec<Location> = location.collect();
            file.source_code_info = (!location.is_empty()).then_some(SourceCodeInfo { location });
        }
        let fits = set.encoded_len() <= limits::DESCRIPTOR_SET_BYTES_MAX;
        if fits { set.encode_to_vec() } else { self.set.encode_to_vec() }
    }
}

fn take_comments(file: &mut raw::File, comments: &mut BTreeMap<String, String>) {
    let Some(info) = file.source_code_info.take().filter(|_| !is_bundled(file)) else { return };
    let texts = info.location.into_iter();
    let mut texts: HashMap<Vec<i32>, String> = texts
        .filter_map(|at| Some((at.path, at.leading_comments.or(at.trailing_comments)?)))
        .collect();
    comments.extend(elements(file).filter_map(|at| Some((at.name, texts.remove(&at.path)?))));
}

/// Returns true for files that ship with a protobuf runtime or an SDK, and therefore vary between its releases.
fn is_bundled(file: &raw::File) -> bool {
    matches!(file.package(), "google.protobuf" | "google.api") || is_callboard_name(file.package())
}

/// Returns true if `name` is in a package of Callboard's protocol.
pub(crate) fn is_callboard_name(name: &str) -> bool {
    let package = name.strip_prefix("callboard.").and_then(|rest| rest.split('.').next());
    package.is_some_and(|package| OWN_PACKAGES.contains(&package))
}

fn unreadable(cause: impl std::fmt::Display) -> CallError {
    let cause: String = cause.to_string().chars().take(512).collect();
    CallError::new(ErrorKind::InvalidArgument, format!("invalid descriptor set: {cause}"))
}

#[cfg(test)]
pub(crate) mod tests;
