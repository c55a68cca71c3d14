//! The settings that the sources of all brokers share.

use std::time::Duration;

use callboard_connect_api::Position;
use serde::Deserialize;

use super::{
    key::KeyFormat,
    metadata::HeaderNames,
    payload::Format,
    selector::{Condition, KeySelectors, Selector},
};
use crate::{
    policy::{SecretName, Text},
    settings::Span,
    tls::Tls,
};

/// The largest value of `deduplication.max_ids`. A process needs about 60 bytes per id.
pub(crate) const IDS_MAX: u64 = 30_000_000;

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
    pub(crate) schema_registry: Option<RegistrySettings>,
    pub(crate) renamed_from: Option<String>,
    pub(crate) id: Option<Selector>,
    pub(crate) deduplication: Option<Deduplication>,
    pub(crate) start: Option<Position>,
    pub(crate) on_reset: Option<OnReset>,
    pub(crate) max_pending: Option<u64>,
}

impl SourceSettings {
    /// Returns the parts of an event that the key, the id and the filter read.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.filter.iter().map(|it| &it.selector).chain(&self.key.0).chain(&self.id)
    }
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

/// The address and the credentials of a schema registry.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a section with `url`")]
pub(crate) struct RegistrySettings {
    pub(crate) url: String,
    pub(crate) username: Option<Text>,
    pub(crate) password: Option<SecretName>,
    pub(crate) bearer_token: Option<SecretName>,
    pub(crate) tls: Option<Tls>,
}
