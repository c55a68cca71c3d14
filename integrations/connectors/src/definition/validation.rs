//! Decides whether `apply` accepts a definition.

use std::{collections::BTreeMap, sync::Arc};

use callboard_connect_api::{Connector, Kind, Logs, Seek};
use serde_json::Value;

use super::{Definition, check_name, invalid, mistakes};
use crate::{
    broker::{Context, Source},
    error::{Error, Result},
    policy::Policy,
    schema_registry::SchemaRegistry,
};

const NAME_BYTES_MAX: usize = 64;

/// A valid definition.
pub(crate) struct Wanted {
    pub(crate) name: String,
    /// The connector as it would be if it were new.
    pub(crate) connector: Connector,
    pub(crate) renamed_from: Option<String>,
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
