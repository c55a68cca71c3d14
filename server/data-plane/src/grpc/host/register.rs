//! Registers a host's types: validates them, commits them to the cluster metadata, and announces them to the workers.
//!
//! Sessions run on the workers' threads, so all work that grows with the size of a descriptor set runs on blocking
//! threads.

use std::{collections::HashSet, sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_proto::host::v1::Register;
use callboard_schema::{
    descriptors::Descriptors,
    options,
    registration::{self, Candidate, Plan},
};
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, ClusterView, ErrorKind, Millis, Target, TypeDefinition, actor_id::check_name,
    evolution::Interface, host_settings::HostSettings, limits,
};

use super::{
    Hosts, TypeFilter,
    declarations::StoredActors,
    protocol_error,
    schemas::{ConnectedHosts, HostSchema},
};
use crate::{
    catalog::Catalog,
    declarations::{Declarations, check_no_cycle, machine::HostRelease},
    grpc::convert,
    ports::Hosting,
    session::SessionLink,
    store::read_error,
    workers::Offered,
};

/// The maximum number of attempts when concurrent registrations change the same types.
const ATTEMPTS: usize = 16;
/// How long each retry waits for the cluster view that contains the conflicting change.
const VIEW_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of a registration.
pub(super) struct Registration {
    /// A version of the cluster view that contains the registration.
    pub(super) view_version: u64,
    /// The registered types, as (system, type).
    pub(super) names: Vec<(String, String)>,
    /// The types to announce to the workers.
    pub(super) offered: Vec<Offered>,
}

/// A registration that is valid in itself, before it is compared with the registered types.
struct CheckedRegistration {
    system: String,
    descriptors: Descriptors,
    /// The serialised descriptors; empty if there are none.
    set: Bytes,
    types: Vec<(Candidate, HostSettings, Declarations)>,
}

impl Hosts {
    /// Registers the types of a session atomically.
    pub(super) async fn register(
        &self,
        auth: &AuthContext,
        link: &SessionLink,
        filter: &TypeFilter,
        register: Register,
    ) -> Result<Registration, CallError> {
        let system = convert::system_or_default(&register.system).to_owned();
        check_name("system", &system)?;
        for definition in &register.types {
            auth.check_and_watch(&Target::of_type(&system, &definition.name))?;
        }
        let catalog = self.router.catalog_reader().load_full();
        let checked = Arc::new(self.off_thread(move || check(&catalog, system, register)).await?);
        let system = &checked.system;
        let definitions = || checked.types.iter().map(|(candidate, ..)| &candidate.definition);
        let mut stored = Vec::new();
        for (candidate, _, declarations) in &checked.types {
            stored
                .push(self.stored_actors(system, &candidate.definition.name, declarations).await?);
        }
        let view_version = if checked.set.is_empty() {
            let types = definitions().cloned().collect();
            self.directory.register_types(system, types, Bytes::new()).await?
        } else {
            let checked = Arc::clone(&checked);
            self.commit(system, move |view, connected| checked.plan(view, connected)).await?
        };
        let names: Vec<_> = definitions().map(|it| (system.clone(), it.name.clone())).collect();
        let (hosted, excluded): (Vec<_>, Vec<_>) =
            names.iter().cloned().partition(|(_, name)| filter.runs(name));
        if hosted.is_empty() {
            tracing::warn!(session = %link.id, ?excluded, "the host's label \"callboard.types\" excludes all types that it registered");
        }
        self.directory.set_hosted(hosted.clone(), Hosting::Some).await;
        // Registering has made this node eligible for the shards of all these types, even if it cannot run them.
        self.report_unhosted(excluded.clone(), Hosting::NoneForGood).await;
        self.router.clone().wait_for_view(view_version).await;

        let view = self.view();
        let set = self.sessions.shared(&checked.set);
        let known_before = self.sessions.all().get(&link.id.0).map(|it| Arc::clone(&it.schemas));
        let mut offered = Vec::new();
        for (registered, stored) in checked.types.iter().cloned().zip(stored) {
            let (candidate, settings, declarations) = registered;
            let Some(known) = view.type_of(system, &candidate.definition.name) else { continue };
            let type_id = known.id;
            let definition = Arc::new(candidate.definition.clone());
            if filter.runs(&definition.name) {
                let builds = Vec::from_iter(definition.is_workflow().then_some(link.info.build));
                let settings =
                    HostSettings { builds, always_replays: self.always_replay, ..settings };
                offered.push(Offered { type_id, definition, settings: Arc::new(settings) });
            }
            let actions = candidate.definition.actions.keys().cloned().collect();
            let release = HostRelease::new(&link.info.version, declarations, actions);
            let schema = Arc::new(HostSchema { candidate, set: set.clone(), release });
            if let Err(error) = self.reconciler.register(type_id, link.id, &schema, stored).await {
                self.sessions.change(|sessions| {
                    if let Some((entry, schemas)) =
                        sessions.get_mut(&link.id.0).zip(known_before.clone())
                    {
                        entry.schemas = schemas;
                    }
                });
                self.report_unhosted(hosted, Hosting::NoneForGood).await;
                return Err(error);
            }
        }
        self.sessions.change(|sessions| {
            if let Some(entry) = sessions.get_mut(&link.id.0) {
                for (all, new) in
                    [(&mut entry.types, &hosted), (&mut entry.excluded_types, &excluded)]
                {
                    all.extend_from_slice(new);
                    all.sort();
                    all.dedup();
                }
            }
        });
        // Report again. Until the session listed these types, another session could have reported them as unhosted.
        self.directory.set_hosted(hosted, Hosting::Some).await;
        Ok(Registration { view_version, names, offered })
    }

