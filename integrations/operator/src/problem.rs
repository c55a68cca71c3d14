//! The operator's error type. Every error ends up in a condition of the affected resource.

pub(crate) type Result<T, E = Problem> = std::result::Result<T, E>;

/// Why a resource is not ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Problem {
    /// The reason of the condition, in CamelCase.
    pub(crate) reason: &'static str,
    pub(crate) message: String,
    /// True if the problem is a normal stage of a change, and needs no action from the user.
    pub(crate) is_progress: bool,
}

impl Problem {
    pub(crate) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), is_progress: false }
    }

    pub(crate) fn progress(reason: &'static str, message: impl Into<String>) -> Self {
        Self { is_progress: true, ..Self::new(reason, message) }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new("InvalidSpec", message)
    }

    /// Reports a field of Spawn that Callboard can neither honour nor safely ignore.
    pub(crate) fn unsupported(field: &str, advice: &str) -> Self {
        Self::new(UNSUPPORTED_FIELD, format!("{field} is not supported: {advice}"))
    }

    /// Starts the message with the name of the thing that it is about.
    pub(crate) fn about(self, subject: &str) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

pub(crate) const UNSUPPORTED_FIELD: &str = "UnsupportedField";

impl From<kube::Error> for Problem {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::new("RejectedByKubernetes", status.message),
            error => Self::new("KubernetesUnreachable", error.to_string()),
        }
    }
}

impl From<callboard::Error> for Problem {
    fn from(error: callboard::Error) -> Self {
        use callboard::Code::{DeadlineExceeded, Unavailable};
        match error.code() {
            DeadlineExceeded | Unavailable => {
                // The rest of the message advises callers of actors on retries.
                Self::new(
                    "NodesUnreachable",
                    error.message().split("; ").next().unwrap_or_default(),
                )
            }
            _ => Self::new("RejectedByNodes", error.message()),
        }
    }
}
