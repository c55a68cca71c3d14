//! Accepts a Spawn application's registration, and registers its types with the nodes.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use callboard::raw::{TurnInput, TurnOutput};
use callboard_proto::types::v1::CallError;
use prost::Message as _;
use tokio::{
    sync::{Mutex, Semaphore, watch},
    time::timeout,
};

use super::{
    Options,
    application::Application,
    directory::{self, Directory},
    relay::Relay,
    rows::Store,
    wire::{self, RegistrationRequest},
};
use crate::{
    Error, Settings,
    endpoint::Endpoint,
    errors::{FAILED_PRECONDITION, rejection},
    hosting::{Hosting, Registration, RunTurn},
    monitor::CheckError,
};

/// How long the application waits for the nodes to accept its registration. The proxy then continues in the background.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a registration waits for the nodes with `--register-only`.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Registrar {
    pub(super) endpoint: Arc<Endpoint>,
    options: Options,
    limit: Arc<Semaphore>,
    directory: Arc<Directory>,
    application: watch::Sender<Arc<Application>>,
    hosting: Arc<Hosting>,
    /// The directory has its own sessions. The application's turns wait for it, and could otherwise use all credits.
    directory_hosting: Arc<Hosting>,
    /// The rows of projections are stored without the application, and are the only types with descriptors.
    rows_hosting: Arc<Hosting>,
    /// A saved or deferred registration, which the next check registers.
    pending: parking_lot::Mutex<Option<RegistrationRequest>>,
    /// Serializes registrations.
    registering: Mutex<()>,
}

impl Registrar {
    pub(super) fn new(
        settings: &Settings,
        options: &Options,
        directory: Arc<Directory>,
    ) -> Result<Self, Error> {
        let url = settings.endpoint.clone().join("/api/v1/actors/actions");
        let endpoint =
            Endpoint::new(url, wire::CONTENT_TYPE, None, settings.endpoint_ca.as_deref())?;
        let saved = options.registration_file.as_deref().map(load).transpose()?.flatten();
        let application = Application { system: settings.system.clone(), ..Application::default() };
        Ok(Self {
            endpoint: endpoint.into(),
            options: options.clone(),
            limit: Semaphore::new(settings.concurrency.get().into()).into(),
            directory,
            application: watch::Sender::new(application.into()),
            hosting: Hosting::new(settings).into(),
            directory_hosting: Hosting::internal(settings).into(),
            rows_hosting: Hosting::internal(settings).into(),
            pending: saved.into(),
            registering: Mutex::default(),
        })
    }

    pub(super) fn application(&self) -> Arc<Application> {
        Arc::clone(&self.application.borrow())
    }

    pub(super) fn hostings(&self) -> Vec<Arc<Hosting>> {
        [&self.hosting, &self.directory_hosting, &self.rows_hosting].map(Arc::clone).into()
    }

    /// As in Spawn, the proxy is ready before the registration. The application may wait for that, or have no actors.
    pub(super) fn readiness(&self) -> Result<(), String> {
        if self.application().types.is_empty() { Ok(()) } else { self.hosting.readiness() }
    }

    pub(super) fn is_registered(&self) -> bool {
        self.directory_hosting.readiness().and(self.readiness()).is_ok()
    }

