//! What a Spawn application has registered, and its translation into actor types.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use callboard_proto::types::v1::{
    ActionDefinition, ActorTypeDefinition, ChannelSubscription, Deliver, Durability, Kind,
    TimerDefinition,
};
use callboard_schema::options::spawn::Projection;
use prost::Message as _;
use prost_types::Any;

use super::{
    DIRECTORY_TYPE, Options,
    protos::Protos,
    rows::Rows,
    value::JSON_TYPES,
    wire::{self, ActorState, Channel, RegistrationRequest},
};

/// Spawn's time limit for an action and for a call, in milliseconds.
const TIMEOUT_MS: u32 = 60_000;
/// The same limit for an actor of the kind TASK: one hour.
const TASK_TIMEOUT_MS: u32 = 3_600_000;
/// The idle timeout of an actor whose timers or subscriptions work only while it is in memory: ten years. In Spawn,
/// they continue after a deactivation.
const RESIDENT_IDLE_MS: u64 = 10 * 365 * 86_400_000;

/// The registered application.
#[derive(Clone, Default)]
pub(super) struct Application {
    pub(super) system: String,
    pub(super) types: BTreeMap<String, ActorType>,
    pub(super) sdk: Sdk,
    /// The descriptors of the projections' rows and views.
    pub(super) descriptor_set: Bytes,
}

#[derive(Clone)]
pub(super) struct ActorType {
    pub(super) definition: ActorTypeDefinition,
    /// The state and tags of a new actor.
    pub(super) initial: ActorState,
    /// A task actor is called by its own name like a named actor, and can also be the parent of spawned actors.
    pub(super) is_task: bool,
    /// The rows, if the actor is a projection.
    pub(super) rows: Option<Rows>,
}

/// The SDKs whose behaviour the proxy must allow for.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Sdk {
    /// Decodes each chunk of a request as a whole message.
    Node,
    /// Closes the connection when an action throws.
    Java,
    #[default]
    Other,
}

impl Application {
    /// Translates a registration, or returns why it cannot be served.
    pub(super) fn read(
        request: RegistrationRequest,
        default_system: &str,
        options: &Options,
    ) -> Result<Self, String> {
        let registered = request.actor_system.ok_or("the registration has no actor system")?;
        let mut types = BTreeMap::new();
        let actors: Vec<_> = registered.registry.unwrap_or_default().actors.into_values().collect();
        let protos = Protos::load(&actors)?;
        for actor in &actors {
            let actor_type = match protos.projection(actor)? {
                Some(projection) => ActorType::projection(actor.clone(), projection, options)?,
                None => ActorType::new(actor, options)?,
            };
            for other in &actors {
                if actor_type.definition.sources.iter().any(|source| source.r#type == other.name())
                {
                    protos.check_source(actor.name(), other)?;
                }
                if actor_type.rows.as_ref().is_some_and(|rows| rows.definition.name == other.name())
                {
                    return Err(format!(
                        "the actor name {} is reserved for the rows of a projection; rename the actor",
                        other.name()
                    ));
                }
            }
            types.insert(actor.name().to_owned(), actor_type);
        }
        let info = request.service_info.unwrap_or_default();
        let text = [info.service_name, info.service_runtime, info.support_library_name].join(" ");
        let sdk = match text.to_lowercase() {
            text if text.contains("nodejs") && !options.large_requests => Sdk::Node,
            text if ["java", "jvm", "jdk"].iter().any(|word| text.contains(word)) => Sdk::Java,
            _ => Sdk::Other,
        };
        let system =
            if registered.name.is_empty() { default_system.into() } else { registered.name };
        Ok(Self { system, types, sdk, descriptor_set: protos.descriptor_set() })
    }

    pub(super) fn find(&self, system: &str, name: &str) -> Option<&ActorType> {
        self.types.get(name).filter(|_| system == self.system)
    }

    /// Returns the name by which this application knows the message that wraps JSON.
    pub(super) fn json_type(&self) -> &'static str {
        let mut states = self.types.values().filter_map(|it| it.initial.state.as_ref());
        JSON_TYPES[usize::from(states.any(|state| state.type_url.ends_with("/spawn.JSONType")))]
    }
}

impl wire::Actor {
    pub(super) fn name(&self) -> &str {
        self.id.as_ref().map_or("", |id| &id.name)
    }
}

impl ActorType {
    fn new(actor: &wire::Actor, options: &Options) -> Result<Self, String> {
        Ok(Self {
            definition: definition(actor, options.history_revisions)?,
            initial: actor.state.clone().unwrap_or_default(),
            is_task: actor.settings.as_ref().is_some_and(|it| it.kind == wire::KIND_TASK),
            rows: None,
        })
    }

    /// Creates a named, durable type. Its views are actions, so that applications without the protos can call them too.
    fn projection(
        mut actor: wire::Actor,
        projection: Projection,
        options: &Options,
    ) -> Result<Self, String> {
        let settings = actor.settings.get_or_insert_default();
        (settings.kind, settings.stateful) = (wire::KIND_NAMED, true);
        let mut actor_type = Self::new(&actor, options)?;
        let name = actor.name();
        let declared = &projection.declarations;
        if let Some(source) = declared.sources.iter().find(|it| !actor_type.has_action(&it.action))
        {
            return Err(format!(
                "the projection {name:?} has the action {:?} in 'subjects', but the application does not register it",
                source.action
            ));
        }
        if let Some(view) = declared.queries.iter().find(|it| actor_type.has_action(&it.name)) {
            return Err(format!(
                "the projection {name:?} has both a view and an action {:?}; remove one of them",
                view.name
            ));
        }
        actor_type.definition.sources.clone_from(&declared.sources);
        actor_type.definition.actions.extend(declared.queries.iter().map(|view| {
            ActionDefinition {
                name: view.name.clone(),
                read_only: true,
                ..ActionDefinition::default()
            }
        }));
        actor_type.rows = Some(Rows::new(name, projection));
        Ok(actor_type)
    }

