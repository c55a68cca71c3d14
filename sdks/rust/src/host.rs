//! Builds a host from typed actors, and runs it until a signal arrives.

use std::{collections::BTreeMap, io, sync::Arc};

use callboard_proto::types::v1::ActorTypeDefinition;
use futures::stream::{Stream, StreamExt, poll_fn};

use crate::{
    ActorType, Code, Connection, Error, Host, HostOptions, Result,
    descriptors::Descriptors,
    raw::{BUILD_LABEL, BoxFuture, Handler, Registration, TurnInput, TurnOutput},
    streams::StreamType,
    workflow::{WorkflowType, build_hash},
};

impl Host {
    /// Starts defining a host. By default, it reads its settings from the `CALLBOARD_*` variables.
    pub fn builder() -> HostBuilder {
        HostBuilder::default()
    }
}

/// The actor types and settings of a host that has not started yet.
#[derive(Default)]
#[must_use = "call `serve` or `start` to run the host"]
pub struct HostBuilder {
    options: HostOptions,
    pub(crate) registration: Registration,
    descriptors: Descriptors,
    router: Router,
    mistake: Option<Error>,
}

impl HostBuilder {
    /// Adds an actor type.
    pub fn actor<S: Default + Send + Sync + 'static>(mut self, mut actor: ActorType<S>) -> Self {
        let definition = actor.prepare(&mut self.descriptors);
        self.add(definition, Some(Box::new(actor)))
    }

    /// Adds a workflow.
    pub fn workflow(mut self, workflow: WorkflowType) -> Self {
        if let Some(hash) = build_hash::hash() {
            self.options.labels.entry(BUILD_LABEL.to_owned()).or_insert(hash);
        }
        let mut definition = workflow.definition.clone();
        let added = self.descriptors.add(&workflow.files, &mut definition).map_err(|mistake| {
            Error::invalid(format!("workflow {:?} is invalid: {mistake}", definition.name))
        });
        self.add(added.map(|_| definition), Some(Box::new(workflow)))
    }

    /// Adds a stream type. The node runs its actions.
    pub fn stream(self, streams: StreamType) -> Self {
        self.add(Ok(streams.definition()), None)
    }

    fn add(
        mut self,
        definition: Result<ActorTypeDefinition>,
        handler: Option<Box<dyn Handler>>,
    ) -> Self {
        match definition {
            Ok(definition)
                if self.registration.types.iter().any(|it| it.name == definition.name) =>
            {
                let message = format!("actor type {:?} is added twice", definition.name);
                self.mistake = Some(Error::invalid(message));
            }
            Ok(definition) => {
                self.router.0.extend(handler.map(|it| (definition.name.clone(), it)));
                self.registration.types.push(definition);
            }
            Err(mistake) => self.mistake = Some(mistake),
        }
        self
    }

    /// Sets the system of all types. The default is `default`.
    pub fn system(mut self, system: impl Into<String>) -> Self {
        self.registration.system = system.into();
        self
    }

    /// Sets the nodes and the credentials.
    pub fn connection(self, connection: Connection) -> Self {
        self.configure(|options| options.connection = connection)
    }

    /// Changes any other setting, such as `credits` or `mode`.
    pub fn configure(mut self, change: impl FnOnce(&mut HostOptions)) -> Self {
        change(&mut self.options);
        self
    }

    /// Starts the host in the background, without handling signals. Call [`Host::drain`] before the program exits.
    pub fn start(self) -> Result<Host> {
        self.mistake.map_or(Ok(()), Err)?;
        let descriptor_set = self.descriptors.set.into();
        let registration = Registration { descriptor_set, ..self.registration };
        Host::start(self.options, vec![registration], Arc::new(self.router))
    }

    /// Runs the host until SIGTERM or Ctrl-C, and then drains it. A second signal exits the process immediately.
    ///
    /// Fails if the definition or the settings are invalid, or if a node rejects the host at startup.
    pub async fn serve(self) -> Result<()> {
        let mut signal = signals().map_err(|error| {
            Error::platform(Code::Internal, "INTERNAL", format!("cannot handle signals: {error}"))
        })?;
        let host = self.start()?;
        tokio::select! {
            result = host.stopped() => return result,
            _ = signal.next() => tracing::info!("draining; a second signal exits immediately"),
        }
        tokio::select! {
            () = host.drain() => Ok(()),
            // Returning is not enough, because a runtime that shuts down waits for actions that block.
            _ = signal.next() => std::process::exit(1),
        }
    }
}

#[cfg(unix)]
fn signals() -> io::Result<impl Stream<Item = ()> + Unpin> {
    use tokio::signal::unix::{SignalKind, signal};
    let listen = |kind| signal(kind).map(|mut signal| poll_fn(move |cx| signal.poll_recv(cx)));
    Ok(futures::stream::select(listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?))
}

#[cfg(windows)]
fn signals() -> io::Result<impl Stream<Item = ()> + Unpin> {
    tokio::signal::windows::ctrl_c().map(|mut signal| poll_fn(move |cx| signal.poll_recv(cx)))
}

/// The handler of each actor type.
#[derive(Default)]
struct Router(BTreeMap<String, Box<dyn Handler>>);

impl Handler for Router {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        match self.0.get(&input.handle.actor().r#type) {
            Some(handler) => handler.run(input),
            // The raw layer passes on only the turns of registered types, so this is `$check` for a stream type.
            None => Box::pin(std::future::ready(TurnOutput::reply(crate::Payload::default()))),
        }
    }
}
