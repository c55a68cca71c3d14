//! The manifest, in which an endpoint declares its actor types.

mod features;

use callboard_proto::types::v1 as proto;
use serde::Deserialize;

use self::features::{CallHistory, Stream, Tool};
use super::{empty, value::Value};

/// The endpoint's response to GET.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Manifest {
    /// The version of the endpoint's code, which rollouts refer to.
    pub(super) version: Option<String>,
    pub(super) types: Vec<ActorType>,
}

/// An actor type. An omitted setting has the node's default.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ActorType {
    name: String,
    /// Required, except for a workflow or a stream type.
    actions: Option<Vec<Action>>,
    #[serde(default, deserialize_with = "empty::object")]
    workflow: Option<Workflow>,
    #[serde(default, deserialize_with = "empty::object")]
    stream: Option<Stream>,
    #[serde(default, deserialize_with = "empty::object")]
    call_history: Option<CallHistory>,
    kind: Option<Kind>,
    durability: Option<Durability>,
    state_version: Option<u32>,
    /// The JSON Schema of the state, for the OpenAPI document.
    state_schema: Option<Value>,
    #[serde(default, deserialize_with = "empty::list")]
    timers: Option<Vec<IntervalTimer>>,
    #[serde(default, deserialize_with = "empty::list")]
    subscriptions: Option<Vec<Subscription>>,
    #[serde(default, deserialize_with = "empty::list")]
    indexes: Option<Vec<Index>>,
    #[serde(default, deserialize_with = "empty::list")]
    queries: Option<Vec<Query>>,
    #[serde(default, deserialize_with = "empty::list")]
    sources: Option<Vec<Source>>,
    #[serde(default, deserialize_with = "empty::object")]
    log: Option<LogSettings>,
    idle_timeout_ms: Option<u64>,
    turn_timeout_ms: Option<u64>,
    snapshot_interval_ms: Option<u64>,
    /// How long the results of calls are kept to deduplicate retries.
    outcomes_ms: Option<u64>,
    history_revisions: Option<u32>,
    history_age_ms: Option<u64>,
    mailbox_limit: Option<u32>,
    shards: Option<u32>,
    pool_min: Option<u32>,
    pool_max: Option<u32>,
    /// True if a turn waits until the previous turn has committed.
    speculation_off: Option<bool>,
}

impl ActorType {
    pub(super) fn name_if_incomplete(&self) -> Option<&str> {
        (self.actions.is_none() && self.workflow.is_none() && self.stream.is_none())
            .then_some(&self.name)
    }
}

/// Makes a type a workflow. Such a type may also have only `name`, `shards` and `call_history`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Workflow {
    /// How long a finished run is kept.
    retention_ms: Option<u64>,
    input_schema: Option<Value>,
    result_schema: Option<Value>,
    /// If no signal is declared, a run accepts signals of any name.
    #[serde(default, deserialize_with = "empty::list")]
    signals: Option<Vec<Signal>>,
    #[serde(default, deserialize_with = "empty::object")]
    tool: Option<Tool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the name of a signal")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Signal {
    name: String,
    /// The JSON Schema of the value, for the OpenAPI document.
    schema: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum Kind {
    #[serde(alias = "unnamed")]
    Keyed,
    Named,
    Pooled,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum Durability {
    Durable,
    Snapshot,
    Volatile,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the name of an action")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Action {
    name: String,
    read_only: Option<bool>,
    /// True if only actors, timers, schedules and subscriptions may call the action.
    internal: Option<bool>,
    speculation_off: Option<bool>,
    turn_timeout_ms: Option<u64>,
    #[serde(default, deserialize_with = "empty::object")]
    retry: Option<RetryPolicy>,
    /// The JSON Schema of the argument, for the OpenAPI document.
    argument_schema: Option<Value>,
    /// The JSON Schema of the reply, for the OpenAPI document.
    reply_schema: Option<Value>,
    #[serde(default, deserialize_with = "empty::object")]
    tool: Option<Tool>,
}

/// How failed one-way calls or steps are retried.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RetryPolicy {
    attempts_max: Option<u32>,
    pause_ms: Option<u64>,
    pause_max_ms: Option<u64>,
    /// The reasons of the declared errors to retry.
    #[serde(default, deserialize_with = "empty::list")]
    reasons: Option<Vec<String>>,
}

