//! Lists the unfinished builds in a catalog.

use std::sync::Arc;

use callboard_types::{Durability, queries::Build};

use crate::{
    catalog::{Catalog, TypeRuntime},
    declarations::machine::builds::Goal,
};

/// An unfinished build.
pub(super) struct Task {
    pub(super) goal: Goal,
    pub(super) build: Build,
    /// The type whose metadata has the build.
    pub(super) owner: Arc<TypeRuntime>,
    /// The type whose actors are scanned. `None` for a source that is not a registered durable type. Such a source needs
    /// no scan, because any node that learns of the type later knows the feed too.
    pub(super) scanned: Option<Arc<TypeRuntime>>,
}

impl Task {
    pub(super) fn all(catalog: &Catalog) -> Vec<Self> {
        let mut tasks = Vec::new();
        for owner in catalog.types() {
            for (goal, build) in Goal::all(&owner.queries) {
                let scanned = match goal {
                    Goal::Feed(id) => {
                        let feed = owner.queries.projection.feeds.iter().find(|it| it.id == id);
                        feed.and_then(|it| {
                            catalog.type_of(&owner.view.system, &it.source.actor_type)
                        })
                        .filter(|source| source.definition.durability == Durability::Durable)
                    }
                    Goal::Indexes(_) | Goal::Clear(_) | Goal::Switch(_) => Some(owner),
                };
                let scanned = scanned.cloned();
                tasks.push(Self { goal, build: build.clone(), owner: Arc::clone(owner), scanned });
            }
        }
        tasks
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.build.confirmed.len()
            >= self.scanned.as_ref().map_or(0, |scanned| scanned.view.shards.len())
    }
}
