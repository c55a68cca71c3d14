//! Watches the type that a source calls: its definition, its protos, and whether it has a host.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_connect_api::{Kind, State};
use callboard_proto::types::v1 as pb;
use callboard_schema::descriptors::Descriptors;
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use crate::{
    error::{Error, Result},
    routing::{Format, Router, SourceSettings},
    schema_registry::SchemaRegistry,
    task::Task,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Why a source should not fetch.
#[derive(Clone, Debug)]
pub(super) struct Obstacle {
    pub(super) state: State,
    pub(super) cause: Option<String>,
    /// True if only a host is missing, so that events can still be routed and stored.
    pub(super) can_store: bool,
}

impl Obstacle {
    pub(super) fn new(state: State, cause: String) -> Self {
        Self { state, cause: Some(cause), can_store: false }
    }
}

/// A source with its target.
pub(crate) struct Target {
    pub(super) task: Arc<Task>,
    pub(super) settings: SourceSettings,
    pub(super) schemas: Option<Arc<SchemaRegistry>>,
    obstacle: Arc<Mutex<Option<Obstacle>>>,
    _watcher: AbortOnDropHandle<()>,
}

impl Target {
    /// Checks the target once, and then in the background.
    pub(crate) async fn watch(task: &Arc<Task>, settings: &SourceSettings) -> Result<Arc<Self>> {
        let connector = &task.connector;
        task.process.host_cursors(&connector.system).await?;
        let schemas = settings
            .schema_registry
            .clone()
            .map(|it| SchemaRegistry::new(it, &task.process.policy));
        let schemas = schemas.transpose()?.map(Arc::new);
        task.handle.schemas.send_replace(schemas.clone());
        let router = Router {
            source: task.name.clone(),
            stored_as: task.stored_as().into(),
            system: connector.system.clone(),
            generation: connector.generation,
            settings: settings.clone(),
            bridge: (connector.kind == Kind::Bridge).then(|| connector.uid.clone()),
            ..Router::default()
        };
        let mut watcher = Watcher {
            task: Arc::clone(task),
            router,
            input: Default::default(),
            descriptor_set: Bytes::new(),
        };
        let obstacle = Arc::new(Mutex::new(watcher.check().await));
        let shared = Arc::clone(&obstacle);
        let watcher = AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let new_obstacle = watcher.check().await;
                *shared.lock() = new_obstacle;
            }
        }));
        Ok(Arc::new(Self {
            task: Arc::clone(task),
            settings: settings.clone(),
            schemas,
            obstacle,
            _watcher: watcher,
        }))
    }

    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        if self.task.connector.paused {
            return Some(Obstacle { state: State::Paused, cause: None, can_store: false });
        }
        self.obstacle.lock().clone()
    }

    /// Returns the newest router. There is one as soon as there has been no obstacle.
    pub(super) fn router(&self) -> Result<Arc<Router>> {
        let router = self.task.handle.router.borrow().clone();
        router.ok_or_else(|| Error::Node("the source's target is not registered".into()))
    }
}

struct Watcher {
    task: Arc<Task>,
    router: Router,
    /// The hash of the descriptors and the name of the message from which `router.input` was built.
    input: (String, String),
    /// The descriptors with that hash. The node sends them only when they have changed.
    descriptor_set: Bytes,
}

impl Watcher {
    async fn check(&mut self) -> Option<Obstacle> {
        let obstacle = Box::pin(self.read_type()).await.unwrap_or_else(|error| {
            self.task.monitor().error(&error.to_string());
            Some(Obstacle::new(State::Failing, error.to_string()))
        });
        if obstacle.as_ref().is_none_or(|obstacle| obstacle.can_store) {
            self.task.handle.router.send_replace(Some(Arc::new(self.router.clone())));
        }
        obstacle
    }

    /// Updates `router` from the registered target type. Returns an obstacle if the type is missing or has no host.
    async fn read_type(&mut self) -> Result<Option<Obstacle>> {
        let cluster = &self.task.process.cluster;
        let Router { system, settings, .. } = &self.router;
        let Some((name, action)) = settings.actor_type.as_ref().zip(settings.action.as_ref())
        else {
            return Ok(None);
        };
        let Some(found) = cluster.actor_type(system, name, &self.input.0).await? else {
            let cause =
                format!("no host has registered the type {name} in the system {system} yet");
            return Ok(Some(Obstacle::new(State::Waiting, cause)));
        };
        let registered = found.r#type.unwrap_or_default();
        let definition = registered.definition.unwrap_or_default();
        let input = (registered.descriptor_hash, input_type(&definition, action, settings.format)?);
        let has_host = registered.hosts > 0 || cluster.has_host(system, name).await?;
        let no_host =
            Obstacle::new(State::Waiting, format!("no host of the type {name} is connected"));
        if input != self.input {
            let has_new_descriptors = input.0 != self.input.0;
            if has_new_descriptors {
                self.descriptor_set = found.descriptor_set;
            }
            // If the descriptors cannot be read, the next check must fetch them again.
            self.input = Default::default();
            let descriptors =
                (!input.1.is_empty()).then(|| Descriptors::read(&self.descriptor_set)).transpose();
            let descriptors = descriptors.map_err(|error| {
                Error::Node(format!("cannot read the protos of {name}: {error}"))
            })?;
            self.router.input = descriptors.and_then(|it| it.pool().get_message_by_name(&input.1));
            self.input = input;
        }
        self.router.check().map_err(Error::Definition)?;
        self.router.is_keyed = !matches!(definition.kind(), pb::Kind::Named | pb::Kind::Pooled);
        Ok((!has_host).then_some(Obstacle { can_store: true, ..no_host }))
    }
}

/// Returns the name of the action's request message. Fails if every event would be lost or become a dead letter.
fn input_type(definition: &pb::ActorTypeDefinition, name: &str, format: Format) -> Result<String> {
    let declared = definition.actions.iter().find(|action| action.name == name);
    let signal = is_undeclared_signal(definition, name).then(pb::ActionDefinition::default);
    let problem = match declared.or(signal.as_ref()) {
        None => {
            let names = definition.actions.iter().map(|action| action.name.as_str());
            let names: Vec<_> = names.filter(|name| !name.starts_with('$')).collect();
            format!("does not exist; the actions are {}", names.join(", "))
        }
        Some(action) if action.read_only => "is read-only, so events would have no effect".into(),
        Some(action) if action.input_type.is_empty() && format == Format::Protobuf => {
            "takes JSON; to decode protobuf in the action, set format to bytes".into()
        }
        Some(action) => return Ok(action.input_type.clone()),
    };
    Err(Error::Definition(format!("the action {name:?} of the type {} {problem}", definition.name)))
}

/// Returns true for a signal to a workflow that declares no signals, and therefore accepts any.
fn is_undeclared_signal(definition: &pb::ActorTypeDefinition, action: &str) -> bool {
    action.starts_with("signal.")
        && definition.actions.iter().any(|it| it.name == "$execute")
        && !definition.actions.iter().any(|it| it.name.starts_with("signal."))
}
