//! The type configuration for openraft.

use std::fmt;

use callboard_types::CallError;
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use crate::machine::{Command, schedules::ChangeResult};

openraft::declare_raft_types!(
    /// The types that openraft uses for commands and replies.
    pub(crate) TypeConfig: D = Proposal, R = Reply
);

pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type Membership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, super::snapshot_store::SnapshotBytes>;
pub(crate) type LeaderId = alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type Raft = openraft::Raft<TypeConfig, super::state_machine::StateMachine>;

/// An encoded command. It stays encoded until it is applied, so that a node can store and replicate a command from a
/// newer version. The node stops only if it has to apply such a command.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposal(Vec<u8>);

/// The reply to the proposer of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// The view version that includes the command's effect.
    pub(crate) version: u64,
    /// The error, if the state machine rejected the command.
    pub(crate) outcome: Result<(), CallError>,
    /// The result of each schedule change. See [`Reply::encode`].
    #[serde(skip)]
    pub(crate) results: Vec<ChangeResult>,
    /// The schedules version that includes the changes.
    #[serde(skip)]
    pub(crate) schedules_version: u64,
}

/// The format number of a reply that has results. Only a node that proposed schedule changes receives such a reply, and
/// every such node supports this format.
const FORMAT_WITH_RESULTS: u8 = 2;

impl Reply {
    /// Creates a reply to a command whose effect appears in the cluster view.
    pub(crate) fn new(version: u64, outcome: Result<(), CallError>) -> Self {
        Self { version, outcome, results: Vec::new(), schedules_version: 0 }
    }

    /// Encodes the reply for another node. A reply without results uses the original format, which older nodes can
    /// read.
    pub(crate) fn encode(&self) -> Vec<u8> {
        if self.results.is_empty() {
            return codec::encode(self);
        }
        codec::encode_format(FORMAT_WITH_RESULTS, &(self, self.schedules_version, &self.results))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        match bytes.split_first() {
            Some((&FORMAT_WITH_RESULTS, body)) => {
                let (reply, schedules_version, results) = codec::decode_body(body)?;
                Ok(Self { results, schedules_version, ..reply })
            }
            _ => codec::decode(bytes),
        }
    }
}

impl Proposal {
    pub(crate) fn new(command: &Command) -> Self {
        Self(codec::encode(command))
    }

    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn command(&self) -> Result<Command, CodecError> {
        codec::decode(&self.0)
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}