/// Runs an action at an interval while the actor is in memory.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct IntervalTimer {
    action: String,
    interval_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Subscription {
    channel: String,
    /// The action that receives the messages, by default `receive`.
    action: Option<String>,
    deliver: Option<Deliver>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum Deliver {
    Active,
    Every,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Index {
    name: String,
    /// The indexed fields, such as `status, endsAt timestamp desc`.
    fields: String,
}

/// A query that callers run by name.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Query {
    name: String,
    sql: String,
    /// The number of rows per page if the caller specifies none.
    page_size: Option<u32>,
    #[serde(default, deserialize_with = "empty::object")]
    tool: Option<Tool>,
}

/// A type whose changes this type receives, as a projection.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Source {
    r#type: String,
    /// The projection's action that receives each change.
    action: String,
    /// The field that holds the key of the receiving actor. The default is the source actor's key.
    key: Option<String>,
    /// The top-level fields that a change includes. The default is all fields.
    #[serde(default, deserialize_with = "empty::list")]
    fields: Option<Vec<String>>,
    /// If set, the projection receives every successful turn of these actions and nothing else.
    #[serde(default, deserialize_with = "empty::list")]
    source_actions: Option<Vec<String>>,
    /// True if the action receives the new state instead of a change.
    state_only: Option<bool>,
}

/// The settings of each actor's log. By default, entries are kept until the actor is deleted.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LogSettings {
    max_entries: Option<u64>,
    max_age_ms: Option<u64>,
    /// True if only actors, and principals with the viewer role, may read the log.
    internal: Option<bool>,
}

