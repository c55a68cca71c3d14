//! Counts the faults that a run injected and the effects that they had, such as a change of leader. The counts reveal
//! faults that test nothing because they never occur or never have an effect.

use std::collections::BTreeMap;

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        /// A fault or effect that must occur at least once in a full run.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Seen {
            $($(#[$doc])* $name,)*
        }

        impl Seen {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name used in reports.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

kinds! {
    /// Two nodes could not reach each other.
    PartitionPair = "fault: partition of a pair";
    /// Messages from one node to another were dropped, in one direction only.
    PartitionOneWay = "fault: one-way partition";
    /// The nodes were split into two groups.
    PartitionGroups = "fault: partition into groups";
    /// The leader was cut off from all other nodes.
    IsolateLeader = "fault: leader isolated";
    /// A node was cut off from all other nodes.
    IsolateNode = "fault: node isolated";
    /// A node was cut off from the others while its commits were delayed.
    Zombie = "fault: isolated node with late commits";
    /// A node was cut off from all other nodes, and then received the missed log entries late.
    Lag = "fault: isolated node with a late log";
    /// A node could not reach the store.
    StoreCut = "fault: node without store";
    /// No node could reach the store.
    StoreDown = "fault: store down";
    /// Responses from the store were lost.
    LostStoreResponses = "fault: lost store responses";
    /// Commits arrived very late.
    LateCommits = "fault: late commits";
    /// Messages between nodes were lost.
    Loss = "fault: message loss";
    /// Messages between nodes were late and out of order.
    Delay = "fault: delay and reordering";
    /// A process was paused for less than a lease.
    PauseShort = "fault: pause";
    /// A process was paused for longer than a lease.
    PauseLong = "fault: pause longer than a lease";
    /// A process was killed and started again.
    Crash = "fault: crash and restart";
    /// All processes were killed and started again.
    CrashAll = "fault: crash of all nodes";
    /// A host crashed while it was running turns.
    HostCrash = "fault: crash of a host";
    /// All hosts of a node were disconnected for a while.
    HostsLeave = "fault: hosts leave a node";
    /// The wall clock of a node jumped.
    ClockStep = "fault: clock step";
    /// A node was drained.
    Drain = "fault: drain";
    /// A leader was elected after the first one.
    LeaderChange = "effect: change of leader";
    /// A leader received a lease renewal and could not confirm it.
    Unconfirmed = "effect: renewal not confirmed";
    /// A lease expired while its node was running.
    LeaseLapsed = "effect: reply withheld after lease expiry";
    /// A node was declared down, and its shards went to others.
    Takeover = "effect: takeover";
    /// A node that was declared down came back in the same incarnation.
    CameBack = "effect: return of a node that was down";
    /// A node became a member.
    Joined = "effect: join";
    /// A planned shard move completed.
    Moved = "effect: planned move";
    /// The store rejected a commit from a stale epoch.
    Fenced = "effect: commit refused by the fence";
    /// The status of a commit had to be looked up.
    UnknownCommit = "effect: unknown commit resolved";
    /// A claim was rejected because the store had a higher epoch.
    ClaimLost = "effect: claim refused";
    /// A gateway forwarded a call again after a redirect.
    Redirected = "effect: redirect";
    /// A duplicate of a completed request received a reply.
    Repeated = "effect: repeated request";
    /// The result of an abandoned attempt arrived.
    StaleAnswer = "effect: result of an abandoned attempt";
    /// Spilled outcomes were looked up in the store.
    LookedUp = "effect: look-up of an older outcome";
}

/// The number of occurrences of each kind.
#[derive(Clone, Debug, Default)]
pub struct Coverage(BTreeMap<Seen, u64>);

impl Coverage {
    /// Records one occurrence.
    pub fn record(&mut self, what: Seen) {
        *self.0.entry(what).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(*what).or_default() += count;
        }
    }

    /// Returns the number of occurrences of one kind.
    #[must_use]
    pub fn count(&self, what: Seen) -> u64 {
        self.0.get(&what).copied().unwrap_or_default()
    }

    /// Returns the kinds that never occurred.
    #[must_use]
    pub fn missing(&self) -> Vec<Seen> {
        Seen::ALL.iter().copied().filter(|what| self.count(*what) == 0).collect()
    }
}
