//! The definition of an actor type: its state, actions and settings.

mod dispatch;

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use callboard_proto::types::v1::{
    ActionDefinition, ActorTypeDefinition, CallHistorySettings, ChannelSubscription,
    IndexDefinition, Kind, QueryDefinition, TimerDefinition,
};
use futures::{FutureExt, TryFutureExt};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;
use tonic::Extensions;

use self::dispatch::Route;
pub(crate) use self::dispatch::bad_argument;
use crate::{
    ActionFn, ActionResult, Codec, Context, Deliver, Durability, Error, IntoAction, Json, Payload,
    PayloadExt, Result, RetryPolicy, Source, StreamFn, Tool,
    action::Signature,
    codec::Encoder,
    descriptors::Descriptors,
    raw::BoxFuture,
    state::{StateCodec, restore_order},
    time::millis,
};

/// An actor type with the state `S`. By default it is durable, and has one actor per key.
///
/// Mistakes in the definition are reported when the host starts.
#[must_use = "an actor type does nothing until it is added to a host"]
pub struct ActorType<S> {
    definition: ActorTypeDefinition,
    /// The implementation of each action in `definition`, in the same order.
    routes: Vec<Route<S>>,
    state: StateCodec<S>,
    extensions: Arc<Extensions>,
    files: Vec<&'static [u8]>,
    mistakes: Vec<String>,
}

impl ActorType<()> {
    /// Defines a pool of concurrent instances without state or key.
    pub fn pool(name: impl Into<String>, instances: RangeInclusive<u32>) -> Self {
        Self::json(name).configure(|definition| {
            definition.set_kind(Kind::Pooled);
            definition.set_durability(Durability::Unspecified);
            (definition.pool_min, definition.pool_max) = instances.into_inner();
        })
    }
}

/// A type that can be the state of a JSON actor.
pub trait JsonState: Default + Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<S: Default + Serialize + DeserializeOwned + Send + Sync + 'static> JsonState for S {}

impl<S: JsonState> ActorType<S> {
    /// Defines a type whose state is stored as JSON.
    pub fn json(name: impl Into<String>) -> Self {
        Self::new(name, Codec::json())
    }

    /// Like [`migrate`](Self::migrate), but edits the fields of the stored object. Fields that `edit` leaves are preserved.
    pub fn migrate_json<F>(mut self, version: u32, edit: F) -> Self
    where
        F: Fn(&mut BTreeMap<String, Json>, u32) -> ActionResult + Send + Sync + 'static,
    {
        self.state.set_migration(version, move |stored, from| {
            let stored = stored.json::<Box<RawValue>>()?;
            let Json::Object(mut fields) = Json::parse(stored.get())? else {
                return Err("the state is not a JSON object".into());
            };
            edit(&mut fields, from)?;
            Ok(restore_order(stored.get().as_bytes(), &serde_json::to_vec(&fields)?)?)
        });
        self
    }
}

