//! The conditions under which a state machine handles one input, and the changes that result.

use bytes::Bytes;
use callboard_proto::host::v1::node_frame::Frame;
use callboard_types::Tick;

use crate::{
    journal::Entry,
    message::{Message, Outgoing},
    state::Status,
    value::{Address, Failure},
};

/// The longest wait, in milliseconds: a thousand years. Every database can store the resulting time.
const WAIT_MAX_MS: u64 = 1_000 * 365 * 24 * 3_600 * 1_000;

/// The current time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// The cluster time with the test clock's offset, in Unix milliseconds.
    pub wall: i64,
    /// An upper bound of `wall`. Waits are measured from it, so that they never end early.
    pub latest: i64,
    /// The test clock's offset in milliseconds.
    pub offset_ms: u64,
    /// The monotonic time, for the timeouts of an execution.
    pub tick: Tick,
}

impl Now {
    /// Returns the cluster time without the test clock's offset. The timeouts of steps use it.
    #[must_use]
    pub fn real(self) -> i64 {
        self.wall.saturating_sub_unsigned(self.offset_ms)
    }

    pub(crate) fn after(self, millis: u64) -> i64 {
        self.latest.saturating_add_unsigned(millis.min(WAIT_MAX_MS))
    }
}

/// The context of one input.
#[derive(Debug, Default)]
pub struct Context<'a> {
    /// The actor's system, type and key.
    pub actor: [&'a str; 3],
    /// The current time.
    pub now: Now,
    /// The retention that the connected hosts declare, or 0 if they declare none.
    pub retention_ms: u64,
    /// The id of the cluster, which a restore changes.
    pub cluster_id: &'a str,
    /// True if the execution must end soon, because its host or its node is handing over its work.
    pub is_draining: bool,
    /// True if the node is handing over the run.
    pub is_leaving: bool,
    /// True while the updates of attempts cannot reach the run, because the store is unusable.
    pub is_cut_off: bool,
    /// True if a node that lacks workflow format 2 may own the run next.
    pub has_old_nodes: bool,
    /// True if the function is replayed after every operation.
    pub always_replays: bool,
    /// The signals that the connected hosts declare. It is empty if one of them accepts any signal.
    pub signals: &'a [String],
    /// A hash of the version and the code of each connected host.
    pub builds: &'a [u32],
    /// The same for the execution's host, or 0 if it has reported neither.
    pub build: u32,
    /// True if the execution's host has an SDK or a proxy of release 0.2.0.
    pub has_old_host: bool,
    /// True if a proxy relays the requests of the execution's host, which can change their order.
    pub is_proxied: bool,
    /// True if the execution's host has few free credits.
    pub is_crowded: bool,
    /// True if more than one host is connected.
    pub has_other_hosts: bool,
    /// True if no host of the workflow is connected.
    pub lacks_hosts: bool,
    /// When the node claimed the run's shard, or when the first host connected after that.
    pub served_since: Tick,
    /// The changes so far.
    pub changes: Changes,
}

/// The results of an input. The stored ones must be committed together, before the frames are sent.
#[derive(Debug, Default)]
pub struct Changes {
    /// True if the state must be committed, even if there are no entries or calls.
    pub must_save: bool,
    /// The number of entries to delete from the front of the log, after `log` has been appended.
    pub trim: u64,
    /// The JSON entries to append to the log.
    pub log: Vec<Bytes>,
    /// The calls to add to the outbox.
    pub calls: Vec<Outgoing>,
    /// True if the actor must be deleted.
    pub delete: bool,
    /// The frames for the execution's host.
    pub frames: Vec<Frame>,
    /// True if the next execution should use a host of another version.
    pub avoid_host: bool,
    /// True if the run has restarted, so that the journal no longer ties it to a version.
    pub has_restarted: bool,
    /// The problem with which the execution has ended.
    pub problem: Option<Box<Failure>>,
    /// The events to count in the metrics.
    pub counts: Vec<Count>,
    /// The new warnings, for the node's log.
    pub warnings: Vec<String>,
    /// Whether the last outcome in `log` is that of a timer, if it has an outcome.
    pub(crate) ends_with_timer: Option<bool>,
    /// Entries that have not been encoded into `log` yet.
    pub(crate) entries: Vec<Entry>,
}

impl Changes {
    /// Returns true if there is anything to commit.
    #[must_use]
    pub fn needs_commit(&self) -> bool {
        self.must_save || self.delete || !self.log.is_empty() || !self.calls.is_empty()
    }
}

/// An event that the metrics count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// A run was started, was blocked or has finished.
    Run(Status),
    /// An attempt of a step has failed.
    FailedAttempt,
    /// The same for an operation that keeps failing.
    RepeatedFailure,
}

impl Context<'_> {
    pub(crate) fn address(&self) -> Address {
        let [system, r#type, key] = self.actor.map(String::from);
        Address { system, r#type, key }
    }

    pub(crate) fn record(&mut self, entry: Entry) {
        self.changes.entries.push(Entry { at: self.now.wall, ..entry });
    }

    pub(crate) fn send(&mut self, target: Address, message: &Message) {
        self.changes.calls.push(message.to(target));
    }

    /// Sends a message that only leads to warnings. It is dropped while a node may be unable to read it.
    pub(crate) fn notify(&mut self, run: &Address, message: &Message) {
        if !self.has_old_nodes {
            self.send(run.clone(), message);
        }
    }
}
