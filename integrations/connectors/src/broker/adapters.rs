//! Selects the adapter for the broker section of a definition.

use serde_json::Value;

use super::{Connect, Context, Sink, Source};
use crate::{
    error::{Error, Result},
    routing::SourceSettings,
};

/// The names of the sections that select a broker.
pub(crate) const NAMES: [&str; 8] =
    ["kafka", "rabbitmq", "jetstream", "nats", "sqs", "pubsub", "webhook", "http"];

/// Validates the broker section of a source.
pub(crate) fn source(
    broker: &str,
    settings: &Value,
    common: &SourceSettings,
    cx: Context<'_>,
) -> Result<Source> {
    match broker {
        #[cfg(feature = "kafka")]
        "kafka" => super::kafka::source(settings, cx),
        #[cfg(feature = "rabbitmq")]
        "rabbitmq" => super::rabbitmq::source(settings, cx),
        #[cfg(feature = "nats")]
        "jetstream" => super::nats::jetstream_source(settings, cx),
        #[cfg(feature = "nats")]
        "nats" => super::nats::core_source(settings, cx),
        #[cfg(feature = "sqs")]
        "sqs" => super::sqs::source::source(settings, cx),
        #[cfg(feature = "pubsub")]
        "pubsub" => super::pubsub::source::source(settings, cx),
        #[cfg(feature = "http")]
        "webhook" => super::webhook::source(settings, common, cx),
        "http" => Err(Error::Definition("the section of an HTTP source is named `webhook`".into())),
        _ => Err(not_built()),
    }
}

/// Validates the broker section of a sink.
pub(crate) fn sink(broker: &str, settings: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    match broker {
        #[cfg(feature = "kafka")]
        "kafka" => super::kafka::sink(settings, cx),
        #[cfg(feature = "rabbitmq")]
        "rabbitmq" => super::rabbitmq::sink(settings, cx),
        #[cfg(feature = "nats")]
        "jetstream" => super::nats::jetstream_sink(settings, cx),
        #[cfg(feature = "nats")]
        "nats" => super::nats::core_sink(settings, cx),
        #[cfg(feature = "sqs")]
        "sqs" => super::sqs::sink::sink(settings, cx),
        #[cfg(feature = "pubsub")]
        "pubsub" => super::pubsub::sink::sink(settings, cx),
        #[cfg(feature = "http")]
        "http" => super::http::sink(settings, cx),
        "webhook" => Err(Error::Definition("the section of an HTTP sink is named `http`".into())),
        _ => Err(not_built()),
    }
}

fn not_built() -> Error {
    Error::Definition(
        "this callboard-connect was built without the cargo feature for this broker".into(),
    )
}