impl From<ActorType> for proto::ActorTypeDefinition {
    fn from(from: ActorType) -> Self {
        let kind = match from.kind {
            None | Some(Kind::Keyed) => proto::Kind::Unnamed,
            Some(Kind::Named) => proto::Kind::Named,
            Some(Kind::Pooled) => proto::Kind::Pooled,
        };
        let durability = match from.durability {
            None => proto::Durability::Unspecified,
            Some(Durability::Durable) => proto::Durability::Durable,
            Some(Durability::Snapshot) => proto::Durability::Snapshot,
            Some(Durability::Volatile) => proto::Durability::Volatile,
        };
        let timer =
            |IntervalTimer { action, interval_ms }| proto::TimerDefinition { action, interval_ms };
        Self {
            name: from.name,
            kind: kind.into(),
            durability: durability.into(),
            actions: sorted(from.actions.unwrap_or_default(), |action| &action.name),
            workflow: from.workflow.map(Into::into),
            stream: from.stream.map(Into::into),
            call_history: from.call_history.map(Into::into),
            indexes: sorted(from.indexes.unwrap_or_default(), |index| &index.name),
            queries: sorted(from.queries.unwrap_or_default(), |query| &query.name),
            sources: sorted(from.sources.unwrap_or_default(), |source| &source.r#type),
            log: from.log.map(Into::into),
            state_version: from.state_version.unwrap_or_default(),
            state_json_schema: schema_text(from.state_schema.as_ref()),
            timers: from.timers.into_iter().flatten().map(timer).collect(),
            subscriptions: from.subscriptions.into_iter().flatten().map(Into::into).collect(),
            idle_timeout_ms: from.idle_timeout_ms.unwrap_or_default(),
            turn_timeout_ms: from.turn_timeout_ms.unwrap_or_default(),
            snapshot_interval_ms: from.snapshot_interval_ms.unwrap_or_default(),
            outcomes_ms: from.outcomes_ms.unwrap_or_default(),
            history_revisions: from.history_revisions.unwrap_or_default(),
            history_age_ms: from.history_age_ms.unwrap_or_default(),
            mailbox_limit: from.mailbox_limit.unwrap_or_default(),
            shards: from.shards.unwrap_or_default(),
            pool_min: from.pool_min.unwrap_or_default(),
            pool_max: from.pool_max.unwrap_or_default(),
            speculation_off: from.speculation_off.unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl From<Action> for proto::ActionDefinition {
    fn from(from: Action) -> Self {
        Self {
            name: from.name,
            read_only: from.read_only.unwrap_or_default(),
            internal: from.internal.unwrap_or_default(),
            speculation_off: from.speculation_off.unwrap_or_default(),
            turn_timeout_ms: from.turn_timeout_ms.unwrap_or_default(),
            retry: from.retry.map(Into::into),
            input_json_schema: schema_text(from.argument_schema.as_ref()),
            output_json_schema: schema_text(from.reply_schema.as_ref()),
            tool: from.tool.map(Into::into),
            ..Self::default()
        }
    }
}

impl From<RetryPolicy> for proto::RetryPolicy {
    fn from(from: RetryPolicy) -> Self {
        Self {
            attempts_max: from.attempts_max.unwrap_or_default(),
            pause_ms: from.pause_ms.unwrap_or_default(),
            pause_max_ms: from.pause_max_ms.unwrap_or_default(),
            reasons: from.reasons.unwrap_or_default(),
        }
    }
}

impl From<Workflow> for proto::WorkflowDefinition {
    fn from(from: Workflow) -> Self {
        Self {
            retention_ms: from.retention_ms.unwrap_or_default(),
            input_json_schema: schema_text(from.input_schema.as_ref()),
            output_json_schema: schema_text(from.result_schema.as_ref()),
            signals: sorted(from.signals.unwrap_or_default(), |signal| &signal.name),
            tool: from.tool.map(Into::into),
            ..Self::default()
        }
    }
}

impl From<Signal> for proto::SignalDefinition {
    fn from(Signal { name, schema }: Signal) -> Self {
        Self { name, input_json_schema: schema_text(schema.as_ref()), ..Self::default() }
    }
}

impl From<Subscription> for proto::ChannelSubscription {
    fn from(Subscription { channel, action, deliver }: Subscription) -> Self {
        let deliver = match deliver {
            None => proto::Deliver::Unspecified,
            Some(Deliver::Active) => proto::Deliver::Active,
            Some(Deliver::Every) => proto::Deliver::Every,
        };
        Self { channel, action: action.unwrap_or_default(), deliver: deliver.into() }
    }
}

impl From<Index> for proto::IndexDefinition {
    fn from(Index { name, fields }: Index) -> Self {
        Self { name, fields }
    }
}

impl From<Query> for proto::QueryDefinition {
    fn from(Query { name, sql, page_size, tool }: Query) -> Self {
        Self {
            name,
            sql,
            tool: tool.map(Into::into),
            page_size: page_size.unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl From<Source> for proto::SourceDefinition {
    fn from(from: Source) -> Self {
        Self {
            r#type: from.r#type,
            action: from.action,
            key: from.key.unwrap_or_default(),
            fields: from.fields.unwrap_or_default(),
            source_actions: from.source_actions.unwrap_or_default(),
            state_only: from.state_only.unwrap_or_default(),
        }
    }
}

impl From<LogSettings> for proto::LogSettings {
    fn from(from: LogSettings) -> Self {
        Self {
            max_entries: from.max_entries.unwrap_or_default(),
            max_age_ms: from.max_age_ms.unwrap_or_default(),
            internal: from.internal.unwrap_or_default(),
        }
    }
}

/// An endpoint may list a hash map, and a different order must not count as a changed manifest.
fn sorted<T: Into<U>, U>(mut items: Vec<T>, name: fn(&T) -> &str) -> Vec<U> {
    items.sort_by(|a, b| name(a).cmp(name(b)));
    items.into_iter().map(Into::into).collect()
}

fn schema_text(schema: Option<&Value>) -> String {
    match schema.map_or("", Value::text) {
        text if empty::is_empty_list(text.as_bytes()) => "{}".to_owned(),
        text => text.to_owned(),
    }
}
