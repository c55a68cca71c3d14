//! Deliberate bugs. Each one disables a safeguard, and the simulation must detect it.

use std::str::FromStr;

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        /// A safeguard to disable.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// Every bug.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the bug's name on the command line.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

bugs! {
    /// The store accepts commits from any epoch.
    SkipFenceCheck = "skip-fence-check";
    /// A new owner loads and serves actors before its epoch is in the store.
    ServeBeforeFence = "serve-before-fence";
    /// The leader reassigns shards without waiting for leases to expire.
    NoTakeoverWait = "no-takeover-wait";
    /// Leases are measured with the wall clock, which can jump.
    WallClockLease = "wall-clock-lease";
    /// A leader confirms renewals without contacting a quorum.
    RenewalWithoutQuorum = "renewal-without-quorum";
    /// Callers get their reply before the commit is durable.
    ReplyBeforeCommit = "reply-before-commit";
    /// The result of an abandoned attempt is accepted as the result of the current attempt.
    StaleAttempt = "stale-attempt";
    /// A commit of unknown outcome is reported as failed.
    UnknownCommitAsFailure = "unknown-commit-as-failure";
    /// Reads see state that is not committed.
    ReadUncommitted = "read-uncommitted";
    /// Outcomes are not stored with the state.
    NoStoredOutcome = "no-stored-outcome";
    /// A lease renewal takes effect before the node has caught up with the leader's log.
    LeaseBeforeApplied = "lease-before-applied";
    /// A release is forgotten when its hosts stop, so an old host that returns counts as the newest.
    ForgetReleaseOrder = "forget-release-order";
    /// A shorter retention of logs applies as soon as the connected hosts agree on it.
    RetentionWithoutDelay = "retention-without-delay";
    /// A change becomes a dead letter without a mark on its projection.
    SkipWithoutMark = "skip-without-mark";
    /// The commit that makes a workflow's run active lacks the inbox row.
    RunWithoutRow = "run-without-row";
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|bug| bug.name() == text);
        found.copied().ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|bug| bug.name()).collect();
            format!("no such bug; there are {}", names.join(", "))
        })
    }
}
