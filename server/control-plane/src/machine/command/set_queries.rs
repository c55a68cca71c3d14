//! The command that replaces a type's indexes, declared queries, projection and log settings.

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{
    CallError, ErrorKind, TypeView,
    queries::{Build, Feed, TypeQueries},
};
use serde::{Deserialize, Serialize};

use crate::machine::{Machine, limit_reached};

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

impl SetQueries {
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
        let size =
            |queries: &TypeQueries| postcard::experimental::serialized_size(queries).unwrap_or(0);
        let own = size(&self.queries);
        if own > TYPE_BYTES_MAX {
            return Err(limit_reached(
                "bytes for the indexes and queries of one type",
                TYPE_BYTES_MAX,
            ));
        }
        let others = machine.queries.iter().filter(|(id, _)| **id != self.type_id);
        if own + others.map(|(_, queries)| size(queries)).sum::<usize>() > TOTAL_BYTES_MAX {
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

    /// Returns the commands that restart every build after a restore. Backups have no index entries, and restored
    /// metadata may be older than the store. Repeating a build is harmless.
    pub(crate) fn after_restore(machine: &Machine) -> impl Iterator<Item = Self> {
        machine.types().filter_map(|view| {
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
            Some(Self { type_id: view.id, queries: Arc::new(queries) })
        })
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::{
        TypeDefinition,
        queries::{DeclaredQuery, Index, LogSettings, Projection, Secret, Source},
    };

    use super::*;
    use crate::machine::{
        Command,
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
            },
            log: LogSettings { max_entries: 4, max_age_ms: 5, internal: true },
        };
        let parts: [&[u8]; 6] = [
            &[27, 7, 1],
            &[9; 32],
            b"\x01\x02\x01n\x01f\x01\x08\x01\x01\x03\x01k\x04\x05\x01e\x01\x06",
            b"\x01\x01q\x01s\x01i\x01o\x01r\x07",
            b"\x02\x00\x01\x03\x01S\x01a\x01k\x01\x01f\x01\x01b\x01\x00\x00\x01\x01R",
            &[4, 5, 1],
        ];
        let command = Command::SetQueries(SetQueries { type_id: 7, queries: Arc::new(queries) });
        assert_eq!(postcard::to_stdvec(&command), Ok(parts.concat()));
    }
}