    /// Replaces the application's types. A type that a new version has dropped must not stay, because Spawn's Node SDK
    /// reports success for actors that it does not know.
    pub(super) async fn register(&self, request: RegistrationRequest) -> Result<(), CallError> {
        let is_final = self.options.register_only;
        let mut unfinished =
            DeferOnDrop { registrar: self, request: (!is_final).then(|| request.clone()) };
        let registered =
            timeout(if is_final { REGISTER_TIMEOUT } else { RESPONSE_TIMEOUT }, async {
                let _registering = self.registering.lock().await;
                *self.pending.lock() = None;
                let applied = self.apply(request.clone()).await;
                unfinished.request = None;
                applied.and_then(|()| self.save(&request))
            });
        let cause = match registered.await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) if !is_final => return Ok(()),
            Err(_) => {
                format!("no node answered within {REGISTER_TIMEOUT:?}; check CALLBOARD_SERVER")
            }
        };
        tracing::error!(cause, "the Spawn application's registration failed");
        Err(rejection(FAILED_PRECONDITION, "REGISTRATION_FAILED", cause))
    }

    /// Checks that the application is running, and registers its types if they are withdrawn or pending.
    pub(super) async fn check(&self) -> Result<(), CheckError> {
        let _registering = self.registering.lock().await;
        if self.pending.lock().is_none() && self.application().types.is_empty() {
            return Ok(());
        }
        self.endpoint.probe().await?;
        let pending = self.pending.lock().take();
        match pending {
            Some(request) => Ok(self.apply(request).await?),
            None => Ok(self.hosting.resume().await?),
        }
    }

    fn save(&self, request: &RegistrationRequest) -> Result<(), Error> {
        let Some(path) = &self.options.registration_file else { return Ok(()) };
        save(path, &request.encode_to_vec()).map_err(|error| file_error(path, &error))
    }

    async fn apply(&self, request: RegistrationRequest) -> Result<(), Error> {
        let previous = self.application();
        let application = Application::read(request, &previous.system, &self.options);
        let application = Arc::new(application.map_err(Error::Settings)?);
        let system = application.system.clone();
        if system != previous.system || !self.directory_hosting.is_serving() {
            self.directory_hosting.register(directory::registration(&system)).await?;
        }
        self.register_rows(&application).await?;
        let types: Vec<_> = application.types.values().map(|it| it.definition.clone()).collect();
        // Turns start as soon as a node accepts the types, and their calls need the application.
        self.application.send_replace(Arc::clone(&application));
        if types.is_empty() {
            self.hosting.withdraw("the application has no actors".to_owned());
        } else {
            let handler = Relay {
                application: Arc::clone(&application),
                endpoint: Arc::clone(&self.endpoint),
                limit: Arc::clone(&self.limit),
                directory: Arc::clone(&self.directory),
            }
            .into_handler();
            let handler =
                if self.options.register_only { NeverRun.into_handler() } else { handler };
            self.hosting
                .register(Registration { system, version: None, build: None, types, handler })
                .await?;
        }
        Ok(())
    }

    async fn register_rows(&self, application: &Application) -> Result<(), Error> {
        let rows = application.types.values().filter_map(|it| it.rows.as_ref());
        let types: Vec<_> = rows.map(|rows| rows.definition.clone()).collect();
        if types.is_empty() {
            self.rows_hosting.withdraw("the application has no projections".to_owned());
            return Ok(());
        }
        let system = application.system.clone();
        let handler = Store.into_handler();
        let registration = Registration { system, version: None, build: None, types, handler };
        let set = application.descriptor_set.clone();
        self.rows_hosting.register_with_descriptors(registration, set).await
    }
}

/// Leaves a registration to the monitor if its request times out or is disconnected. An application registers only once,
/// and the nodes may start much later.
struct DeferOnDrop<'a> {
    registrar: &'a Registrar,
    request: Option<RegistrationRequest>,
}

impl Drop for DeferOnDrop<'_> {
    fn drop(&mut self) {
        let Some(request) = self.request.take() else { return };
        tracing::warn!(
            "the registration waits for a node; if the nodes are running, check CALLBOARD_SERVER"
        );
        if let Err(error) = self.registrar.save(&request) {
            tracing::error!("{error}");
        }
        *self.registrar.pending.lock() = Some(request);
        self.registrar.endpoint.request_check();
    }
}

/// Leaves turns to a later host. The nodes start `init` and the timers of named actors as soon as a type is registered.
struct NeverRun;

impl RunTurn for NeverRun {
    async fn run(&self, _: &TurnInput) -> Result<TurnOutput, CallError> {
        std::future::pending().await
    }
}

fn load(path: &Path) -> Result<Option<RegistrationRequest>, Error> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error(path, &error)),
        Ok(bytes) if bytes.is_empty() => Ok(None),
        Ok(bytes) => {
            RegistrationRequest::decode(&*bytes).map(Some).map_err(|error| file_error(path, &error))
        }
    }
}

fn save(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

fn file_error(path: &Path, cause: &dyn std::fmt::Display) -> Error {
    Error::Settings(format!("--registration-file {} cannot be used: {cause}", path.display()))
}
