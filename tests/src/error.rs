//! Errors that prevent a process-level test from running. A violated guarantee is reported as a finding instead.

/// An error of the test harness.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file, pipe, process or socket failed.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The process is not root and cannot create user namespaces.
    #[error(
        "this test needs network namespaces; run it as root, or enable user namespaces (set \
             user.max_user_namespaces above 0, and check that no security policy blocks them): {0}"
    )]
    NoNamespaces(std::io::Error),
    /// Any other failure, with a message.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Creates an error from a message.
    pub fn failed(sentence: impl Into<String>) -> Self {
        Self::Failed(sentence.into())
    }

    /// Returns a `map_err` function that wraps an I/O error with the failed operation.
    pub fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Self {
        let what = what.into();
        move |source| Self::Io { what, source }
    }
}
