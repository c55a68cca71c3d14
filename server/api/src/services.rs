//! An index of the services that hosts registered, by service name and HTTP path.
//!
//! Parsing descriptors takes time and memory, so the index is built on first use, on a thread that does not serve
//! calls. Calls to unchanged services do not wait for a rebuild.

pub(crate) mod method;
pub(crate) mod parameter;
pub(crate) mod rule;
pub(crate) mod template;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use arc_swap::ArcSwap;
use callboard_data_plane::catalog::{Catalog, CatalogReader, TypeRuntime};
use callboard_types::{TypeView, queries::TypeQueries};
use prost_reflect::ServiceDescriptor;
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    task::JoinHandle,
};

pub(crate) use method::Method;
use rule::Rule;

#[derive(Debug)]
pub(crate) struct Services {
    catalog: CatalogReader,
    index: Arc<ArcSwap<Index>>,
    /// Held while the index is being rebuilt.
    rebuild_lock: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
struct Index {
    /// The version of the cluster view that the index was built from.
    version: u64,
    /// The types that declare a service, oldest first.
    types: Vec<Registration>,
    systems: HashMap<Arc<str>, Arc<System>>,
}

/// The metadata from which a type's service is built.
#[derive(Clone, Debug)]
struct Registration {
    view: Arc<TypeView>,
    queries: Arc<TypeQueries>,
}

/// The services of one system. If several types register the same name or path, the oldest type wins.
#[derive(Debug, Default)]
pub(crate) struct System {
    /// The services by actor type name.
    pub(crate) types: BTreeMap<Arc<str>, Arc<Service>>,
    /// The services by full service name.
    pub(crate) services: BTreeMap<String, Arc<Service>>,
    /// The HTTP rules of all services, most specific first.
    pub(crate) rules: Vec<Arc<Rule>>,
}

#[derive(Debug)]
pub(crate) struct Service {
    registration: Registration,
    pub(crate) descriptor: ServiceDescriptor,
    pub(crate) methods: BTreeMap<String, Arc<Method>>,
    pub(crate) rules: Vec<Arc<Rule>>,
    /// An error message for each HTTP rule that is invalid and therefore not served.
    pub(crate) rule_errors: Vec<String>,
}

// === impl Services ===

impl Services {
    pub(crate) fn new(catalog: CatalogReader) -> Self {
        Self { catalog, index: Arc::default(), rebuild_lock: Arc::default() }
    }

    /// Returns the services of a system, first rebuilding the index if it is older than the cluster view.
    pub(crate) async fn of(&self, system: &str) -> Arc<System> {
        let version = self.catalog.load().view.version;
        if self.index.load().version < version {
            let rebuild_lock = Arc::clone(&self.rebuild_lock).lock_owned().await;
            if self.index.load().version < version {
                let _ = self.rebuild(rebuild_lock).await;
            }
        }
        self.index.load().systems.get(system).cloned().unwrap_or_default()
    }

    /// Uses `lookup` to find a method or an HTTP rule in a system. Waits for a rebuild only if nothing is found or the
    /// service has changed.
    pub(crate) async fn find<T: AsRef<Method>>(
        &self,
        system: &str,
        lookup: impl Fn(&System) -> Option<T>,
    ) -> Option<T> {
        match self.find_unchanged(system, &lookup) {
            Some(found) => Some(found),
            None => lookup(&*self.of(system).await),
        }
    }

    fn find_unchanged<T: AsRef<Method>>(
        &self,
        system: &str,
        lookup: impl Fn(&System) -> Option<T>,
    ) -> Option<T> {
        let index = self.index.load();
        let catalog = self.catalog.load();
        let entry = lookup(index.systems.get(system)?)?;
        if index.version >= catalog.view.version {
            return Some(entry);
        }
        if let Ok(rebuild_lock) = Arc::clone(&self.rebuild_lock).try_lock_owned() {
            drop(self.rebuild(rebuild_lock));
        }
        let name = &entry.as_ref().view.name;
        let registration = &index.systems.get(system)?.types.get(name)?.registration;
        registration.is_same(catalog.type_of(system, name)?).then_some(entry)
    }

    fn rebuild(&self, rebuild_lock: OwnedMutexGuard<()>) -> JoinHandle<()> {
        let index = Arc::clone(&self.index);
        let catalog = self.catalog.load_full();
        tokio::task::spawn_blocking(move || {
            index.store(Arc::new(index.load_full().next(&catalog)));
            drop(rebuild_lock);
        })
    }
}

// === impl Registration ===

impl Registration {
    fn of(actor_type: &TypeRuntime) -> Self {
        Self { view: Arc::clone(&actor_type.view), queries: Arc::clone(&actor_type.queries) }
    }