    pub(super) fn is_keyed(&self) -> bool {
        self.definition.kind() == Kind::Unnamed
    }

    /// Returns the state of a new actor. Spawn's Java SDK registers an empty `Any`, but cannot read one.
    pub(super) fn initial_state(&self) -> Option<Any> {
        self.initial.state.clone().filter(|state| *state != Any::default())
    }

    /// Returns true if the actors are never deactivated for being idle.
    pub(super) fn is_resident(&self) -> bool {
        self.definition.idle_timeout_ms == RESIDENT_IDLE_MS
    }

    pub(super) fn has_action(&self, name: &str) -> bool {
        self.definition.actions.iter().any(|action| action.name == name)
    }
}

/// Returns the time limit of a turn. It is also the default for a call, because a turn ends at its caller's deadline.
pub(super) fn timeout_ms(is_task: bool) -> u32 {
    if is_task { TASK_TIMEOUT_MS } else { TIMEOUT_MS }
}

fn definition(actor: &wire::Actor, history_revisions: u32) -> Result<ActorTypeDefinition, String> {
    let name = actor.name().to_owned();
    if name == DIRECTORY_TYPE {
        return Err(format!("the actor name {name} is reserved; rename the actor"));
    }
    let settings = actor.settings.clone().unwrap_or_default();
    let kind = match settings.kind {
        wire::KIND_UNKNOWN | wire::KIND_NAMED => Kind::Named,
        wire::KIND_UNNAMED | wire::KIND_TASK => Kind::Unnamed,
        wire::KIND_POOLED => Kind::Pooled,
        other => {
            return Err(format!(
                "the actor {name:?} has the kind {other}; only NAMED, UNNAMED, POOLED, TASK and PROJECTION are supported"
            ));
        }
    };
    let is_durable = settings.stateful && kind != Kind::Pooled;
    let timer = |timer: &wire::TimerAction| TimerDefinition {
        action: timer.action.clone().unwrap_or_default().name,
        interval_ms: timer.interval_ms.try_into().unwrap_or_default(),
    };
    let timers: Vec<_> = actor.timer_actions.iter().map(timer).collect();
    let actions = actor.actions.iter().map(|action| action.name.clone());
    let actions: BTreeSet<_> = actions.chain(timers.iter().map(|it| it.action.clone())).collect();
    let deliver = if is_durable { Deliver::Every } else { Deliver::Active };
    let subscriptions = subscriptions(&name, actor, &actions, deliver);
    let idle_timeout_ms = if !timers.is_empty() || (!is_durable && !subscriptions.is_empty()) {
        RESIDENT_IDLE_MS
    } else {
        let timeout = settings.deactivation.and_then(|strategy| strategy.timeout);
        timeout.and_then(|timeout| timeout.ms.try_into().ok()).unwrap_or_default()
    };
    let pool_size = |size: i32| size.try_into().ok().filter(|_| kind == Kind::Pooled).unwrap_or(0);
    Ok(ActorTypeDefinition {
        name,
        kind: kind.into(),
        durability: if is_durable { Durability::Durable } else { Durability::Volatile }.into(),
        actions: actions
            .into_iter()
            .map(|name| ActionDefinition { name, ..Default::default() })
            .collect(),
        timers,
        subscriptions,
        idle_timeout_ms,
        turn_timeout_ms: timeout_ms(settings.kind == wire::KIND_TASK).into(),
        // An action's own calls are ordinary calls, so nothing else keeps them from revealing an uncommitted state.
        speculation_off: is_durable,
        pool_min: pool_size(settings.min_pool_size),
        pool_max: pool_size(settings.max_pool_size),
        history_revisions: if is_durable { history_revisions } else { 0 },
        ..ActorTypeDefinition::default()
    })
}

fn subscriptions(
    name: &str,
    actor: &wire::Actor,
    actions: &BTreeSet<String>,
    deliver: Deliver,
) -> Vec<ChannelSubscription> {
    let channels = actor.metadata.iter().flat_map(|metadata| &metadata.channels);
    let channels = channels.map(|bytes| channel(bytes)).filter(|it| !it.topic.is_empty());
    let subscriptions = channels.filter_map(|Channel { topic, action }| {
        let action = if action.is_empty() { "receive".to_owned() } else { action };
        // Spawn accepts such a registration, and applications use it for actors that only publish.
        if !actions.contains(&action) {
            tracing::warn!(
                actor = name,
                channel = topic,
                action,
                "ignoring a subscription whose action does not exist"
            );
            return None;
        }
        Some(ChannelSubscription { channel: topic, action, deliver: deliver.into() })
    });
    subscriptions.collect()
}

/// Decodes a subscription. Older SDKs send only the topic's text, which can look like a message with unknown fields.
fn channel(bytes: &[u8]) -> Channel {
    let is_message = bytes.first().is_some_and(u8::is_ascii_control);
    let topic = || Channel { topic: String::from_utf8_lossy(bytes).into(), action: String::new() };
    Channel::decode(bytes).ok().filter(|_| is_message).unwrap_or_else(topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_is_a_message_or_a_plain_topic() {
        let message = Channel { topic: "news".to_owned(), action: "read".to_owned() };
        assert_eq!(channel(&message.encode_to_vec()), message);
        // "hi" is also a valid message, with the number 105 in field 13.
        for topic in ["news", "hi", "店"] {
            assert_eq!(channel(topic.as_bytes()).topic, topic);
        }
    }
}
