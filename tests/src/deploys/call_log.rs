//! The call log, which records each call's target and result.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// The result of a call, as its caller saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallStatus {
    /// No final reply has arrived.
    Pending,
    /// The call was applied, or was accepted for later execution.
    Acknowledged,
    /// The call was rejected, for this reason.
    Refused(String),
}

/// One call.
#[derive(Debug, Clone)]
struct Call {
    actor: u32,
    status: CallStatus,
}

/// All calls, indexed by call number.
#[derive(Debug, Default)]
pub struct CallLog(Mutex<Vec<Call>>);

impl CallLog {
    /// Records one call to each of these actors, with consecutive numbers. Returns the first number.
    pub fn open(&self, actors: &[u32]) -> u64 {
        let mut calls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = calls.len();
        calls
            .extend(actors.iter().map(|actor| Call { actor: *actor, status: CallStatus::Pending }));
        first as u64
    }

    /// Records the result of `count` consecutive calls, starting at `first`.
    pub fn close(&self, first: u64, count: usize, status: &CallStatus) {
        let mut calls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = usize::try_from(first).unwrap_or(usize::MAX);
        for call in calls.iter_mut().skip(first).take(count) {
            call.status = status.clone();
        }
    }

    /// Returns the numbers of the acknowledged calls, by actor.
    pub fn acknowledged(&self) -> BTreeMap<u32, Vec<u64>> {
        let mut promised: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        let calls = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (number, call) in (0..).zip(calls.iter()) {
            if call.status == CallStatus::Acknowledged {
                promised.entry(call.actor).or_default().push(number);
            }
        }
        promised
    }

    /// Returns the number of rejected calls by reason, including calls without a reply.
    pub fn refused(&self) -> BTreeMap<String, usize> {
        let mut refused = BTreeMap::new();
        for call in self.0.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let reason = match &call.status {
                CallStatus::Acknowledged => continue,
                CallStatus::Refused(reason) => reason.clone(),
                CallStatus::Pending => "no reply".to_owned(),
            };
            *refused.entry(reason).or_default() += 1;
        }
        refused
    }
}

/// Returns the amount that the call with this number adds.
#[must_use]
pub fn amount(number: u64) -> u64 {
    1 + number % 7
}
