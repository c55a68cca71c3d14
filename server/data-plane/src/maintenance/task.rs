//! Lists the unfinished builds in a catalog, and locates each in the metadata.

use std::sync::Arc;

use callboard_types::{
    Durability,
    queries::{Build, TypeQueries},
};

use crate::catalog::{Catalog, TypeRuntime};

/// The purpose of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// Fill these indexes. Indexes that have made the same progress share a scan.
    Indexes(Vec<u64>),
    /// Delete a projection's actors for this generation.
    Clear(u64),
    /// Send the states of a source to this feed.
    Feed(u64),
}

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
            let mut add = |goal, build: &Build, scanned: Option<&Arc<TypeRuntime>>| {
                tasks.push(Self {
                    goal,
                    build: build.clone(),
                    owner: Arc::clone(owner),
                    scanned: scanned.cloned(),
                });
            };
            let indexes = owner.queries.current_indexes();
            let building: Vec<_> =
                indexes.filter_map(|index| Some((index.id, index.build.as_ref()?))).collect();
            for alike in building.chunk_by(|one, other| one.1 == other.1) {
                add(
                    Goal::Indexes(alike.iter().map(|(id, _)| *id).collect()),
                    alike[0].1,
                    Some(owner),
                );
            }
            let projection = &owner.queries.projection;
            if let Some(build) = &projection.clearing {
                add(Goal::Clear(projection.generation), build, Some(owner));
                continue;
            }
            for feed in &projection.feeds {
                let Some(build) = &feed.build else { continue };
                let source = catalog.type_of(&owner.view.system, &feed.source.actor_type);
                add(
                    Goal::Feed(feed.id),
                    build,
                    source.filter(|it| it.definition.durability == Durability::Durable),
                );
            }
        }
        tasks
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.build.confirmed.len() >= self.scanned.as_ref().map_or(0, |of| of.view.shards.len())
    }
}

impl Goal {
    /// Returns the places in which the metadata records this build.
    pub(super) fn builds<'a>(&self, of: &'a mut TypeQueries) -> Vec<&'a mut Option<Build>> {
        let TypeQueries { indexes, projection, .. } = of;
        match self {
            Self::Indexes(ids) => indexes
                .iter_mut()
                .filter(|it| ids.contains(&it.id))
                .map(|it| &mut it.build)
                .collect(),
            Self::Clear(generation) if *generation == projection.generation => {
                vec![&mut projection.clearing]
            }
            Self::Clear(_) => Vec::new(),
            Self::Feed(id) => projection
                .feeds
                .iter_mut()
                .filter(|it| it.id == *id)
                .map(|it| &mut it.build)
                .collect(),
        }
    }
}