    /// Returns true if the type's service is unchanged. Shard assignments and index builds are ignored.
    fn is_same(&self, now: &TypeRuntime) -> bool {
        self.view.id == now.view.id
            && self.view.descriptor_hash == now.view.descriptor_hash
            && self.view.definition.service == now.view.definition.service
            && self.queries.queries.keys().eq(now.queries.queries.keys())
    }
}

// === impl Index ===

impl Index {
    /// Builds the services for a new catalog. They are reused if no registration has changed.
    fn next(&self, catalog: &Catalog) -> Self {
        let typed =
            catalog.types().iter().filter(|actor_type| !actor_type.definition.service.is_empty());
        let mut typed: Vec<_> = typed.collect();
        typed.sort_by_key(|actor_type| actor_type.view.id);
        let types: Vec<_> = typed.iter().map(|actor_type| Registration::of(actor_type)).collect();
        let version = catalog.view.version;
        let mut pairs = self.types.iter().zip(&typed);
        if self.types.len() == types.len() && pairs.all(|(before, now)| before.is_same(now)) {
            return Self { version, types, systems: self.systems.clone() };
        }
        let mut systems = HashMap::<_, System>::new();
        for actor_type in typed {
            let Some(service) = self.service(actor_type) else { continue };
            let system = systems.entry(Arc::clone(&actor_type.view.system)).or_default();
            system.services.entry(actor_type.definition.service.clone()).or_insert_with(|| {
                system.rules.extend(service.rules.iter().cloned());
                Arc::clone(&service)
            });
            system.types.insert(Arc::clone(&actor_type.view.name), service);
        }
        let systems = systems.into_iter().map(|(name, mut system)| {
            system.rules.sort_by_cached_key(|rule| rule.template.rank());
            (name, Arc::new(system))
        });
        Self { version, types, systems: systems.collect() }
    }

    fn service(&self, actor_type: &TypeRuntime) -> Option<Arc<Service>> {
        let view = &actor_type.view;
        let known = self.systems.get(&view.system).and_then(|system| system.types.get(&view.name));
        if let Some(known) = known.filter(|known| known.registration.is_same(actor_type)) {
            return Some(Arc::clone(known));
        }
        let pool = actor_type.descriptors().ok()?;
        Some(Arc::new(Service::new(
            Registration::of(actor_type),
            pool.get_service_by_name(&view.definition.service)?,
        )))
    }
}

// === impl System ===

impl System {
    pub(crate) fn method(&self, service: &str, name: &str) -> Option<Arc<Method>> {
        self.services.get(service)?.methods.get(name).cloned()
    }

    /// Returns the HTTP rules that match a path, most specific first. If a rule matches the path's `:verb`, rules that
    /// would treat the verb as part of a name are excluded.
    pub(crate) fn rules_for(&self, path: &[&str]) -> impl Iterator<Item = &Arc<Rule>> {
        let mut fitting = self.rules.iter().filter(|rule| rule.template.matches(path)).peekable();
        let verb = fitting.peek().copied().map(|first| &first.template.verb);
        fitting.filter(move |rule| Some(&rule.template.verb) == verb)
    }
}

// === impl Service ===

impl Service {
    fn new(registration: Registration, descriptor: ServiceDescriptor) -> Self {
        let mut methods = BTreeMap::new();
        let mut rules = Vec::new();
        let mut rule_errors = Vec::new();
        for method in descriptor.methods().filter(|method| !method.is_client_streaming()) {
            // Parse the rules twice, because the method's key field depends on the fields that their paths bind.
            let drafts = rule::of(&Arc::new(Method::new(&registration, &method, &[])));
            let bound: Vec<_> =
                drafts.into_iter().flatten().flat_map(|rule| rule.variables).collect();
            let served = Arc::new(Method::new(&registration, &method, &bound));
            for rule in rule::of(&served) {
                match rule {
                    Ok(rule) => rules.push(Arc::new(rule)),
                    Err(why) => rule_errors.push(format!(
                        "an HTTP rule of {} is invalid and is not served: {why}",
                        method.full_name()
                    )),
                }
            }
            methods.insert(method.name().to_owned(), served);
        }
        for fault in &rule_errors {
            tracing::warn!(system = ?registration.view.system, "{fault}");
        }
        Self { registration, descriptor, methods, rules, rule_errors }
    }
}
