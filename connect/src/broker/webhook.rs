//! The webhook adapter.

pub(super) fn source(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Source> {
    Err(super::not_built())
}
