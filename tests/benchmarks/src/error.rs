//! Benchmark errors. Every error aborts the measurement, because results that include failures are not valid.

/// The reason that a subcommand failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A file, pipe, process or socket failed.
    #[error("input or output failed: {0}")]
    Io(#[from] std::io::Error),
    /// A connection could not be established.
    #[error("cannot connect: {0}")]
    Connect(#[from] tonic::transport::Error),
    /// A call or stream failed with a gRPC status.
    #[error("the call failed: {0}")]
    Status(#[from] Box<tonic::Status>),
    /// A host session failed.
    #[error(transparent)]
    Host(#[from] callboard_host::Error),
    /// A file or a child process's output is not the expected JSON.
    #[error("cannot read JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The state store returned an error.
    #[error("the store failed: {0}")]
    Store(#[from] callboard_statestore::Error),
    /// Any other failure, described by a message.
    #[error("{0}")]
    Failed(String),
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        Self::Status(Box::new(status))
    }
}

impl Error {
    /// Creates an error from a message.
    pub(crate) fn failed(sentence: impl Into<String>) -> Self {
        Self::Failed(sentence.into())
    }
}
