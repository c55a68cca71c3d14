//! Remembers the actors that were purged recently, and recognises the deliveries that would bring their data back.
//!
//! A purge deletes the outbox rows that it has listed. An attempt may already be in flight, however, and a turn may send
//! another tell between the listing and the purge. Both were created before the purge, unlike a new call to the actor.

use std::{collections::VecDeque, sync::Arc};

use callboard_types::{Millis, Tick};
use hashbrown::HashMap;

use crate::{activation::changes, call::Call};

/// How long a purge is remembered, in milliseconds. The purge has deleted the remaining rows long before.
const REMEMBERED_MS: u64 = 60_000;
/// The maximum number of purges that a worker remembers. The oldest is forgotten first.
const REMEMBERED_MAX: usize = 65_536;

/// An actor's type id and key.
type Name = (u32, Arc<str>);

#[derive(Debug, Default)]
pub(super) struct PurgedActors {
    /// The time of each actor's latest purge.
    purged_at: HashMap<Name, Millis>,
    /// The purges in order, each with the time at which it is forgotten.
    purges: VecDeque<(Tick, Name, Millis)>,
}

impl PurgedActors {
    pub(super) fn add(&mut self, type_id: u32, key: &str, now: Tick, wall: Millis) {
        let name = (type_id, Arc::from(key));
        self.purged_at.insert(name.clone(), wall);
        self.purges.push_back((now.plus_millis(REMEMBERED_MS), name, wall));
        self.expire(now);
    }

    /// Returns true if the call is a delivery from before its target's purge. Changes for a projection never are.
    pub(super) fn outdates(&self, type_id: u32, key: &str, call: &Call) -> bool {
        if self.purged_at.is_empty() || !call.delivery || changes::generation_of(call).is_some() {
            return false;
        }
        self.purged_at.get(&(type_id, Arc::from(key))).is_some_and(|at| call.created_at <= *at)
    }

    pub(super) fn expire(&mut self, now: Tick) {
        while self.purges.len() > REMEMBERED_MAX
            || self.purges.front().is_some_and(|(until, ..)| *until <= now)
        {
            if let Some((_, name, at)) = self.purges.pop_front()
                && self.purged_at.get(&name) == Some(&at)
            {
                self.purged_at.remove(&name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tell(created_at: i64) -> Call {
        Call { created_at: Millis(created_at), delivery: true, ..Call::of("note") }
    }

    #[test]
    fn only_deliveries_from_before_the_purge_are_outdated() {
        let mut purged = PurgedActors::default();
        purged.add(1, "a", Tick(0), Millis(100));
        assert!(purged.outdates(1, "a", &tell(100)));
        assert!(!purged.outdates(1, "a", &tell(101)));
        assert!(!purged.outdates(1, "a", &Call { delivery: false, ..tell(100) }));
        assert!(!purged.outdates(1, "b", &tell(100)) && !purged.outdates(2, "a", &tell(100)));
    }

    #[test]
    fn a_second_purge_is_remembered_after_the_first_has_expired() {
        let mut purged = PurgedActors::default();
        purged.add(1, "a", Tick(0), Millis(100));
        purged.add(1, "a", Tick(0).plus_millis(5), Millis(105));
        purged.expire(Tick(0).plus_millis(REMEMBERED_MS));
        assert!(purged.outdates(1, "a", &tell(103)));
        purged.expire(Tick(0).plus_millis(REMEMBERED_MS + 5));
        assert!(!purged.outdates(1, "a", &tell(103)));
    }
}
