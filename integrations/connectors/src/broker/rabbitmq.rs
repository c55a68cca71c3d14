//! The settings of RabbitMQ sources and sinks.

mod connection;
mod consumer;
mod endpoint;
mod lock;
mod properties;
mod publisher;

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use self::{
    consumer::{Consumer, SourceSettings},
    endpoint::Endpoint,
    publisher::{Publisher, SinkSettings},
};
use super::{Connect, Context, Sink, Source};
use crate::{
    error::{Error, Result},
    settings,
};

pub(super) fn source(section: &Value, cx: Context<'_>) -> Result<Source> {
    let (endpoint, settings) = parse::<SourceSettings>(section, cx)?;
    if settings.queue.is_empty() {
        return Err(Error::Definition("queue: the name must not be empty".into()));
    }
    Ok(Source::Queue(Box::pin(async move {
        Ok(Box::new(Consumer::open(Arc::new(endpoint), settings).await?) as _)
    })))
}

pub(super) fn sink(section: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let (endpoint, settings) = parse::<SinkSettings>(section, cx)?;
    if settings.exchange.is_empty() && settings.routing_key.is_none() {
        return Err(Error::Definition(
            "specify an `exchange`, or the name of a queue as `routing_key`".into(),
        ));
    }
    if let Some(template) = settings.routing_key.as_ref().filter(|_| cx.is_new) {
        template.check().map_err(|cause| Error::Definition(format!("routing_key: {cause}")))?;
    }
    Ok(Box::pin(async move { Ok(Box::new(Publisher::open(&endpoint, settings).await?) as _) }))
}

/// Parses the connection's settings and the remaining ones separately, because serde's `flatten` loses field names.
fn parse<T: DeserializeOwned>(section: &Value, cx: Context<'_>) -> Result<(Endpoint, T)> {
    let (specific, common) =
        settings::parse::<serde_json::Map<_, _>>(section)?.into_iter().partition(|(name, _)| {
            ["queue", "prefetch", "exclusive", "exchange", "routing_key"].contains(&name.as_str())
        });
    let common = settings::parse(&Value::Object(common))?;
    let specific = settings::parse(&Value::Object(specific))?;
    Ok((Endpoint::new(common, cx)?, specific))
}