impl<S: Default + Send + Sync + 'static> ActorType<S> {
    /// Defines a type whose state has any codec. Protobuf messages also need their [`descriptors`](Self::descriptors).
    pub fn new(name: impl Into<String>, state: Codec<S>) -> Self {
        let definition = ActorTypeDefinition {
            name: name.into(),
            kind: Kind::Unnamed.into(),
            durability: Durability::Durable.into(),
            state_type: state.encoder.message.to_owned(),
            ..ActorTypeDefinition::default()
        };
        let (routes, extensions, files, mistakes) = Default::default();
        Self { definition, routes, state: StateCodec::new(state), extensions, files, mistakes }
    }

    /// Adds an action: an `async fn(&mut Context<S>, A) -> ActionResult<R>`.
    pub fn action<A: 'static, R: 'static, F>(self, action: impl IntoAction<A, R>, run: F) -> Self
    where
        F: for<'a> ActionFn<&'a mut Context<S>, A, R>,
    {
        self.add(action.signature(), ActionDefinition::default(), move |ctx, argument, encoder| {
            run(ctx, argument).map(move |reply| Ok(encoder.encode("reply", &reply?)?)).boxed()
        })
    }

    /// Adds an action that commits nothing: an `async fn(&Context<S>, A) -> ActionResult<R>`.
    pub fn read_only<A: 'static, R: 'static, F>(self, action: impl IntoAction<A, R>, run: F) -> Self
    where
        F: for<'a> ActionFn<&'a Context<S>, A, R>,
    {
        let flags = ActionDefinition { read_only: true, ..ActionDefinition::default() };
        self.add(action.signature(), flags, move |ctx, argument, encoder| {
            run(ctx, argument).map(move |reply| Ok(encoder.encode("reply", &reply?)?)).boxed()
        })
    }

    /// Adds a streaming action: an `async fn(&mut Context<S>, A, Sender<R>) -> ActionResult`.
    pub fn stream<A: 'static, R: 'static, F>(self, action: impl IntoAction<A, R>, run: F) -> Self
    where
        F: for<'a> StreamFn<&'a mut Context<S>, A, R>,
    {
        let flags = ActionDefinition { streaming: true, ..ActionDefinition::default() };
        self.add(action.signature(), flags, move |ctx, argument, encoder| {
            let sender = ctx.sender(encoder);
            run(ctx, argument, sender).map_ok(|()| Payload::default()).boxed()
        })
    }

    /// Adds a streaming action that commits nothing: an `async fn(&Context<S>, A, Sender<R>) -> ActionResult`.
    pub fn read_only_stream<A, R, F>(self, action: impl IntoAction<A, R>, run: F) -> Self
    where
        A: 'static,
        R: 'static,
        F: for<'a> StreamFn<&'a Context<S>, A, R>,
    {
        let flags = ActionDefinition { streaming: true, read_only: true, ..Default::default() };
        self.add(action.signature(), flags, move |ctx, argument, encoder| {
            run(ctx, argument, ctx.sender(encoder)).map_ok(|()| Payload::default()).boxed()
        })
    }

    fn add<A, R, F>(mut self, signature: Signature<A, R>, flags: ActionDefinition, run: F) -> Self
    where
        A: 'static,
        R: 'static,
        F: Fn(&mut Context<S>, A, Encoder<R>) -> BoxFuture<'_, ActionResult<Payload>>,
        F: Send + Sync + 'static,
    {
        let Signature { actor_type, name, input_type, argument, reply } = signature;
        if let Some(other) = actor_type.filter(|other| *other != self.definition.name) {
            self.mistakes.push(format!("action {name:?} is declared for the type {other:?}"));
        }
        if self.position(&name).is_some() {
            self.mistakes.push(format!("action {name:?} is added twice"));
        }
        let input_type = input_type.to_owned();
        let output_type = reply.message.to_owned();
        self.definition.actions.push(ActionDefinition { name, input_type, output_type, ..flags });
        self.routes.push(Route::new(argument, move |ctx, argument| run(ctx, argument, reply)));
        self
    }

    /// Makes a value, such as a connection pool, available through [`Context::extension`].
    pub fn extension(mut self, value: impl Clone + Send + Sync + 'static) -> Self {
        Arc::make_mut(&mut self.extensions).insert(value);
        self
    }

    /// Sets the state version. `convert` receives each stored state of a lower version, together with that version.
    ///
    /// If it fails, the turn fails with `STATE_UNREADABLE`. Its result is stored by the first turn that changes it.
    pub fn migrate<F>(mut self, version: u32, convert: F) -> Self
    where
        F: Fn(&Payload, u32) -> ActionResult<S> + Send + Sync + 'static,
    {
        let write = self.state.codec.encoder.write;
        self.state
            .set_migration(version, move |old, from| Ok(write("state", &convert(old, from)?)?));
        self
    }

    /// Makes the type a single actor, which is activated as soon as a host registers it.
    pub fn named(self) -> Self {
        self.configure(|definition| definition.set_kind(Kind::Named))
    }

    /// Sets when the state is saved.
    pub fn durability(self, durability: Durability) -> Self {
        self.configure(|definition| definition.set_durability(durability))
    }

    /// Sets how long an actor stays in memory without a call.
    pub fn idle_timeout(self, timeout: Duration) -> Self {
        self.configure(|definition| definition.idle_timeout_ms = millis(timeout))
    }

    /// Sets how long a turn may take.
    pub fn turn_timeout(self, timeout: Duration) -> Self {
        self.configure(|definition| definition.turn_timeout_ms = millis(timeout))
    }

    /// Sets how long the outcomes of calls are kept for deduplication.
    pub fn keep_outcomes(self, duration: Duration) -> Self {
        self.configure(|definition| definition.outcomes_ms = millis(duration))
    }

    /// Sets how many past states are kept, and for how long. An age of zero means no age limit.
    pub fn keep_history(mut self, revisions: u32, age: Duration) -> Self {
        self.definition.history_revisions = revisions;
        self.configure(|definition| definition.history_age_ms = millis(age))
    }

    /// Declares an index on fields of the state or on tags, such as `"status, ends_at timestamp"`.
    pub fn index(self, name: impl Into<String>, fields: impl Into<String>) -> Self {
        let index = IndexDefinition { name: name.into(), fields: fields.into() };
        self.configure(|definition| definition.indexes.push(index))
    }

    /// Declares a query that callers run by name, such as `"SELECT * WHERE status = :status"`.
    pub fn query(self, name: impl AsRef<str>, sql: impl Into<String>) -> Self {
        let query =
            QueryDefinition { name: name.as_ref().into(), sql: sql.into(), ..<_>::default() };
        self.configure(|definition| definition.queries.push(query))
    }

    /// Makes the type a projection that receives the changes of another type.
    pub fn source(self, source: Source) -> Self {
        self.configure(|definition| definition.sources.push(source.0))
    }

    /// Sets how many log entries each actor keeps, and for how long. Zero means no limit.
    pub fn keep_log(mut self, entries: u64, age: Duration) -> Self {
        let log = self.definition.log.get_or_insert_default();
        (log.max_entries, log.max_age_ms) = (entries, millis(age));
        self
    }

    /// Lets only actors, and principals with the viewer role, read the logs.
    pub fn internal_log(self) -> Self {
        self.configure(|definition| definition.log.get_or_insert_default().internal = true)
    }

    /// Stores a record of each turn for this long, optionally with its argument and reply. Zero means 30 days.
    pub fn keep_calls(self, age: Duration, payloads: bool) -> Self {
        let settings = CallHistorySettings { max_age_ms: millis(age), payloads };
        self.configure(|definition| definition.call_history = Some(settings))
    }

    /// Offers an action or a query that was already added to MCP clients.
    pub fn tool(mut self, name: impl AsRef<str>, tool: Tool) -> Self {
        if let Some(query) = self.definition.queries.iter_mut().find(|it| it.name == name.as_ref())
        {
            query.tool = Some(tool.options);
            return self;
        }
        self.configure_action(name, |action| {
            action.tool = Some(tool.options);
            if !tool.input_schema.is_empty() {
                action.input_json_schema = tool.input_schema;
            }
        })
    }

    /// Runs an action without an argument at a fixed interval, while the actor is in memory.
    pub fn every(self, interval: Duration, action: impl AsRef<str>) -> Self {
        let timer =
            TimerDefinition { action: action.as_ref().into(), interval_ms: millis(interval) };
        self.configure(|definition| definition.timers.push(timer))
    }

    /// Passes the messages of a channel to an action.
    pub fn subscribe(self, channel: &str, action: impl AsRef<str>, deliver: Deliver) -> Self {
        let channel = channel.to_owned();
        let action = action.as_ref().to_owned();
        let subscription = ChannelSubscription { channel, action, deliver: deliver.into() };
        self.configure(|definition| definition.subscriptions.push(subscription))
    }

    /// Lets only actors, timers, schedules and subscriptions call an action.
    pub fn internal(self, action: impl AsRef<str>) -> Self {
        self.configure_action(action, |action| action.internal = true)
    }

    /// Sets how the one-way calls of an action are retried.
    pub fn retry(self, action: impl AsRef<str>, policy: RetryPolicy) -> Self {
        self.configure_action(action, |action| action.retry = Some(policy))
    }

    /// Sets how long a turn of one action may take.
    pub fn action_timeout(self, action: impl AsRef<str>, timeout: Duration) -> Self {
        self.configure_action(action, |action| action.turn_timeout_ms = millis(timeout))
    }

    /// Changes any other setting, such as `mailbox_limit`. The list of actions is not available here.
    pub fn configure(mut self, change: impl FnOnce(&mut ActorTypeDefinition)) -> Self {
        let actions = std::mem::take(&mut self.definition.actions);
        change(&mut self.definition);
        self.definition.actions = actions;
        self
    }

    /// Changes any other setting of an action that was already added, such as `speculation_off`.
    pub fn configure_action<F>(mut self, action: impl AsRef<str>, change: F) -> Self
    where
        F: FnOnce(&mut ActionDefinition),
    {
        let name = action.as_ref();
        match self.position(name) {
            Some(index) => change(&mut self.definition.actions[index]),
            None => self.mistakes.push(format!("add action {name:?} before its settings")),
        }
        self
    }

    /// Adds encoded `FileDescriptorProto`s, imports first. The well-known types and Callboard's own files are built in.
    pub fn descriptors(mut self, files: &[&'static [u8]]) -> Self {
        self.files.extend(files);
        self
    }

    fn position(&self, action: &str) -> Option<usize> {
        self.definition.actions.iter().position(|known| known.name == action)
    }

    /// Completes the type, and returns the definition to register.
    pub(crate) fn prepare(&mut self, descriptors: &mut Descriptors) -> Result<ActorTypeDefinition> {
        self.definition.state_version = self.state.version;
        match descriptors.add(&self.files, &mut self.definition) {
            Ok(state) => self.state.descriptor = state,
            Err(mistake) => self.mistakes.push(mistake),
        }
        if self.mistakes.is_empty() {
            return Ok(self.definition.clone());
        }
        let name = &self.definition.name;
        let mistakes = self.mistakes.join("; ");
        Err(Error::invalid(format!("actor type {name:?} is invalid: {mistakes}")))
    }
}
