//! Splits a definition into its broker section and the settings that all brokers share, and validates both.

mod mistakes;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use callboard_connect_api::{Connector, Kind, Logs, Position, SYSTEM, Seek};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    actors::registry::Wanted,
    broker::{self, Connect, Context, Sink, Source},
    error::{Error, Result},
    policy::Policy,
    routing::{Condition, Format, HeaderNames, KeyFormat, KeySelectors, Selector},
    schema_registry::{self, SchemaRegistry},
    settings::{self, Span},
};

const NAME_BYTES_MAX: usize = 64;
/// The longest name of a system, type, action or channel that nodes accept.
const TARGET_BYTES_MAX: usize = 128;
/// The largest value of `deduplication.max_ids`. A process needs about 60 bytes per id.
pub(crate) const IDS_MAX: u64 = 30_000_000;
const PENDING_MAX: u64 = 1_000_000;

/// The settings of a source, apart from its broker.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SourceSettings {
    #[serde(rename = "type")]
    pub(crate) actor_type: Option<String>,
    pub(crate) action: Option<String>,
    pub(crate) channel: Option<String>,
    pub(crate) key: KeySelectors,
    pub(crate) key_format: KeyFormat,
    pub(crate) format: Format,
    pub(crate) filter: Vec<Condition>,
    pub(crate) skip_tombstones: bool,
    pub(crate) deliver_tombstones: bool,
    pub(crate) headers: Option<HeaderNames>,
    pub(crate) schema_registry: Option<schema_registry::Settings>,
    pub(crate) renamed_from: Option<String>,
    pub(crate) id: Option<Selector>,
    pub(crate) deduplication: Option<Deduplication>,
    pub(crate) start: Option<Position>,
    pub(crate) on_reset: Option<OnReset>,
    pub(crate) max_pending: Option<u64>,
}

/// How long a source remembers message ids. An id is forgotten when either limit is reached.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Deduplication {
    pub(crate) window: Span,
    pub(crate) max_ids: u64,
}

impl Default for Deduplication {
    fn default() -> Self {
        // Pub/Sub keeps a message for up to 31 days, which is longer than the other services do.
        Self { window: Span(Duration::from_hours(31 * 24)), max_ids: 1_000_000 }
    }
}

/// What a source does when its offsets have lost their meaning, because the log was recreated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnReset {
    #[default]
    Stop,
    Earliest,
}

/// A parsed definition.
#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) system: String,
    pub(crate) settings: SourceSettings,
    broker: &'static str,
    section: Value,
}

fn invalid<T>(text: impl Into<String>) -> Result<T> {
    Err(Error::Definition(text.into()))
}

fn check_name(what: &str, name: &str, bytes_max: usize, punctuation: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    if (1..=bytes_max).contains(&name.len()) && name.chars().all(is_plain) {
        return Ok(());
    }
    invalid(format!(
        "{what} must have 1 to {bytes_max} ASCII letters, digits and characters from {punctuation:?}"
    ))
}

/// Replaces `tls: true` and `tls: false` with what they stand for.
fn expand_tls(section: &mut serde_json::Map<String, Value>) {
    match section.get("tls") {
        Some(Value::Bool(true) | Value::Null) => section["tls"] = serde_json::json!({}),
        Some(Value::Bool(false)) => drop(section.remove("tls")),
        _ => {}
    }
}

impl Definition {
    pub(crate) fn parse(kind: Kind, definition: &Value) -> Result<Self> {
        let mut fields = definition.as_object().cloned().unwrap_or_default();
        let found: Vec<_> =
            broker::NAMES.into_iter().filter(|name| fields.contains_key(*name)).collect();
        let [broker] = found[..] else {
            return invalid(format!(
                "expected exactly one of the sections {}, but the settings are {:?}",
                broker::NAMES.join(", "),
                fields.keys().filter(|name| *name != "system").collect::<Vec<_>>()
            ));
        };
        let mut section = match fields.remove(broker).unwrap_or_default() {
            Value::Object(section) => section,
            Value::Null => serde_json::Map::new(),
            _ => return invalid(format!("{broker} must be a section with settings")),
        };
        expand_tls(&mut section);
        if let Some(Value::Object(registry)) = fields.get_mut("schema_registry") {
            expand_tls(registry);
        }
        if let Some(start) = fields.get_mut("start")
            && let Some(group) = start["group"]
                .as_str()
                .filter(|_| start.as_object().is_some_and(|it| it.len() == 1))
        {
            *start = format!("group:{group}").into();
        }
        let system = fields.remove("system").unwrap_or_else(|| "default".into());
        let system = system.as_str().unwrap_or_default().to_owned();
        check_name("system", &system, TARGET_BYTES_MAX, "._-")?;
        if system == SYSTEM {
            return invalid(format!("the system {SYSTEM} is reserved"));
        }
        let is_known = |name: &str| match kind {
            Kind::Source => true,
            Kind::Sink => false,
            Kind::Bridge => ["channel", "format"].contains(&name),
        };
        if let Some(name) = fields.keys().find(|name| !is_known(name)) {
            return invalid(format!(
                "a {kind} has no setting {name:?} outside its {broker} section"
            ));
        }
        if kind == Kind::Bridge && (broker != "nats" || !fields.contains_key("channel")) {
            return invalid("a bridge needs a `channel` and a `nats` section");
        }
        if let Some(single) = fields.get_mut("filter").filter(|filter| filter.is_object()) {
            *single = vec![single.take()].into();
        }
        let settings: SourceSettings = settings::parse(&fields.into())?;
        if kind != Kind::Sink {
            settings.check()?;
        }
        Ok(Self { system, settings, broker, section: section.into() })
    }

