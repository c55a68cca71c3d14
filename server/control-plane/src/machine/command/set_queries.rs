//! The command that replaces a type's indexes, declared queries, projection and log settings.

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{
    CallError, ErrorKind, TypeView,
    queries::{Build, Features, Feed, Tracking, TypeQueries},
};
use serde::{Deserialize, Serialize};

use crate::machine::{Command, Machine, command::TRACKING_VERSION, limit_reached};

/// The maximum encoded size of one type's metadata. Each progress report of a build replicates all of it.
const TYPE_BYTES_MAX: usize = 512 * 1024;
/// The maximum encoded size for all types, which every node keeps in memory and in snapshots.
const TOTAL_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Replaces the metadata with a compare-and-set. The proposer computes the new value, so the rules for builds can change
/// without a new command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetQueries {
    /// The type.
    pub type_id: u32,
    /// The new value. Its revision must be one more than that of the stored value.
    pub queries: Arc<TypeQueries>,
}

/// Replaces the metadata together with the parts that [`SetQueries`] does not encode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTrackedQueries {
    base: SetQueries,
    tracking: Tracking,
}

/// Replaces the metadata together with the parts that [`SetTrackedQueries`] does not encode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetFeatures {
    tracked: SetTrackedQueries,
    features: Features,
}

impl SetFeatures {
    pub(super) fn run(mut self, machine: &mut Machine) -> Result<bool, CallError> {
        Arc::make_mut(&mut self.tracked.base.queries).features = self.features;
        self.tracked.run(machine)
    }
}

impl SetTrackedQueries {
    pub(super) fn run(mut self, machine: &mut Machine) -> Result<bool, CallError> {
        Arc::make_mut(&mut self.base.queries).replace_tracking(self.tracking);
        self.base.run(machine)
    }
}

