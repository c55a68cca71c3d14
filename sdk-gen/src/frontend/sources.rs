//! Compiles `.proto` files with protox, so that protoc is not needed.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use prost_reflect::DescriptorPool;

use super::{
    embedded,
    loader::{Loader, import_path, list},
    pool::Pool,
};
use crate::{
    error::{Diagnostic, Error, Position},
    model::{self, Model},
};

/// Compiles `protos` and all their imports. Each entry is a file inside one of `includes`, given as a disk path or an
/// import path, or a directory to search for proto files. If `includes` is empty, the current directory is used.
///
/// # Errors
/// [`Error::Protos`] with file and line for errors in the files, [`Error::Usage`] if no file was given or a file does
/// not exist, [`Error::Io`] if a directory cannot be read.
pub fn compile(protos: &[PathBuf], includes: &[PathBuf]) -> Result<Model, Error> {
    let (pool, targets) = load(protos, includes)?;
    model::build(pool, &targets)
}

/// Compiles files like [`compile`], but returns their descriptors without checking or translating any options.
///
/// # Errors
/// The same as for [`compile`].
pub fn descriptors(protos: &[PathBuf], includes: &[PathBuf]) -> Result<DescriptorPool, Error> {
    Ok(load(protos, includes)?.0.descriptors().clone())
}

/// Returns the compiled files, and the import paths of `protos`.
fn load(protos: &[PathBuf], includes: &[PathBuf]) -> Result<(Pool, BTreeSet<String>), Error> {
    let current_dir = [PathBuf::from(".")];
    let includes = if includes.is_empty() { &current_dir } else { includes };
    for include in includes {
        if !include.is_dir() {
            let missing = io::Error::new(io::ErrorKind::NotFound, "no such include directory");
            return Err(Error::io(include, missing));
        }
    }
    let protos = expand(protos, includes)?;
    let mut loader = Loader::new(includes);
    let mut targets = BTreeSet::new();
    for proto in &protos {
        match name_of(proto, includes) {
            Ok(name) => {
                loader.load(&name);
                targets.insert(name);
            }
            Err(fault) => loader.diagnostics.push(fault),
        }
    }
    Error::from_diagnostics(loader.diagnostics)?;
    Ok((loader.pool, targets))
}

/// Returns the import path of a file that the user named.
fn name_of(proto: &Path, includes: &[PathBuf]) -> Result<String, Diagnostic> {
    let position = || Position::file(proto.display().to_string());
    let name = import_path(proto, includes);
    if !proto.is_file() {
        // `expand` has checked that the file is inside an include directory or is built in.
        return Ok(name.unwrap_or_else(|| proto.to_string_lossy().replace('\\', "/")));
    }
    let Some(name) = name else {
        let folder = proto.parent().filter(|folder| !folder.as_os_str().is_empty());
        return Err(Diagnostic::new(
            position(),
            format!("file '{}' is not in any include path", proto.display()),
            format!(
                "specify the root directory of your import paths, for example with -I {} (searched: {})",
                folder.unwrap_or(Path::new(".")).display(),
                list(includes)
            ),
        ));
    };
    let is_same_file = |other: &Path| fs::canonicalize(other).ok() == fs::canonicalize(proto).ok();
    let first = includes.iter().map(|include| include.join(&name)).find(|path| path.is_file());
    match first.filter(|first| !is_same_file(first)) {
        None => Ok(name),
        Some(first) => Err(Diagnostic::new(
            position(),
            format!(
                "import \"{name}\" resolves to {}, which comes first in the include path",
                first.display()
            ),
            "put the -I option for the intended file first",
        )),
    }
}

/// Replaces each directory with the proto files inside it, and checks that the other entries exist.
fn expand(protos: &[PathBuf], includes: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    let mut files = Vec::new();
    for proto in protos {
        if proto.is_dir() {
            let before = files.len();
            add_protos(proto, &mut files)?;
            if files.len() == before {
                let text = format!("{} contains no .proto files", proto.display());
                return Err(Error::Usage(text));
            }
        } else if proto.is_file()
            || includes.iter().any(|include| include.join(proto).is_file())
            || embedded::has(proto)
        {
            files.push(proto.clone());
        } else {
            return Err(Error::Usage(format!(
                "{} does not exist in the current directory or in the include path ({})",
                proto.display(),
                list(includes)
            )));
        }
    }
    if files.is_empty() {
        return Err(Error::Usage("no proto files were given".to_owned()));
    }
    Ok(files)
}

/// Adds the proto files in a directory and its subdirectories to `files`.
///
/// # Errors
/// [`Error::Io`] if a directory cannot be read.
pub fn add_protos(folder: &Path, files: &mut Vec<PathBuf>) -> Result<(), Error> {
    let io = |error| Error::io(folder, error);
    let mut entries =
        fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(io)?;
    // The order of directory entries depends on the operating system.
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        if entry.file_type().map_err(io)?.is_dir() {
            add_protos(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    Ok(())
}
