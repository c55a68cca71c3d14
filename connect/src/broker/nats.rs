//! The nats adapter.

pub(super) fn jetstream_source(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Source> {
    Err(super::not_built())
}

pub(super) fn core_source(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Source> {
    Err(super::not_built())
}

pub(super) fn jetstream_sink(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Connect<dyn super::Sink>> {
    Err(super::not_built())
}

pub(super) fn core_sink(
    _: &serde_json::Value,
    _: super::Context<'_>,
) -> crate::error::Result<super::Connect<dyn super::Sink>> {
    Err(super::not_built())
}
