//! The demand for hosts on one node. The workers and the forwarding queue count their shares when they are asked.

use std::collections::BTreeMap;

use callboard_types::SessionId;

/// The demand that one component has counted, or the sum of several.
#[derive(Debug, Default)]
pub struct Demand {
    /// The counts by type id.
    pub(crate) types: BTreeMap<u32, ActorCounts>,
    pub(crate) sessions: BTreeMap<SessionId, RunningTurns>,
}

/// The actors of one type. `TypeDemand` describes the fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ActorCounts {
    pub(crate) running: u64,
    pub(crate) waiting: u64,
    pub(crate) background: u64,
}

/// The turns that one session is running.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RunningTurns {
    pub(crate) count: u32,
    pub(crate) longest_ms: u64,
}

impl Demand {
    pub(crate) fn of_type(&mut self, type_id: u32) -> &mut ActorCounts {
        self.types.entry(type_id).or_default()
    }

    pub(crate) fn add_turns(&mut self, session: SessionId, turns: RunningTurns) {
        let sum = self.sessions.entry(session).or_default();
        sum.count += turns.count;
        sum.longest_ms = sum.longest_ms.max(turns.longest_ms);
    }

    pub(crate) fn merge(&mut self, share: Self) {
        for (type_id, counts) in share.types {
            let sum = self.of_type(type_id);
            sum.running += counts.running;
            sum.waiting += counts.waiting;
            sum.background += counts.background;
        }
        for (session, turns) in share.sessions {
            self.add_turns(session, turns);
        }
    }
}
