//! Runs protoc-gen-go with `go run` in the user's module. Users therefore need neither protoc nor `M` flags, and the
//! plugin has the same version as their protobuf runtime.

use std::{
    collections::BTreeSet,
    fs,
    io::Write,
    path::{Component, Path, PathBuf},
    process::{Command, Stdio},
    thread,
};

use prost::Message;
use prost_types::FileDescriptorProto;

use super::packages::{Layout, Package};
use crate::{
    error::Error,
    frontend::{
        embedded,
        plugin::{Request, Response},
    },
    lang::{Options, OutputFile, header},
    model::Model,
};

/// The package of each plugin, and the suffix of its files.
const MESSAGES: (&str, &str) = ("google.golang.org/protobuf/cmd/protoc-gen-go", ".pb.go");
const GRPC: (&str, &str) = ("google.golang.org/grpc/cmd/protoc-gen-go-grpc", "_grpc.pb.go");

/// Returns the root of the Go module that contains `out`, and the import path of `out`.
pub(super) fn enclosing_module(out: &Path) -> Result<(PathBuf, String), Error> {
    let absolute =
        std::path::absolute(out).map_err(|source| Error::Io { path: out.to_owned(), source })?;
    // The directory may not exist yet, so it cannot be canonicalised.
    let mut folder = PathBuf::new();
    for part in absolute.components() {
        if part == Component::ParentDir {
            folder.pop();
        } else {
            folder.push(part);
        }
    }
    let enclosing = folder.ancestors().find_map(|root| {
        let text = fs::read_to_string(root.join("go.mod")).ok()?;
        let line = text.lines().find_map(|line| line.trim().strip_prefix("module"))?;
        let module = line.split("//").next()?.trim().trim_matches('"').to_owned();
        let parts = folder.strip_prefix(root).ok()?.iter();
        Some((
            root.to_owned(),
            parts.fold(module, |path, part| path + "/" + &part.to_string_lossy()),
        ))
    });
    enclosing.ok_or_else(|| {
        Error::Usage(format!(
            "{} is not inside a Go module; run `go mod init` first",
            out.display()
        ))
    })
}

/// Returns the files that the official plugins generate for the model's targets.
pub(super) fn run(model: &Model, options: &Options, out: &Path) -> Result<Vec<OutputFile>, Error> {
    let layout = Layout::new(options);
    let (root, _) = enclosing_module(out)?;
    let mut builder = RequestBuilder {
        model,
        layout,
        seen: BTreeSet::new(),
        parameters: vec!["paths=source_relative".to_owned()],
        files: Vec::new(),
    };
    model.targets().try_for_each(|file| builder.add(&file.path))?;
    let request = Request {
        file_to_generate: model.targets().map(|file| file.path.clone()).collect(),
        parameter: Some(builder.parameters.join(",")),
        proto_file: builder.files,
    };
    let grpc = (options.get("grpc", "false") == "true").then_some(GRPC);
    let mut files: Vec<OutputFile> = Vec::new();
    for (plugin, suffix) in [MESSAGES].into_iter().chain(grpc) {
        let response = execute(plugin, &root, &request.encode_to_vec())?;
        for proto in model.targets() {
            let name = format!("{}{suffix}", proto.stem());
            let Some(file) = response.file.iter().find(|file| file.name() == name) else {
                continue;
            };
            let path = layout.output_stem(proto)? + suffix;
            if files.iter().any(|file| file.path == path) {
                return Err(Error::Usage(format!(
                    "two proto files would both be generated to {path}; rename one of them"
                )));
            }
            let content = format!("// {}\n\n{}", header(&proto.path).join("\n// "), file.content());
            files.push(OutputFile { path, content });
        }
    }
    Ok(files)
}

/// Collects descriptors in dependency order, with an `M` flag for each.
struct RequestBuilder<'a> {
    model: &'a Model,
    layout: Layout<'a>,
    seen: BTreeSet<String>,
    parameters: Vec<String>,
    files: Vec<Vec<u8>>,
}

impl RequestBuilder<'_> {
    fn add(&mut self, path: &str) -> Result<(), Error> {
        if !self.seen.insert(path.to_owned()) {
            return Ok(());
        }
        let (imports, descriptor, package) = if let Some(file) = self.model.file(path) {
            // Concatenated messages are merged, which restores the comments.
            let comments = FileDescriptorProto {
                source_code_info: file.source_info.clone(),
                ..Default::default()
            };
            let descriptor = [file.descriptor.clone(), comments.encode_to_vec()].concat();
            (file.descriptor_dependencies.clone(), descriptor, Some(self.layout.package(file)?))
        } else {
            // A file with Spawn's options imports Callboard's options only in its translated descriptor.
            let file = embedded::option_files()?.into_iter().find(|file| file.name() == path);
            let file = file.ok_or_else(|| Error::Descriptors(format!("{path} is missing")))?;
            (file.dependency.clone(), file.encode_to_vec(), Package::provided(path))
        };
        imports.iter().try_for_each(|import| self.add(import))?;
        self.parameters.extend(package.map(|it| format!("M{path}={};{}", it.path, it.name)));
        self.files.push(descriptor);
        Ok(())
    }
}

fn execute(plugin: &str, root: &Path, request: &[u8]) -> Result<Response, Error> {
    let failed = |cause: &str| {
        Error::Usage(format!("`go run {plugin}` failed in {}: {}", root.display(), cause.trim()))
    };
    let mut child = Command::new("go")
        .args(["run", plugin])
        .current_dir(root)
        // The plugin runs on this machine, also during a cross-compilation.
        .env_remove("GOOS")
        .env_remove("GOARCH")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| {
            failed(&format!("{error}; install Go, or omit the messages with --layer actor"))
        })?;
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let output = thread::scope(|scope| {
        // If the write fails, the plugin has exited, and its stderr has the cause.
        scope.spawn(move || stdin.write_all(request));
        child.wait_with_output()
    })
    .map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&String::from_utf8_lossy(&output.stderr)));
    }
    let response =
        Response::decode(output.stdout.as_slice()).map_err(|error| failed(&error.to_string()))?;
    match &response.error {
        Some(error) => Err(failed(error)),
        None => Ok(response),
    }
}
