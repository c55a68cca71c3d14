//! Reads a serialised `google.protobuf.FileDescriptorSet`, as written by `buf build -o x.binpb` or
//! `protoc --descriptor_set_out`.

use std::{collections::BTreeSet, path::Path};

use callboard_schema::editions::{self, RawSet};
use prost::Message;

use super::{embedded, pool::Pool};
use crate::{
    error::{Error, Position},
    model::{self, Model},
};

/// Reads a descriptor set. `targets` lists the import paths of the files to generate. If it is empty, every file except
/// the built-in ones is a target.
///
/// # Errors
/// [`Error::Io`] if the file cannot be read, [`Error::Descriptors`] if it is not a complete descriptor set,
/// [`Error::Protos`] for errors in its protos.
pub fn read(path: &Path, targets: &[String]) -> Result<Model, Error> {
    let bytes = std::fs::read(path).map_err(|error| Error::io(path, error))?;
    let set = RawSet::decode(bytes.as_slice()).map_err(|error| {
        Error::Descriptors(format!("{} is not a descriptor set: {error}", path.display()))
    })?;
    let pool = pool(&set.file)?;
    let targets = if targets.is_empty() {
        let is_builtin = |name: &str| {
            ["google/protobuf/", "callboard/type/", "callboard/options/", "spawn/actors/"]
                .iter()
                .any(|folder| name.starts_with(folder))
        };
        let files = pool.descriptors().files().filter(|file| !embedded::is_google_api(file));
        files.map(|f| f.name().to_owned()).filter(|name| !is_builtin(name)).collect()
    } else {
        targets.iter().cloned().collect::<BTreeSet<_>>()
    };
    model::build(pool, &targets)
}

/// Returns the import paths of the files in a descriptor set, or `None` if the set cannot be read.
pub(crate) fn names(path: &Path) -> Option<BTreeSet<String>> {
    let set = prost_types::FileDescriptorSet::decode(std::fs::read(path).ok()?.as_slice()).ok()?;
    Some(set.file.into_iter().filter_map(|file| file.name).collect())
}

/// Builds a pool from serialised `FileDescriptorProto`s, which may be in any order.
///
/// # Errors
/// [`Error::Protos`] if a file uses an unsupported edition, [`Error::Descriptors`] if a file does not decode or refers
/// to a missing import or type.
pub(crate) fn pool(files: &[Vec<u8>]) -> Result<Pool, Error> {
    let mut faults = Vec::new();
    let mut waiting = Vec::with_capacity(files.len());
    for bytes in files {
        let file = prost_types::FileDescriptorProto::decode(bytes.as_slice())
            .map_err(|error| Error::Descriptors(format!("invalid file descriptor: {error}")))?;
        match editions::has_edition(bytes) {
            Ok(_) => {}
            Err(editions::Error::Dialect { file, dialect }) => {
                faults.push(super::unsupported(Position::file(file), &dialect));
            }
            Err(error) => return Err(Error::Descriptors(error.to_string())),
        }
        waiting.push((file, bytes));
    }
    Error::from_diagnostics(faults)?;
    let mut pool = Pool::default();
    // A file can be added to the pool only after its imports.
    while !waiting.is_empty() {
        let before = waiting.len();
        let mut deferred = Vec::new();
        for (file, bytes) in waiting {
            if file.dependency.iter().all(|name| pool.has(name)) {
                pool.add(&file, bytes).map_err(|error| Error::Descriptors(format!("{error:?}")))?;
            } else {
                deferred.push((file, bytes));
            }
        }
        if deferred.len() == before {
            return Err(missing_imports(&pool, &deferred));
        }
        waiting = deferred;
    }
    Ok(pool)
}

fn missing_imports(pool: &Pool, files: &[(prost_types::FileDescriptorProto, &Vec<u8>)]) -> Error {
    let file_names: BTreeSet<&str> = files.iter().map(|(file, _)| file.name()).collect();
    let mut faults = Vec::new();
    for (file, _) in files {
        for import in &file.dependency {
            if !pool.has(import) && !file_names.contains(import.as_str()) {
                faults.push(crate::error::Diagnostic::new(
                    Position::file(file.name()),
                    format!("import {import} is not in the descriptor set"),
                    "include imports when you build the set: use protoc --include_imports or buf build",
                ));
            }
        }
    }
    match Error::from_diagnostics(faults) {
        Err(error) => error,
        Ok(()) => Error::Descriptors("the files have an import cycle".to_owned()),
    }
}