impl SetQueries {
    /// Returns the oldest command that can store this value.
    #[must_use]
    pub fn command(type_id: u32, mut queries: TypeQueries) -> Command {
        let tracking = queries.replace_tracking(Tracking::default());
        let features = std::mem::take(&mut queries.features);
        let base = Self { type_id, queries: Arc::new(queries) };
        if features != Features::default() {
            let tracked = SetTrackedQueries { base, tracking };
            return Command::SetFeatures(SetFeatures { tracked, features });
        }
        if tracking == Tracking::default() {
            return Command::SetQueries(base);
        }
        Command::SetTrackedQueries(SetTrackedQueries { base, tracking })
    }

    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let Some(view) = machine.type_by_id(self.type_id) else {
            return Err(CallError::new(ErrorKind::UnknownType, "the type has been removed"));
        };
        let stored = machine.queries.get(&self.type_id);
        if stored == Some(&self.queries) {
            return Ok(false);
        }
        if stored.map_or(0, |stored| stored.revision) + 1 != self.queries.revision {
            let text = format!(
                "another node has changed the indexes of type {} at the same time; retry",
                view.name
            );
            return Err(CallError::new(ErrorKind::DescriptorChanged, text));
        }
        self.check_size(machine)?;
        self.check_no_cycle(machine, view)?;
        Arc::make_mut(&mut machine.queries).insert(self.type_id, self.queries);
        Ok(true)
    }

    fn check_size(&self, machine: &Machine) -> Result<(), CallError> {
        let size = |queries: &TypeQueries| {
            let tracking = queries.tracking().map(|it| postcard::serialized_size(&it));
            postcard::serialized_size(&(queries, &queries.features)).unwrap_or(0)
                + tracking.and_then(Result::ok).unwrap_or(0)
        };
        let type_bytes = size(&self.queries);
        if type_bytes > TYPE_BYTES_MAX {
            return Err(limit_reached(
                "bytes for the indexes, queries and tools of one type",
                TYPE_BYTES_MAX,
            ));
        }
        let others = machine.queries.iter().filter(|(id, _)| **id != self.type_id);
        if type_bytes + others.map(|(_, queries)| size(queries)).sum::<usize>() > TOTAL_BYTES_MAX {
            return Err(limit_reached("bytes for declared indexes and queries", TOTAL_BYTES_MAX));
        }
        Ok(())
    }

    fn check_no_cycle(&self, machine: &Machine, own: &TypeView) -> Result<(), CallError> {
        let mut seen = BTreeSet::new();
        for first in &self.queries.projection.feeds {
            let mut pending = vec![first];
            while let Some(feed) = pending.pop() {
                let name = feed.source.actor_type.as_str();
                if *name == *own.name {
                    let text = format!(
                        "type {name} cannot have the source {}, because its own changes would come back to it in a cycle",
                        first.source.actor_type
                    );
                    return Err(CallError::new(ErrorKind::InvalidQuery, text));
                }
                let source = machine.systems.get(&own.system).and_then(|types| types.get(name));
                if let Some(queries) = source.and_then(|it| machine.queries.get(&it.view.id))
                    && seen.insert(name)
                {
                    pending.extend(&queries.projection.feeds);
                }
            }
        }
        Ok(())
    }

    /// Returns a command per type that restarts its builds after a restore. Backups have no index entries, and restored
    /// metadata may be older than the store. Repeating a build is harmless.
    ///
    /// `damage` marks every projection. Set it unless the metadata and the store come from the same moment.
    pub(crate) fn after_restore(
        machine: &Machine,
        damage: Option<&str>,
    ) -> impl Iterator<Item = (u32, Command)> {
        let damage = damage.filter(|_| machine.admits_version(TRACKING_VERSION));
        machine.types().filter_map(move |view| {
            let mut queries = TypeQueries::clone(machine.queries.get(&view.id)?);
            queries.revision += 1;
            // No commit is in progress, so the build need not wait until the shards have owners again.
            let confirmed = (0..).take(view.shards.len()).collect();
            let build = Build { confirmed, ..Build::default() };
            queries.indexes.iter_mut().for_each(|index| index.build = Some(build.clone()));
            let projection = &mut queries.projection;
            projection.clearing = projection.clearing.take().map(|_| build);
            for feed in &mut projection.feeds {
                *feed = Feed::new(feed.id, feed.source.clone());
            }
            let status = &mut projection.status;
            status.switch = status.switch.take().map(|_| Build::default());
            status.is_serving = status.switch.is_some();
            if let Some(cause) = damage {
                projection.mark_damaged(cause);
            }
            Some((view.id, Self::command(view.id, queries)))
        })
    }

    /// Returns the commands that mark each projection whose rebuild has begun or ended since `earlier`. It is unknown which
    /// generation a snapshot of the store from in between contains.
    pub(crate) fn after_backup(earlier: &Machine, later: &Machine) -> Vec<Command> {
        let step = |queries: &TypeQueries| {
            (queries.projection.generation, queries.projection.status.switch.is_some())
        };
        let changed = later.queries.iter().filter(|(type_id, queries)| {
            let before = earlier.queries.get(type_id).filter(|it| it.projection.generation > 0);
            before.is_some_and(|before| step(before) != step(queries))
        });
        let marked = changed.map(|(type_id, queries)| {
            let mut queries = TypeQueries::clone(queries);
            queries.revision += 1;
            queries.projection.mark_damaged(
                "it was restored from a backup that was taken as a rebuild began or ended",
            );
            Self::command(*type_id, queries)
        });
        marked.filter(|_| later.admits_version(TRACKING_VERSION)).collect()
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::{
        NodeId, TypeDefinition,
        deployment::{Deployment, Origin, Release},
        queries::{
            DeclaredQuery, Index, LogSettings, Projection, ProjectionStatus, Secret, Source,
        },
    };

    use super::*;
    use crate::machine::{
        command::fixtures::{machine, register, view},
        stored::Stored,
    };

    fn set_source(
        machine: &mut Machine,
        name: &str,
        source: &str,
        revision: u64,
    ) -> Result<(), ErrorKind> {
        let mut queries = TypeQueries { revision, ..TypeQueries::default() };
        queries.projection.feeds =
            vec![Feed::new(1, Source { actor_type: source.into(), ..Source::default() })];
        let command = SetQueries { type_id: view(machine, name).id, queries: Arc::new(queries) };
        machine.apply(Command::SetQueries(command)).outcome.map_err(|error| error.kind)
    }

    #[test]
    fn concurrent_changes_and_cycles_are_rejected() {
        let mut machine = machine();
        machine.apply(register(1, ["A", "B", "C"].map(TypeDefinition::new).into()));
        assert_eq!(set_source(&mut machine, "A", "B", 1), Ok(()));
        assert_eq!(set_source(&mut machine, "A", "B", 1), Ok(()));
        assert_eq!(set_source(&mut machine, "A", "C", 1), Err(ErrorKind::DescriptorChanged));
        assert_eq!(set_source(&mut machine, "B", "C", 1), Ok(()));
        assert_eq!(set_source(&mut machine, "C", "A", 1), Err(ErrorKind::InvalidQuery));
        assert_eq!(set_source(&mut machine, "C", "C", 1), Err(ErrorKind::InvalidQuery));
        assert_eq!(Machine::from(Stored::from(&machine)), machine);
    }

    #[test]
    fn the_encoding_of_command_version_13_is_frozen() {
        let build = Build {
            confirmed: [3].into(),
            after: "k".into(),
            done: 4,
            total: 5,
            error: "e".into(),
        };
        let source = Source {
            actor_type: "S".into(),
            action: "a".into(),
            key: "k".into(),
            fields: ["f".to_owned()].into(),
            source_actions: ["b".to_owned()].into(),
            state_only: true,
        };
        let query = DeclaredQuery {
            sql: "s".into(),
            input_type: "i".into(),
            output_type: "o".into(),
            rows_field: "r".into(),
            page_size: 7,
        };
        let queries = TypeQueries {
            revision: 1,
            secret: Secret([9; 32]),
            indexes: vec![Index {
                id: 2,
                name: "n".into(),
                fields: "f".into(),
                layout: vec![8],
                build: Some(build),
            }],
            dropped: vec![6],
            queries: [("q".to_owned(), query)].into(),
            projection: Projection {
                generation: 2,
                clearing: None,
                feeds: vec![Feed::new(3, source)],
                declared: Vec::new(),
                removed: ["R".to_owned()].into(),
                status: ProjectionStatus::default(),
            },
            log: LogSettings { max_entries: 4, max_age_ms: 5, internal: true },
            deployment: Deployment::default(),
            features: Features::default(),
        };
        let parts: [&[u8]; 6] = [
            &[27, 7, 1],
            &[9; 32],
            b"\x01\x02\x01n\x01f\x01\x08\x01\x01\x03\x01k\x04\x05\x01e\x01\x06",
            b"\x01\x01q\x01s\x01i\x01o\x01r\x07",
            b"\x02\x00\x01\x03\x01S\x01a\x01k\x01\x01f\x01\x01b\x01\x00\x00\x01\x01R",
            &[4, 5, 1],
        ];
        assert_eq!(postcard::to_vec(&SetQueries::command(7, queries)), Ok(parts.concat()));
    }

    fn tracked() -> TypeQueries {
        let mut queries = TypeQueries { revision: 1, ..TypeQueries::default() };
        let release = Release {
            id: 2,
            text_hash: 3,
            version: "v".into(),
            nodes: [NodeId(4)].into(),
            is_retired: true,
        };
        let origin = Origin { release: 2, indexes: vec![5], previous_indexes: vec![6] };
        queries.deployment = Deployment {
            releases: vec![release],
            active: Some(2),
            origins: [("q".to_owned(), origin)].into(),
        };
        queries.projection.status = ProjectionStatus {
            is_serving: true,
            switch: Some(Build::default()),
            damage: Some("d".into()),
        };
        queries
    }

    #[test]
    fn the_encoding_of_command_version_14_is_frozen() {
        let parts: [&[u8]; 4] = [
            &[28, 7, 1],
            &[0; 43],
            b"\x01\x02\x03\x01v\x01\x04\x01\x01\x02\x01\x01q\x02\x01\x05\x01\x06",
            b"\x01\x01\x00\x00\x00\x00\x00\x01\x01d",
        ];
        assert_eq!(postcard::to_vec(&SetQueries::command(7, tracked())), Ok(parts.concat()));
    }

    #[test]
    fn a_follower_stores_the_same_releases_and_status_as_the_leader() {
        let mut machine = machine();
        machine.apply(register(1, vec![TypeDefinition::new("A")]));
        let type_id = view(&machine, "A").id;
        let sent = postcard::to_vec(&SetQueries::command(type_id, tracked())).unwrap();
        machine.apply(postcard::from_bytes(&sent).unwrap()).outcome.unwrap();
        assert_eq!(*machine.queries[&type_id], tracked());
    }
}
