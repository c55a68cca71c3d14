//! Generator errors. They address the author of the proto file and give the position, the problem and a fix.

use std::{fmt, io, path::PathBuf};

/// A position in a proto file. Lines and columns start at 1, as in editors.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The file's import path, or the path that the user gave if the file has no import path.
    pub file: String,
    /// The line, starting at 1, or 0 if the descriptors have no source information.
    pub line: u32,
    /// The column, starting at 1, or 0 if unknown.
    pub column: u32,
}

impl Position {
    /// Returns a position that refers to a whole file.
    pub fn file(file: impl Into<String>) -> Self {
        Position { file: file.into(), line: 0, column: 0 }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.line, self.column) {
            (0, _) => write!(f, "{}", self.file),
            (line, 0) => write!(f, "{}:{line}", self.file),
            (line, column) => write!(f, "{}:{line}:{column}", self.file),
        }
    }
}

/// One error in the user's proto files.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    /// The position of the error.
    pub position: Position,
    /// A description of the error.
    pub message: String,
    /// A suggested fix. May be empty if the message needs no further advice.
    pub help: String,
}

impl Diagnostic {
    /// Creates a diagnostic.
    pub fn new(
        position: impl Into<Position>,
        message: impl Into<String>,
        help: impl Into<String>,
    ) -> Self {
        Diagnostic { position: position.into(), message: message.into(), help: help.into() }
    }
}

impl From<&Position> for Position {
    fn from(position: &Position) -> Self {
        position.clone()
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.position, self.message)?;
        if !self.help.is_empty() {
            write!(f, "\n  help: {}", self.help)?;
        }
        Ok(())
    }
}

/// The reason that generation failed. Only an [`Error::Io`] during writing can leave partial output behind.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The user's protos have errors. The list is not empty and is sorted by position.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Protos(Vec<Diagnostic>),
    /// The invocation is invalid: an unknown language, parameter, layer or flag combination.
    #[error("{0}")]
    Usage(String),
    /// The descriptors are malformed, for example truncated or missing their imports.
    #[error("the descriptors cannot be read: {0}")]
    Descriptors(String),
    /// A file could not be read or written.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// `--check` found that the output directory is out of date.
    #[error("{0}")]
    Drift(String),
}

impl Error {
    /// Wraps an I/O error with the path that caused it.
    pub fn io(path: impl Into<PathBuf>, source: io::Error) -> Self {
        Error::Io { path: path.into(), source }
    }

    /// Returns `Ok` if there are no diagnostics, and otherwise all of them, sorted by position.
    ///
    /// # Errors
    /// [`Error::Protos`] if the list is not empty.
    pub fn from_diagnostics(mut diagnostics: Vec<Diagnostic>) -> Result<(), Error> {
        if diagnostics.is_empty() {
            return Ok(());
        }
        diagnostics.sort();
        diagnostics.dedup();
        Err(Error::Protos(diagnostics))
    }
}