    /// Reads the current secrets, and prepares a source.
    pub(crate) fn source(&self, cx: Context<'_>) -> Result<Source> {
        broker::source(self.broker, &self.section, &self.settings, cx)
            .map_err(|error| self.in_section(&error))
    }

    /// Reads the current secrets, and prepares a sink.
    pub(crate) fn sink(&self, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
        broker::sink(self.broker, &self.section, cx).map_err(|error| self.in_section(&error))
    }

    fn in_section(&self, error: &Error) -> Error {
        Error::Definition(format!("{}: {error}", self.broker))
    }
}

impl SourceSettings {
    /// Returns the parts of an event that the key, the id and the filter read.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.filter.iter().map(|it| &it.selector).chain(&self.key.0).chain(&self.id)
    }

    fn check(&self) -> Result<()> {
        let (what, name) = match (&self.actor_type, &self.action, &self.channel) {
            (Some(actor_type), Some(action), None) => {
                check_name("type", actor_type, TARGET_BYTES_MAX, "._-")?;
                if actor_type.starts_with(SYSTEM) {
                    return invalid(format!("the type {actor_type} is reserved"));
                }
                ("action", action)
            }
            (None, None, Some(channel)) => ("channel", channel),
            _ => return invalid("a source needs either `type` and `action`, or `channel`"),
        };
        if !(1..=TARGET_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return invalid(format!(
                "{what} must have 1 to {TARGET_BYTES_MAX} bytes and no control characters"
            ));
        }
        if !(1..=IDS_MAX).contains(&self.deduplication.unwrap_or_default().max_ids) {
            return invalid(format!("deduplication.max_ids must be between 1 and {IDS_MAX}"));
        }
        if self.max_pending.is_some_and(|limit| !(1..=PENDING_MAX).contains(&limit)) {
            return invalid(format!("max_pending must be between 1 and {PENDING_MAX}"));
        }
        if matches!(self.id, Some(Selector::Constant(_))) {
            return invalid(
                "id cannot be a constant, because every event after the first would be a duplicate",
            );
        }
        if matches!(self.start, Some(Position::Offset(_))) {
            return invalid(
                "start must be earliest, latest, a time or {group: NAME}; use `callboard connectors seek` for an offset",
            );
        }
        Ok(())
    }
}

/// Checks a definition against this process's policy, without using the network. Returns it as a new connector.
pub(crate) fn validate(
    name: &str,
    kind: Kind,
    definition: Value,
    policy: &Arc<Policy>,
) -> Result<Wanted> {
    check_name("the name", name, NAME_BYTES_MAX, "_-")?;
    let parsed = Definition::parse(kind, &definition)?;
    let cx = Context { name, policy, is_new: true };
    if kind != Kind::Source {
        drop(parsed.sink(cx)?);
    }
    let logs = match (kind != Kind::Sink).then(|| parsed.source(cx)).transpose()? {
        Some(Source::Logs(logs)) => {
            Some(Logs((0..).zip(logs.into_iter().map(|(name, _)| name)).collect()))
        }
        _ => None,
    };
    let settings = &parsed.settings;
    if logs.is_none() && (settings.start.is_some() || settings.on_reset.is_some()) {
        return invalid(
            "`start` and `on_reset` apply only to logs, such as Kafka topics; a queue has no positions",
        );
    }
    if logs.is_some() && (settings.id.is_some() || settings.deduplication.is_some()) {
        return invalid(
            "`id` and `deduplication` do not apply to a log, whose events are identified by their offsets",
        );
    }
    if let Some(registry) = &settings.schema_registry {
        if logs.is_none() {
            return invalid(
                "`schema_registry` applies only to logs, whose events can wait while it is unreachable",
            );
        }
        SchemaRegistry::new(registry.clone(), policy)?;
    }
    if let Some(old) = &settings.renamed_from {
        check_name("renamed_from", old, NAME_BYTES_MAX, "_-")?;
    }
    if kind == Kind::Source {
        mistakes::check(name, &parsed, logs.as_ref()).map_err(Error::Definition)?;
    }
    let start = Seek { to: settings.start.clone().unwrap_or_default(), ..Seek::default() };
    let mut connector = Connector {
        kind,
        uid: callboard::raw::request_id(),
        broker: parsed.broker.to_owned(),
        system: parsed.system,
        definition,
        generation: 0,
        paused: false,
        seek: logs.is_some().then_some(start),
        log: None,
        logs: None,
        stored_as: None,
        seek_error: None,
        starts: BTreeMap::new(),
    };
    connector.set_logs(logs.unwrap_or_default());
    Ok(Wanted { name: name.into(), connector, renamed_from: parsed.settings.renamed_from })
}
