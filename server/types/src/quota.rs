//! Quotas: limits on the resources that a system may use.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    error::{CallError, ErrorKind},
    limits,
};

/// The limits of each system that has a quota.
pub type Quotas = BTreeMap<Arc<str>, Amounts>;

/// Resource amounts, used both for limits and for usage. `None` means unlimited, or not measured.
///
/// This type is part of Raft commands, so changing a field requires a new command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    /// Incoming calls per second.
    pub calls_per_second: Option<u64>,
    /// Calls that are running or waiting.
    pub concurrent_calls: Option<u64>,
    /// Actors with a stored state.
    pub actors: Option<u64>,
    /// Bytes of the stored states.
    pub stored_bytes: Option<u64>,
    /// Schedules, including delayed calls.
    pub schedules: Option<u64>,
    /// Open call streams and subscriptions.
    pub streams: Option<u64>,
}

impl Amounts {
    /// Returns each amount with its name in the protocol.
    #[must_use]
    pub fn named(&self) -> [(&'static str, Option<u64>); 6] {
        [
            ("calls_per_second", self.calls_per_second),
            ("concurrent_calls", self.concurrent_calls),
            ("actors", self.actors),
            ("stored_bytes", self.stored_bytes),
            ("schedules", self.schedules),
            ("streams", self.streams),
        ]
    }

    /// Checks that the amounts are valid as the limits of a system.
    ///
    /// # Errors
    /// `InvalidArgument` if no limit is set, a limit is too large, or a limit on calls is 0.
    pub fn check_limits(&self) -> Result<(), CallError> {
        let reject = |text: String| Err(CallError::new(ErrorKind::InvalidArgument, text));
        if *self == Self::default() {
            return reject(
                "the quota sets no limit; to remove all limits from a system, delete its quota"
                    .into(),
            );
        }
        for (name, limit) in self.named() {
            if limit.is_some_and(|limit| limit > limits::QUOTA_MAX) {
                return reject(format!(
                    "the limit for {name} must be at most {}",
                    limits::QUOTA_MAX
                ));
            }
        }
        // With a limit of 0, calls that were already accepted would wait forever.
        if self.calls_per_second == Some(0) || self.concurrent_calls == Some(0) {
            return reject(
                "a quota must allow at least one call, so `calls_per_second` and `concurrent_calls` cannot be 0; \
                 use `callboard access deny` to block all calls".into(),
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_needs_a_valid_limit() {
        let none = Amounts::default();
        for wrong in [
            none,
            Amounts { calls_per_second: Some(0), ..none },
            Amounts { concurrent_calls: Some(0), actors: Some(1), ..none },
            Amounts { streams: Some(u64::MAX), ..none },
        ] {
            let error = wrong.check_limits().expect_err("wrong");
            assert_eq!(error.kind, ErrorKind::InvalidArgument, "{wrong:?}");
        }
        Amounts { schedules: Some(0), ..none }
            .check_limits()
            .expect("a limit of 0 schedules is valid");
    }
}
