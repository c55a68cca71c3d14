//! The settings of NATS sources and sinks, with and without JetStream.

mod connection;
mod consumer;
mod message;
mod reader;
mod sink;
mod stream;
mod subject;
mod subscription;

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use self::{
    connection::Endpoint,
    reader::StreamLog,
    sink::{CoreSink, StreamSink},
    stream::Stream,
    subject::check_subject,
    subscription::Subscription,
};
use super::{Connect, Context, Log, Sink, Source};
use crate::{
    error::{Error, Result},
    settings,
    template::Template,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StreamSettings {
    stream: String,
    subject: Option<String>,
    domain: Option<String>,
}

/// A bridge passes the same section to its source and its sink, so both accept all fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CoreSettings {
    subject: String,
    queue_group: Option<String>,
    reply: Option<bool>,
}

pub(super) fn jetstream_source(section: &Value, cx: Context<'_>) -> Result<Source> {
    let (endpoint, settings) = parse::<StreamSettings>(section, cx)?;
    let api = settings.api_prefix()?;
    settings.subject.as_deref().map(check_filter).transpose()?;
    let name = settings.stream.clone();
    let connect: Connect<dyn Log> = Box::pin(async move {
        let stream = Stream::new(endpoint.connect().await?, api, settings.stream);
        Ok(Box::new(StreamLog::open(endpoint, stream, settings.subject).await?) as _)
    });
    Ok(Source::Logs(vec![(name, connect)]))
}

pub(super) fn jetstream_sink(section: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let (endpoint, settings) = parse::<StreamSettings>(section, cx)?;
    let api = settings.api_prefix()?;
    let missing = || Error::Definition("missing field `subject`".into());
    let subject = template(settings.subject.ok_or_else(missing)?, cx)?;
    Ok(Box::pin(async move {
        let stream = Stream::new(endpoint.connect().await?, api, settings.stream);
        stream.info().await?;
        Ok(Box::new(StreamSink { stream, subject }) as _)
    }))
}

pub(super) fn core_source(section: &Value, cx: Context<'_>) -> Result<Source> {
    let (endpoint, settings) = parse::<CoreSettings>(section, cx)?;
    check_filter(&settings.subject)?;
    let group = settings.queue_group.unwrap_or_else(|| format!("callboard-{}", cx.name));
    check_subject("queue_group", &group, &[])?;
    Ok(Source::Queue(Box::pin(async move {
        let connection = endpoint.connect().await?;
        let replies = settings.reply.unwrap_or(true);
        Ok(Box::new(Subscription::open(connection, settings.subject, group, replies).await?) as _)
    })))
}

pub(super) fn core_sink(section: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let (endpoint, settings) = parse::<CoreSettings>(section, cx)?;
    let subject = template(settings.subject, cx)?;
    Ok(Box::pin(async move { Ok(Box::new(CoreSink::open(endpoint, subject).await?) as _) }))
}

/// Parses the connection's settings and the remaining ones separately, because serde's `flatten` loses field names.
fn parse<T: DeserializeOwned>(section: &Value, cx: Context<'_>) -> Result<(Endpoint, T)> {
    let (specific, common) =
        settings::parse::<serde_json::Map<_, _>>(section)?.into_iter().partition(|(name, _)| {
            ["stream", "subject", "domain", "queue_group", "reply"].contains(&name.as_str())
        });
    let common = settings::parse(&Value::Object(common))?;
    let specific = settings::parse(&Value::Object(specific))?;
    Ok((Endpoint::new(&common, cx)?, specific))
}

impl StreamSettings {
    /// Validates the names that become part of API subjects, and returns the start of those subjects.
    fn api_prefix(&self) -> Result<String> {
        check_subject("stream", &self.stream, &['.', '*', '>'])?;
        let Some(domain) = &self.domain else { return Ok("$JS.API".into()) };
        check_subject("domain", domain, &['.', '*', '>'])?;
        Ok(format!("$JS.{domain}.API"))
    }
}

fn check_filter(subject: &str) -> Result<()> {
    if subject.rsplit('.').skip(1).any(|token| token == ">") {
        return Err(Error::Definition(format!(
            "subject: '>' must be the last token of {subject:?}"
        )));
    }
    check_subject("subject", subject, &['{'])
}

fn template(subject: String, cx: Context<'_>) -> Result<Template> {
    check_subject("subject", &subject, &['*', '>'])?;
    let invalid = |cause| Error::Definition(format!("subject: {cause}"));
    let template = Template::try_from(subject).map_err(invalid)?;
    if cx.is_new {
        template.check().map_err(invalid)?;
    }
    Ok(template)
}
