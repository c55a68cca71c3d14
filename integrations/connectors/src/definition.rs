//! Splits a definition into its broker section and the settings that all brokers share, and validates both.

mod mistakes;
pub(crate) mod validation;

use callboard_connect_api::{Kind, Position, SYSTEM};
use serde_json::Value;

use crate::{
    broker::{Connect, Context, Sink, Source, adapters},
    error::{Error, Result},
    routing::{IDS_MAX, Selector, SourceSettings},
    settings,
};

/// The longest name of a system, type, action or channel that nodes accept.
const TARGET_BYTES_MAX: usize = 128;
const PENDING_MAX: u64 = 1_000_000;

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

fn check_name(setting: &str, name: &str, bytes_max: usize, punctuation: &str) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    if (1..=bytes_max).contains(&name.len()) && name.chars().all(is_plain) {
        return Ok(());
    }
    invalid(format!(
        "{setting} must have 1 to {bytes_max} ASCII letters, digits and characters from {punctuation:?}"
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
        let sections: Vec<_> =
            adapters::NAMES.into_iter().filter(|name| fields.contains_key(*name)).collect();
        let [broker] = sections[..] else {
            return invalid(format!(
                "expected exactly one of the sections {}, but the settings are {:?}",
                adapters::NAMES.join(", "),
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
            check_source(&settings)?;
        }
        Ok(Self { system, settings, broker, section: section.into() })
    }

    /// Reads the current secrets, and prepares a source.
    pub(crate) fn source(&self, cx: Context<'_>) -> Result<Source> {
        adapters::source(self.broker, &self.section, &self.settings, cx)
            .map_err(|error| self.in_section(&error))
    }

    /// Reads the current secrets, and prepares a sink.
    pub(crate) fn sink(&self, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
        adapters::sink(self.broker, &self.section, cx).map_err(|error| self.in_section(&error))
    }

    fn in_section(&self, error: &Error) -> Error {
        Error::Definition(format!("{}: {error}", self.broker))
    }
}

fn check_source(settings: &SourceSettings) -> Result<()> {
    let (setting, name) = match (&settings.actor_type, &settings.action, &settings.channel) {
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
            "{setting} must have 1 to {TARGET_BYTES_MAX} bytes and no control characters"
        ));
    }
    if !(1..=IDS_MAX).contains(&settings.deduplication.unwrap_or_default().max_ids) {
        return invalid(format!("deduplication.max_ids must be between 1 and {IDS_MAX}"));
    }
    if settings.max_pending.is_some_and(|limit| !(1..=PENDING_MAX).contains(&limit)) {
        return invalid(format!("max_pending must be between 1 and {PENDING_MAX}"));
    }
    if matches!(settings.id, Some(Selector::Constant(_))) {
        return invalid(
            "id cannot be a constant, because every event after the first would be a duplicate",
        );
    }
    if matches!(settings.start, Some(Position::Offset(_))) {
        return invalid(
            "start must be earliest, latest, a time or {group: NAME}; use `callboard connectors seek` for an offset",
        );
    }
    Ok(())
}
