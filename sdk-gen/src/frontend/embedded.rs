//! Proto files that are built into the generator: Callboard's options and types, the equivalent subset of Spawn's
//! options, and the HTTP rules of `google.api`. protox supplies the well-known types of `google.protobuf`.

use std::path::Path;

use prost_reflect::FileDescriptor;
use prost_types::FileDescriptorProto;
use protox::{
    Compiler,
    file::{ChainFileResolver, File, FileResolver, GoogleFileResolver},
};

use crate::error::Error;

const FILES: [(&str, &str); 7] = [
    ("callboard/type/v1/type.proto", include_str!("../../../proto/callboard/type/v1/type.proto")),
    (
        "callboard/options/v1/options.proto",
        include_str!("../../../proto/callboard/options/v1/options.proto"),
    ),
    ("spawn/actors/actor.proto", include_str!("../../proto/spawn/actors/actor.proto")),
    ("spawn/actors/extensions.proto", include_str!("../../proto/spawn/actors/extensions.proto")),
    ("google/api/annotations.proto", include_str!("../../proto/google/api/annotations.proto")),
    ("google/api/http.proto", include_str!("../../proto/google/api/http.proto")),
    ("google/api/httpbody.proto", include_str!("../../proto/google/api/httpbody.proto")),
];

/// Returns true if `path` is the import path of an embedded file.
pub(crate) fn has(path: &Path) -> bool {
    FILES.iter().any(|(file, _)| Path::new(file) == path)
}

/// Serves the embedded files.
pub(crate) struct EmbeddedFiles;

impl FileResolver for EmbeddedFiles {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match FILES.iter().find(|(path, _)| *path == name) {
            Some((path, source)) => File::from_source(path, source),
            None => Err(protox::Error::file_not_found(name)),
        }
    }
}

/// Returns the descriptors of Callboard's options and all their imports, in dependency order.
pub(crate) fn option_files() -> Result<Vec<FileDescriptorProto>, Error> {
    compile("callboard/options/v1/options.proto")
}

/// Returns true if the file is identical to one of the embedded `google.api` files, regardless of which compiler read
/// it. Returns false for a user's modified copy, and for a file that imports such a copy.
pub(crate) fn is_google_api(file: &FileDescriptor) -> bool {
    if !file.name().starts_with("google/api/") || !has(Path::new(file.name())) {
        return false;
    }
    let descriptor =
        FileDescriptorProto { source_code_info: None, ..file.file_descriptor_proto().clone() };
    compile(file.name()).is_ok_and(|files| files.last() == Some(&descriptor))
        && file
            .dependencies()
            .all(|import| import.package_name() == "google.protobuf" || is_google_api(&import))
}

fn compile(name: &str) -> Result<Vec<FileDescriptorProto>, Error> {
    let mut resolver = ChainFileResolver::new();
    resolver.add(EmbeddedFiles);
    resolver.add(GoogleFileResolver::new());
    let mut compiler = Compiler::with_file_resolver(resolver);
    compiler.include_imports(true).open_file(name).map_err(|error| {
        Error::Descriptors(format!("failed to compile the embedded file {name}: {error:?}"))
    })?;
    Ok(compiler.file_descriptor_set().file)
}
