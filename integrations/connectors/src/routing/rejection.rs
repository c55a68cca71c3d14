//! The reasons for which routing rejects an event.

/// Why an event becomes a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) reason: &'static str,
    pub(crate) cause: String,
}

impl Rejection {
    pub(super) fn too_large(cause: String) -> Self {
        Self { reason: "EVENT_TOO_LARGE", cause }
    }

    pub(super) fn not_decodable(cause: String) -> Self {
        Self { reason: "EVENT_NOT_DECODABLE", cause }
    }

    pub(super) fn without_key(cause: String) -> Self {
        Self { reason: "EVENT_WITHOUT_KEY", cause }
    }
}
