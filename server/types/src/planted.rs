//! Deliberately planted bugs, used to verify that the tests detect them.
//!
//! They exist only with the `planted` feature, which no normal build enables. Without it, [`is`] is constantly false
//! and the bugs are compiled out. `CALLBOARD_PLANTED` selects the bug for a node. Bugs that show only under an unlikely
//! order of events, such as leases that use the wall clock, are planted only in the simulation.

/// A bug that can be enabled in a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Replies are sent before the commit is durable.
    ReplyBeforeCommit,
    /// Outcomes are not stored with the state.
    NoStoredOutcome,
    /// Reads see state that is not committed.
    ReadUncommitted,
    /// A node replies without checking its lease.
    LeaseNotChecked,
    /// The leader reassigns shards before their owner's lease has expired.
    NoTakeoverWait,
    /// An outbox row is deleted after any delivery attempt, even if the target did not receive the call.
    RowDeletedEarly,
    /// The outcome of a delivery is not stored with the target's state, so every attempt runs the action again.
    DeliveryNotKept,
    /// When a turn passes its call on to another actor, its outcome does not record which actor that is.
    LinkNotStored,
    /// A shard marks a channel message as done before its actors have received it.
    ScanDoneEarly,
    /// A schedule's occurrence is reported as complete as soon as its call is sent.
    FiringEndedEarly,
    /// A tell that was sent ahead runs even if its predecessor must be retried.
    FollowerOvertakes,
}

impl Bug {
    /// All bugs.
    pub const ALL: &[Self] = &[
        Self::ReplyBeforeCommit,
        Self::NoStoredOutcome,
        Self::ReadUncommitted,
        Self::LeaseNotChecked,
        Self::NoTakeoverWait,
        Self::RowDeletedEarly,
        Self::DeliveryNotKept,
        Self::LinkNotStored,
        Self::ScanDoneEarly,
        Self::FiringEndedEarly,
        Self::FollowerOvertakes,
    ];

    /// Returns the bug's name in `CALLBOARD_PLANTED`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReplyBeforeCommit => "reply-before-commit",
            Self::NoStoredOutcome => "no-stored-outcome",
            Self::ReadUncommitted => "read-uncommitted",
            Self::LeaseNotChecked => "lease-not-checked",
            Self::NoTakeoverWait => "no-takeover-wait",
            Self::RowDeletedEarly => "row-gone-early",
            Self::DeliveryNotKept => "delivery-not-kept",
            Self::LinkNotStored => "link-not-stored",
            Self::ScanDoneEarly => "walk-done-early",
            Self::FiringEndedEarly => "firing-ended-early",
            Self::FollowerOvertakes => "follower-overtakes",
        }
    }
}

/// Returns true if the bug is enabled in this process.
///
/// # Panics
/// If the environment names an unknown bug, so that a misspelt name cannot make a test pass.
#[cfg(feature = "planted")]
#[must_use]
pub fn is(bug: Bug) -> bool {
    static SELECTED: std::sync::LazyLock<Option<Bug>> = std::sync::LazyLock::new(|| {
        let name = std::env::var("CALLBOARD_PLANTED").ok()?;
        let planted = Bug::ALL.iter().copied().find(|bug| bug.name() == name);
        Some(planted.unwrap_or_else(|| panic!("there is no planted bug {name:?}")))
    });
    *SELECTED == Some(bug)
}

/// Returns false: this build has no planted bugs.
#[cfg(not(feature = "planted"))]
#[must_use]
pub const fn is(_: Bug) -> bool {
    false
}
