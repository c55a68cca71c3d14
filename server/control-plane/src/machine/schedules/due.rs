//! Converts due occurrences into the form in which the data plane fires them.

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{ActorId, DueCursor, Occurrence};

use super::{Overlap, Schedule, record::Due};

/// One occurrence that may fire, with its schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueOccurrence {
    /// The occurrence's schedule.
    pub schedule: Arc<Schedule>,
    /// The occurrence's number and due time.
    pub due: Due,
}

impl DueOccurrence {
    /// Returns the schedule's occurrence that is due at `cursor`.
    #[must_use]
    pub fn at(cursor: DueCursor, schedule: &Arc<Schedule>) -> Option<Self> {
        let due = schedule.pending().find(|one| one.due == cursor.due)?;
        Some(Self { schedule: Arc::clone(schedule), due })
    }

    /// Builds the full [`Occurrence`], with the target and the argument that are needed to fire it.
    #[must_use]
    pub fn to_occurrence(&self) -> Occurrence {
        let schedule = &self.schedule;
        let due = self.due;
        let spec = schedule.spec();
        let last = spec.is_one_shot();
        let system: Arc<str> =
            if spec.system.is_empty() { Arc::clone(&schedule.system) } else { spec.system.into() };
        let argument = spec.argument;
        Occurrence {
            at: DueCursor { due: due.due, schedule: schedule.number },
            generation: due.generation,
            number: due.number,
            name: Arc::clone(&schedule.name),
            target: ActorId { system, actor_type: spec.actor_type.into(), key: spec.key.into() },
            action: spec.action.into(),
            argument: (argument.content_type, argument.type_url, Bytes::from(argument.data)),
            metadata: spec.metadata,
            accept_only: spec.overlap == Overlap::Allow,
            last,
        }
    }
}
