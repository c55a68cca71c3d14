//! `callboard gen`: runs the code generator with the CLI's output formats and exit codes.

use std::io::{self, Write};

use callboard_sdk_gen::{
    cli::{self, GenArgs},
    error::Error,
    output::Report,
};
use serde::Serialize;

use crate::{
    args::Global,
    failure::{Exit, Failure},
    output::{Printable, visible},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Generation {
    written: Vec<String>,
    unchanged: Vec<String>,
    removed: Vec<String>,
}

impl Printable for Generation {
    const KIND: &'static str = "Generation";
    const COLUMNS: &'static [&'static str] = &["WRITTEN", "UNCHANGED", "REMOVED"];

    fn cells(&self) -> Vec<String> {
        let counts = [&self.written, &self.unchanged, &self.removed];
        counts.map(|files| files.len().to_string()).into()
    }

    fn name(&self) -> String {
        self.names().join(" ")
    }

    fn names(&self) -> Vec<String> {
        self.written.iter().chain(&self.unchanged).cloned().collect()
    }

    /// Lists only the written and removed files. The count of unchanged files goes to stderr.
    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        for file in &self.written {
            writeln!(out, "wrote {}", visible(file))?;
        }
        for file in &self.removed {
            writeln!(out, "removed {}", visible(file))?;
        }
        Ok(())
    }
}

/// Generates code. With `--check`, only compares it with the existing files.
pub(super) fn run(args: &GenArgs, global: &Global) -> Result<(), Failure> {
    let report = cli::run(args).map_err(|error| to_failure(&error))?;
    global.reporter().paragraph(&report.to_string());
    let Report { written, unchanged, removed, .. } = report;
    Ok(global.printer().one(&Generation { written, unchanged, removed })?)
}

/// Converts an error of the code generator to a failure.
pub(super) fn to_failure(error: &Error) -> Failure {
    let message = error.to_string();
    let failure = match error {
        Error::Usage(_) => Failure::usage(message),
        Error::Protos(_) => Failure::new(Exit::Other, "PROTO_FAULTS", message)
            .advice("correct the proto files; nothing was written"),
        Error::Drift(_) => Failure::new(Exit::Conflict, "DRIFT", message)
            .advice("run the same command without --check, and commit the generated files"),
        Error::Descriptors(_) => Failure::new(Exit::Other, "DESCRIPTORS", message)
            .advice("build the descriptor set with all imports (protoc --include_imports)"),
        Error::Io { .. } => Failure::new(Exit::Other, "IO", message),
    };
    failure.with_own_lines()
}
