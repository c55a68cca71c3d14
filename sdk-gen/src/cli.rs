//! The arguments and implementation of `callboard gen`, which the CLI includes as a subcommand.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::{
    error::Error,
    frontend::{descriptor_set, sources},
    lang::{Layer, Options, language},
    model::File,
    output::{self, Origins, Report},
};

/// Generate typed clients, actor classes and registration constants from proto files.
#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Example: callboard gen --lang typescript -I proto --out src/gen proto/acme/v1/counter.proto"
)]
pub struct GenArgs {
    /// Output language: typescript (ts), python (py), java, go or rust.
    #[arg(long, value_name = "NAME")]
    pub lang: String,
    /// Output directory. Previously generated files are removed if their proto file was deleted.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Directory to search for imports, repeatable. Default: the current directory.
    #[arg(long = "include", short = 'I', value_name = "DIR")]
    pub include: Vec<PathBuf>,
    /// Also generate code for imported files, except those bundled with protobuf or the SDK.
    #[arg(long)]
    pub include_imports: bool,
    /// Part of the code to generate: messages, actor or all.
    #[arg(long, value_name = "LAYER", default_value = "all")]
    pub layer: String,
    /// Language-specific option as NAME=VALUE, repeatable.
    #[arg(long = "plugin-opt", value_name = "NAME=VALUE")]
    pub plugin_opt: Vec<String>,
    /// File with a serialised FileDescriptorSet to read instead of proto files. PROTO then names files in the set.
    #[arg(long, value_name = "FILE", conflicts_with = "include")]
    pub descriptor_set: Option<PathBuf>,
    /// Check that the generated code is up to date, without writing files. If the code is out of date, the command
    /// lists the differences and fails.
    #[arg(long)]
    pub check: bool,
    /// Proto files to generate code for, or directories to search for proto files.
    #[arg(value_name = "PROTO", required_unless_present = "descriptor_set")]
    pub protos: Vec<PathBuf>,
}

/// Runs the generator. Prints nothing; the caller displays the returned report.
///
/// # Errors
/// Any [`Error`]. [`Error::Drift`] is returned only with `--check`.
pub fn run(args: &GenArgs) -> Result<Report, Error> {
    let language = language(&args.lang)?;
    let layer: Layer = args.layer.parse()?;
    let mut options = Options { layer, ..Options::default() };
    for option in &args.plugin_opt {
        let (name, value) = option.split_once('=').ok_or_else(|| {
            Error::Usage(format!("invalid --plugin-opt {option}: expected NAME=VALUE"))
        })?;
        options.parameters.insert(name.to_owned(), value.to_owned());
    }
    options.check(language)?;
    let mut model = match &args.descriptor_set {
        None => sources::compile(&args.protos, &args.include)?,
        Some(set) => {
            let targets: Vec<String> =
                args.protos.iter().map(|path| path.to_string_lossy().into_owned()).collect();
            descriptor_set::read(set, &targets)?
        }
    };
    if args.include_imports {
        model = model.with_imports();
    }
    language.infer_parameters(&args.out, &mut options)?;
    let mut files = crate::generate(&model, language, &options)?;
    files.extend(language.run_plugins(&model, &options, &args.out)?);
    let origins = Origins {
        generated: model.targets().map(|file| file.path.clone()).collect(),
        roots: match &args.descriptor_set {
            Some(set) => vec![set.clone()],
            None if args.include.is_empty() => vec![PathBuf::from(".")],
            None => args.include.clone(),
        },
    };
    let kind = format!("{}/{layer}", language.name());
    let mut report = if args.check {
        output::check(&args.out, &kind, &files, &origins)?
    } else {
        output::write(&args.out, &kind, &files, &origins)?
    };
    if layer.has_messages() {
        let is_missing = |file: &&File| {
            language.messages_path(file).is_some_and(|path| !has_code(&args.out, &path))
        };
        let missing = model.missing_imports().filter(is_missing);
        report.missing = missing.map(|file| file.path.clone()).collect();
    }
    report.uninstalled = output::uninstalled(&args.out, &files);
    Ok(report)
}

/// Returns true if the directory contains the module, even if another tool generated it.
fn has_code(folder: &Path, module: &str) -> bool {
    ["py", "ts", "js"].iter().any(|ending| folder.join(format!("{module}.{ending}")).is_file())
}
