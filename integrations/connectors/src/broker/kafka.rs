//! Apache Kafka, as a log and as a sink.
//!
//! The adapter uses krafka's producer and admin client. The module `reader` explains why it does not use the consumer.

mod auth;
mod batches;
mod cluster;
mod failure;
mod log;
mod reader;
mod sink;

use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;

use self::{auth::Sasl, cluster::Cluster, log::KafkaLog, sink::KafkaSink};
use super::{Connect, Context, Log, Sink, Source};
use crate::{
    error::{Error, Result},
    settings::{self, Addresses, Names},
    tls::Tls,
};

const DEFAULT_PORT: u16 = 9092;
/// Kafka's limit for the name of a topic. It is also applied to groups.
const NAME_BYTES_MAX: usize = 249;
/// The maximum number of topics of one source. Each has a client of its own.
const TOPICS_MAX: usize = 100;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    brokers: Addresses,
    topic: Option<Names>,
    topics: Option<Names>,
    tls: Option<Tls>,
    sasl: Option<Sasl>,
    lag_group: Option<LagGroup>,
}

/// The consumer group to which a source copies its offsets.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected the name of a consumer group, or false")]
enum LagGroup {
    Enabled(bool),
    Named(String),
}

pub(super) fn source(settings: &Value, cx: Context<'_>) -> Result<Source> {
    let settings: Settings = settings::parse(settings)?;
    let group = match &settings.lag_group {
        None | Some(LagGroup::Enabled(true)) => Some(client_id(cx)),
        Some(LagGroup::Enabled(false)) => None,
        Some(LagGroup::Named(name)) if (1..=NAME_BYTES_MAX).contains(&name.len()) => {
            Some(name.clone())
        }
        Some(LagGroup::Named(_)) => {
            return Err(Error::Definition(format!(
                "lag_group must have 1 to {NAME_BYTES_MAX} bytes; write `false` to commit no offsets"
            )));
        }
    };
    let logs = settings.topics()?.iter().map(|topic| {
        let cluster = settings.cluster(topic, cx)?;
        let group = group.clone();
        let connect: Connect<dyn Log> =
            Box::pin(async move { Ok(Box::new(KafkaLog { cluster: cluster.await?, group }) as _) });
        Ok((topic.clone(), connect))
    });
    logs.collect::<Result<_>>().map(Source::Logs)
}

pub(super) fn sink(settings: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let settings: Settings = settings::parse(settings)?;
    if settings.lag_group.is_some() {
        return Err(Error::Definition("lag_group applies only to sources; remove it".into()));
    }
    let [topic] = settings.topics()? else {
        return Err(Error::Definition(
            "a sink publishes to one topic; define a sink for each".into(),
        ));
    };
    let cluster = settings.cluster(topic, cx)?;
    Ok(Box::pin(
        async move { Ok(Box::new(KafkaSink::new(cluster.await?).await?) as Box<dyn Sink>) },
    ))
}

fn client_id(cx: Context<'_>) -> String {
    format!("callboard-{}", cx.name)
}

impl Settings {
    fn topics(&self) -> Result<&[String]> {
        let invalid = |text: String| Err(Error::Definition(text));
        let ((Some(Names(topics)), None) | (None, Some(Names(topics)))) =
            (&self.topic, &self.topics)
        else {
            return invalid("specify either `topic` or a list of `topics`".into());
        };
        if !(1..=TOPICS_MAX).contains(&topics.len()) {
            return invalid(format!("topics must list 1 to {TOPICS_MAX} topics"));
        }
        match topics.iter().enumerate().find(|(index, topic)| topics[..*index].contains(topic)) {
            Some((_, topic)) => invalid(format!("topics lists {topic:?} twice")),
            None => Ok(topics),
        }
    }

    /// Validates the settings, and returns a future that connects.
    fn cluster(
        &self,
        topic: &str,
        cx: Context<'_>,
    ) -> Result<impl Future<Output = Result<Arc<Cluster>>> + use<>> {
        let topic = topic.to_owned();
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if !(1..=NAME_BYTES_MAX).contains(&topic.len()) || !topic.chars().all(is_legal) {
            return Err(Error::Definition(format!(
                "{topic:?} is not the name of one topic; use 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' and '-'"
            )));
        }
        let seeds = self.brokers.0.iter().map(|address| seed(address, cx));
        let seeds = seeds.collect::<Result<Vec<_>>>()?;
        let auth = auth::config(self.tls.as_ref(), self.sasl.as_ref(), cx.policy)?;
        Ok(Cluster::connect(seeds.join(","), topic, client_id(cx), auth, cx.policy.clone()))
    }
}

fn seed(address: &str, cx: Context<'_>) -> Result<String> {
    // Other clients ignore a prefix such as SASL_SSL://. Here, that would send a password without the expected TLS.
    if address.contains('/') {
        return Err(Error::Definition(
            "write each broker as HOST:PORT, and select the protocol with `tls` and `sasl`".into(),
        ));
    }
    let url = cx.policy.url(address, &[("kafka", DEFAULT_PORT)])?;
    Ok(format!("{}:{}", url.host_str().unwrap_or_default(), url.port().unwrap_or(DEFAULT_PORT)))
}