    /// Checks whether the store has actors of a type that is not registered yet, if its declarations depend on that.
    async fn stored_actors(
        &self,
        system: &str,
        name: &str,
        declarations: &Declarations,
    ) -> Result<StoredActors, CallError> {
        let has_retention = declarations.log.is_some_and(|log| log != Default::default());
        let is_relevant = has_retention || !declarations.sources.is_empty();
        if !is_relevant || self.view().type_of(system, name).is_some() {
            return Ok(StoredActors::NotChecked);
        }
        let page = self.store.list(system, name, "", "", 1).await;
        Ok(match page.map_err(|error| read_error(&error))?.is_empty() {
            true => StoredActors::None,
            false => StoredActors::Found(Millis::now()),
        })
    }

    /// Tells the control plane which of these types have no host on this node.
    pub(super) async fn report_unhosted(&self, mut types: Vec<(String, String)>, hosting: Hosting) {
        types.retain(|(system, name)| self.sessions.hosts_of(system, name) == 0);
        if types.is_empty() {
            return;
        }
        self.directory.set_hosted(types.clone(), hosting).await;
        // A host may have registered since the check.
        types.retain(|(system, name)| self.sessions.hosts_of(system, name) > 0);
        if !types.is_empty() {
            self.directory.set_hosted(types, Hosting::Some).await;
        }
    }

    pub(super) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.router.catalog().view)
    }

    /// Builds a plan and commits it to the cluster metadata, and replans if a concurrent change came first. Returns a
    /// version of the cluster view that contains the plan.
    pub(super) async fn commit(
        &self,
        system: &str,
        plan: impl Fn(&ClusterView, &ConnectedHosts) -> Result<Plan, CallError> + Send + Sync + 'static,
    ) -> Result<u64, CallError> {
        let plan = Arc::new(plan);
        let mut attempts = 0;
        loop {
            attempts += 1;
            let hosts = self.clone();
            let plan = Arc::clone(&plan);
            let planned = self.off_thread(move || {
                let view = hosts.view();
                Ok((plan(&view, &hosts.sessions.connected())?, view))
            });
            let (plan, view) = planned.await?;
            match self.propose(system, &view, plan).await {
                Err(error) if error.kind == ErrorKind::DescriptorChanged && attempts < ATTEMPTS => {
                    let mut catalog = self.router.catalog_reader();
                    let _ = tokio::time::timeout(VIEW_TIMEOUT, catalog.wait_for(view.version + 1))
                        .await;
                }
                done => return done,
            }
        }
    }

    async fn propose(
        &self,
        system: &str,
        view: &ClusterView,
        plan: Plan,
    ) -> Result<u64, CallError> {
        let mut version = view.version;
        if view.supports_schema_history {
            version = self.directory.evolve_types(system, plan.groups).await?;
        } else {
            for group in plan.groups {
                let types = group.types.into_iter().map(|(definition, _)| definition).collect();
                version = self
                    .directory
                    .register_types(system, types, group.descriptor_set.into())
                    .await?;
            }
        }
        for warning in plan.warnings {
            tracing::warn!(system, "{warning}");
        }
        Ok(version)
    }

    async fn off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
    ) -> Result<T, CallError> {
        let permit = Arc::clone(&self.registering).acquire_owned().await;
        let task = tokio::task::spawn_blocking(move || {
            // Hold the permit here, because the work continues even if its session ends.
            let _permit = permit;
            work()
        });
        task.await.unwrap_or_else(|error| {
            let kind =
                if error.is_panic() { ErrorKind::InvalidArgument } else { ErrorKind::ShuttingDown };
            Err(CallError::new(kind, format!("failed to read the descriptor set: {error}")))
        })
    }
}

