//! The sqs adapter.

pub(super) fn source(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Source> {
    Err(super::not_built())
}

pub(super) fn sink(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Connect<dyn super::Sink>> {
    Err(super::not_built())
}
