//! An index of the tools of all systems. Generating schemas takes time, so it is built on a thread that serves no calls.

use std::{
    collections::{BTreeMap, HashMap, btree_map::Entry},
    sync::Arc,
};

use arc_swap::ArcSwap;
use callboard_data_plane::catalog::{Catalog, CatalogReader, TypeRuntime};
use tokio::sync::Mutex;

use super::tool::Tool;

/// The tools of one system, by name.
pub(super) type SystemTools = BTreeMap<String, Arc<Tool>>;

pub(super) struct Tools {
    catalog: CatalogReader,
    index: Arc<ArcSwap<Index>>,
    /// Held while the index is being rebuilt.
    rebuild_lock: Arc<Mutex<()>>,
}

#[derive(Default)]
struct Index {
    /// The version of the cluster view that the index was built from.
    version: u64,
    /// The types that have tools, by id.
    types: BTreeMap<u32, TypeTools>,
    systems: HashMap<Arc<str>, Arc<SystemTools>>,
}

#[derive(Clone)]
struct TypeTools {
    source: Arc<TypeRuntime>,
    tools: Vec<Arc<Tool>>,
}

impl Tools {
    pub(super) fn new(catalog: CatalogReader) -> Self {
        Self { catalog, index: Arc::default(), rebuild_lock: Arc::default() }
    }

    /// Returns the tools of a system, first rebuilding the index if it is older than the cluster view.
    pub(super) async fn of(&self, system: &str) -> Arc<SystemTools> {
        let version = self.catalog.load().view.version;
        if self.index.load().version < version {
            Box::pin(self.rebuild(version)).await;
        }
        self.index.load().systems.get(system).cloned().unwrap_or_default()
    }

    async fn rebuild(&self, version: u64) {
        let rebuild_lock = Arc::clone(&self.rebuild_lock).lock_owned().await;
        if self.index.load().version >= version {
            return;
        }
        let index = Arc::clone(&self.index);
        let catalog = self.catalog.load_full();
        let rebuilt = tokio::task::spawn_blocking(move || {
            index.store(Arc::new(index.load_full().next(&catalog)));
            drop(rebuild_lock);
        });
        let _ = rebuilt.await;
    }
}

impl Index {
    fn next(&self, catalog: &Catalog) -> Self {
        let mut next = Self { version: catalog.view.version, ..Self::default() };
        let mut is_changed = false;
        for source in catalog.types().iter().filter(|it| !it.queries.features.tools.is_empty()) {
            let known = self.types.get(&source.view.id).filter(|known| known.is_current(source));
            is_changed |= known.is_none();
            let tools = known.map_or_else(|| Tool::all_of(source), |known| known.tools.clone());
            next.types.insert(source.view.id, TypeTools { source: Arc::clone(source), tools });
        }
        // The oldest type keeps a name, so that a new type cannot take over the calls of a tool.
        for TypeTools { source, tools } in next.types.values() {
            let system = next.systems.entry(Arc::clone(&source.view.system)).or_default();
            for tool in tools {
                match Arc::make_mut(system).entry(tool.name.clone()) {
                    Entry::Vacant(free) => drop(free.insert(Arc::clone(tool))),
                    Entry::Occupied(_) if is_changed => tracing::warn!(
                        system = %source.view.system, r#type = %source.view.name, tool = tool.name,
                        "the tool is not served, because an older type has a tool with the same name; rename it"
                    ),
                    Entry::Occupied(_) => {}
                }
            }
        }
        next
    }
}

impl TypeTools {
    fn is_current(&self, now: &Arc<TypeRuntime>) -> bool {
        let before = &self.source;
        Arc::ptr_eq(before, now)
            || (before.view.descriptor_hash == now.view.descriptor_hash
                && before.definition == now.definition
                && before.queries.features == now.queries.features
                && before.queries.queries == now.queries.queries)
    }
}