/// Validates a registration, and converts each type into its schema candidate, settings and declarations.
fn check(
    catalog: &Catalog,
    system: String,
    mut register: Register,
) -> Result<CheckedRegistration, CallError> {
    if register.types.is_empty() || register.types.len() > limits::REGISTER_TYPES_MAX {
        let error = protocol_error(format!(
            "a registration must have 1 to {} types",
            limits::REGISTER_TYPES_MAX
        ));
        return Err(error.with("limit", limits::REGISTER_TYPES_MAX));
    }
    let mut descriptors = Descriptors::read(&register.descriptor_set)?;
    descriptors.add_comments(register.types.iter_mut().flat_map(|it| it.comments.drain()));
    let fingerprint = descriptors.fingerprint();
    let mut types = Vec::new();
    let mut seen = HashSet::new();
    for mut given in register.types {
        check_name("type", &given.name)?;
        if !seen.insert(given.name.clone()) {
            return Err(protocol_error(format!(
                "type {} appears twice in one registration",
                given.name
            )));
        }
        options::add_declarations(descriptors.pool(), &mut given)?;
        convert::expand_stream(&catalog.view, &mut given)?;
        convert::expand_workflow(&catalog.view, &mut given)?;
        let stored = catalog
            .type_of(&system, &given.name)
            .map(|it| Arc::clone(&it.queries))
            .unwrap_or_default();
        let declarations =
            Declarations::read(&given, descriptors.pool(), catalog.is_encrypted, &stored)
                .map_err(|error| of_type(&given.name, error))?;
        let settings = convert::host_settings(&given)?;
        let streaming = given.actions.iter().filter(|action| action.streaming);
        let streaming: HashSet<String> = streaming.map(|action| action.name.clone()).collect();
        let mut definition = convert::definition(given)?;
        let internal = options::internal_methods(descriptors.pool(), &definition.service);
        let internal = internal.into_iter().filter(|name| definition.actions.contains_key(name));
        definition.annotations.internal.extend(internal);
        convert::protect_starts(&mut definition);
        declarations
            .check(catalog, &system, &definition, descriptors.pool())
            .map_err(|error| of_type(&definition.name, error))?;
        // A client that could call these actions could forge changes.
        definition
            .annotations
            .internal
            .extend(declarations.sources.iter().map(|source| source.action.clone()));
        let mut interface = Interface::of(&definition);
        interface.state_version = settings.state_version;
        for (name, action) in &mut interface.actions {
            action.streaming = streaming.contains(name);
        }
        if settings.state_version > 0 {
            keep_state_type(&catalog.view, &system, &mut definition);
        }
        types.push((
            Candidate::new(definition, interface, descriptors.pool(), fingerprint)?,
            settings,
            declarations,
        ));
    }
    check_no_cycle(
        types
            .iter()
            .map(|(candidate, _, declared)| (&*candidate.definition.name, declared))
            .collect(),
    )?;
    Ok(CheckedRegistration { system, set: descriptors.encode().into(), descriptors, types })
}

/// Reads the declarations of one type as a registration would.
pub(crate) fn read_declarations(
    catalog: &Catalog,
    system: String,
    register: Register,
) -> Result<Declarations, CallError> {
    let checked = check(catalog, system, register)?.types.pop();
    Ok(checked.map(|(.., declarations)| declarations).unwrap_or_default())
}

fn of_type(name: &str, error: CallError) -> CallError {
    CallError { message: format!("type {name}: {}", error.message), ..error }
}

/// Keeps the registered state type of a type whose state is versioned.
///
/// A new state version may change the encoding, for example from JSON to a message. Hosts of the new version read both
/// encodings, and tell them apart by the state's content type. The type stays registered with its first state type, so
/// that hosts of the previous version are still accepted.
fn keep_state_type(view: &ClusterView, system: &str, definition: &mut TypeDefinition) {
    if let Some(known) = view.type_of(system, &definition.name) {
        definition.state_type.clone_from(&known.definition.state_type);
    }
}

impl CheckedRegistration {
    fn plan(&self, view: &ClusterView, connected: &ConnectedHosts) -> Result<Plan, CallError> {
        let candidates = self.types.iter().map(|(candidate, ..)| {
            (candidate.clone(), connected.registration_reason(view, &self.system, candidate))
        });
        registration::plan(view, &self.system, &self.descriptors, &candidates.collect::<Vec<_>>())
    }
}
