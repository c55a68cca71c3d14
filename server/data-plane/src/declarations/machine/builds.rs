//! Lists the unfinished builds of a type in the order of their steps, and records their progress.

use callboard_types::queries::{Build, TypeQueries};

/// The purpose of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Fill these indexes. Indexes that have made the same progress share a scan.
    Indexes(Vec<u64>),
    /// Delete a projection's actors for this generation.
    Clear(u64),
    /// Send the states of a source to this feed.
    Feed(u64),
    /// Switch a projection's actors to this generation.
    Switch(u64),
}

impl Goal {
    /// Returns the builds that can advance now.
    #[must_use]
    pub fn all(type_queries: &TypeQueries) -> Vec<(Self, &Build)> {
        let indexes = type_queries.current_indexes();
        let building: Vec<_> =
            indexes.filter_map(|index| Some((index.id, index.build.as_ref()?))).collect();
        let groups = building.chunk_by(|one, other| one.1 == other.1);
        let mut builds: Vec<_> = groups
            .map(|alike| (Self::Indexes(alike.iter().map(|(id, _)| *id).collect()), alike[0].1))
            .collect();
        let projection = &type_queries.projection;
        if let Some(build) = &projection.clearing {
            builds.push((Self::Clear(projection.generation), build));
        } else if projection.build().is_some() {
            let feeds = projection.feeds.iter();
            builds.extend(feeds.filter_map(|it| Some((Self::Feed(it.id), it.build.as_ref()?))));
        } else if let Some(build) = &projection.status.switch {
            builds.push((Self::Switch(projection.generation), build));
        }
        builds
    }

    /// Records that the commits of these shards take the build into account.
    pub fn confirm(&self, type_queries: &mut TypeQueries, shards: &[u32]) {
        self.builds(type_queries)
            .into_iter()
            .flatten()
            .for_each(|build| build.confirmed.extend(shards));
    }

    /// Replaces the progress, unless another node has advanced the build in the meantime. `None` completes the build.
    pub fn record(&self, type_queries: &mut TypeQueries, known: &Build, next: Option<&Build>) {
        let unchanged =
            self.builds(type_queries).into_iter().filter(|build| build.as_ref() == Some(known));
        unchanged.for_each(|build| *build = next.cloned());
    }

    /// Returns the places in which the metadata records this build.
    fn builds<'a>(&self, type_queries: &'a mut TypeQueries) -> Vec<&'a mut Option<Build>> {
        let TypeQueries { indexes, projection, .. } = type_queries;
        match self {
            Self::Indexes(ids) => indexes
                .iter_mut()
                .filter(|it| ids.contains(&it.id))
                .map(|it| &mut it.build)
                .collect(),
            Self::Feed(id) => projection
                .feeds
                .iter_mut()
                .filter(|it| it.id == *id)
                .map(|it| &mut it.build)
                .collect(),
            Self::Clear(generation) if *generation == projection.generation => {
                vec![&mut projection.clearing]
            }
            Self::Switch(generation)
                if *generation == projection.generation && !projection.is_filling() =>
            {
                vec![&mut projection.status.switch]
            }
            Self::Clear(_) | Self::Switch(_) => Vec::new(),
        }
    }
}
