//! The Raft messages that openraft encodes differently than released nodes do. A rolling upgrade needs their encoding.

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use super::{
    codec::CodecError,
    types::{LogId, TypeConfig, Vote},
};

/// A request for a vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ballot {
    pub(crate) vote: Vote,
    last_log_id: Option<LogId>,
    /// True if a leader has asked the candidate to take over.
    is_transfer: bool,
}

impl Ballot {
    pub(crate) fn new(request: &VoteRequest<TypeConfig>) -> Self {
        let is_transfer = request.leadership_transfer_from.is_some();
        Self { vote: request.vote, last_log_id: request.last_log_id, is_transfer }
    }

    /// `own` is the voter's vote. A successor campaigns in the term after its leader's, so a delayed transfer from an
    /// earlier leader does not end the current leader's lease.
    pub(crate) fn into_request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let leadership_transfer_from = (self.is_transfer && is_next_term).then_some(own);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

/// The reply to an append.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendReply {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl AppendReply {
    /// `last` is the last log id of the request.
    pub(crate) fn new(result: &AppendResult<TypeConfig>, last: Option<LogId>) -> Self {
        match *result {
            Ok(accepted) if accepted == last => Self::Success,
            Ok(accepted) => Self::PartialSuccess(accepted),
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    pub(crate) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, CodecError> {
        Ok(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::PartialSuccess(accepted) => Ok(accepted),
            Self::Conflict => {
                let impossible =
                    || CodecError::Malformed("a conflict before the first entry".into());
                let log_id = request.prev_log_id.ok_or_else(impossible)?;
                Err(AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{codec, types::LeaderId};

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 4, node_id: 1 }, index)
    }

    #[test]
    fn a_ballot_has_the_released_encoding_and_only_the_current_leader_can_transfer() {
        let leader = Vote::new_committed(4, 1);
        let request = VoteRequest {
            vote: Vote::new(5, 2),
            last_log_id: Some(log_id(9)),
            leadership_transfer_from: Some(leader),
        };
        let released = [1, 5, 2, 0, 1, 4, 1, 9, 1];
        assert_eq!(codec::encode(&Ballot::new(&request)), released);
        let receive = |own| codec::decode::<Ballot>(&released).expect("valid").into_request(own);
        assert_eq!(receive(leader), request);
        assert_eq!(receive(Vote::new_committed(5, 1)).leadership_transfer_from, None);
    }

    #[test]
    fn the_replies_to_an_append_have_the_released_encoding() {
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(4, 1),
            prev_log_id: Some(log_id(9)),
            entries: Vec::new(),
            leader_commit: None,
        };
        let replies: [(_, &[u8]); 4] = [
            (Ok(Some(log_id(9))), &[1, 0]),
            (Ok(Some(log_id(7))), &[1, 1, 1, 4, 1, 7]),
            (Err(AppendError::Conflict { log_id: log_id(9), hint: None }), &[1, 2]),
            (Err(AppendError::HigherVote(Vote::new(5, 2))), &[1, 3, 5, 2, 0]),
        ];
        for (result, released) in replies {
            let reply = AppendReply::new(&result, request.last_log_id());
            assert_eq!(codec::encode(&reply), released);
            let received = codec::decode::<AppendReply>(released).expect("valid");
            assert_eq!(received.into_result(&request), Ok(result));
        }
    }
}
