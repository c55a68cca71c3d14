//! Assigns a Go package and an output path to each proto file.

use super::SDK;
use crate::{error::Error, lang::Options, model::File};

/// Go's keywords, and the two other names that an importable package cannot have.
const RESERVED: &str = "break case chan const continue default defer else fallthrough for func go goto if import \
    interface map package range return select struct switch type var main init";

/// A Go package.
pub(super) struct Package {
    pub(super) path: String,
    pub(super) name: String,
}

impl Package {
    /// Parses the value of `go_package`: an import path, optionally followed by `;NAME`.
    fn parse(text: &str) -> Self {
        let last = text.rsplit('/').next().unwrap_or(text);
        let (path, name) = text.split_once(';').unwrap_or((text, last));
        let mut name = name.replace(|letter: char| !letter.is_alphanumeric(), "_");
        if !name.starts_with(char::is_alphabetic) || RESERVED.split(' ').any(|word| word == name) {
            name.insert(0, '_');
        }
        Package { path: path.to_owned(), name }
    }

    /// Returns the package of a proto whose code ships with the SDK or with Google's modules.
    pub(super) fn provided(proto: &str) -> Option<Self> {
        let path = match proto.split('/').collect::<Vec<_>>()[..] {
            [
                "callboard",
                part @ ("type" | "options" | "gateway" | "host" | "control"),
                "v1",
                _,
            ] => format!("{SDK}/pb/{part}v1"),
            ["google", "api", "annotations.proto" | "http.proto"] => {
                "google.golang.org/genproto/googleapis/api/annotations".to_owned()
            }
            ["google", "api", "httpbody.proto"] => {
                "google.golang.org/genproto/googleapis/api/httpbody".to_owned()
            }
            _ => return None,
        };
        Some(Package::parse(&path))
    }
}

/// The mapping from proto files to Go packages.
#[derive(Clone, Copy)]
pub(super) struct Layout<'a> {
    /// The import path of the output directory. Without it, output paths follow the protos' paths.
    module: Option<&'a str>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        Layout { module: options.parameters.get("module").map(|path| path.trim_end_matches('/')) }
    }

    /// Returns a file's package. Without `go_package`, `acme.shop.v1` becomes `MODULE/acme/shop/v1`, named `shopv1`.
    pub(super) fn package(self, file: &File) -> Result<Package, Error> {
        let declared = || file.go_package.as_deref().map(Package::parse);
        if let Some(package) = Package::provided(&file.path).or_else(declared) {
            return Ok(package);
        }
        let module = self.module.ok_or_else(|| {
            Error::Usage(format!(
                "{} has no go_package; add that option, or set the parameter module to the import path of the \
                 output directory",
                file.path
            ))
        })?;
        let path = format!("{module}/{}", file.package.replace('.', "/"));
        let is_version = |part: &str| {
            part.strip_prefix('v').is_some_and(|rest| rest.starts_with(char::is_numeric))
        };
        Ok(match file.package.split('.').collect::<Vec<_>>()[..] {
            [.., name, version] if is_version(version) => {
                Package::parse(&format!("{path};{name}{version}"))
            }
            _ => Package::parse(path.trim_end_matches('/')),
        })
    }

    /// Returns the output path of a file's code, without a suffix.
    pub(super) fn output_stem(self, file: &File) -> Result<String, Error> {
        let Some(module) = self.module else { return Ok(file.stem().to_owned()) };
        let package = self.package(file)?.path;
        let path = format!("{package}/{}", file.stem().rsplit('/').next().unwrap_or_default());
        let relative = path
            .strip_prefix(&format!("{module}/"))
            .filter(|path| !path.split('/').any(|part| part == ".."));
        relative.map(str::to_owned).ok_or_else(|| {
            Error::Usage(format!(
                "the Go package of {} is \"{package}\", which is outside the output directory \"{module}\"; change \
                 or remove its go_package, or choose another output directory",
                file.path
            ))
        })
    }
}
