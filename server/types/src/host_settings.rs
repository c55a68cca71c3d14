//! Settings that a host declares for its version of a type: retries, timeouts and the state version.
//!
//! The settings come from the hosts that are connected to an actor's node, so they are neither replicated nor stored.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::limits;

/// The settings of one type on one host, or merged from all of the type's hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostSettings {
    /// The newest state version that the host can read, or 0 if the state is unversioned.
    pub state_version: u32,
    /// How long finished runs or streams are kept, in milliseconds, or 0 for the default.
    pub retention_ms: u64,
    /// For a workflow, a hash of each host's version and code.
    pub builds: Vec<u32>,
    /// The signals that a workflow declares. It is empty if a host accepts any signal.
    pub signals: Vec<String>,
    /// True if the workflow's function is replayed after every operation.
    pub always_replays: bool,
    /// The settings of the actions that have any, by action name.
    pub actions: BTreeMap<String, ActionSettings>,
}

/// The settings of one action.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionSettings {
    /// The retry policy for one-way calls, whose caller does not wait for the reply.
    pub retry: RetryPolicy,
    /// The error reasons to retry. Errors that the action declares are normally final, unless their reason is listed
    /// here.
    pub reasons: Vec<String>,
    /// How long one turn may take, in milliseconds; 0 for the type's limit.
    pub turn_timeout_ms: u64,
    /// True if the action replies with a stream of messages.
    pub streaming: bool,
}

impl HostSettings {
    /// The settings of a host that declares none.
    pub const NONE: &Self = &Self {
        state_version: 0,
        retention_ms: 0,
        builds: Vec::new(),
        signals: Vec::new(),
        always_replays: false,
        actions: BTreeMap::new(),
    };

    /// Merges another host's settings into these. If both have settings for an action, `self` takes precedence.
    pub fn merge(&mut self, other: &Self) {
        self.state_version = self.state_version.max(other.state_version);
        // No version may delete runs that another version keeps.
        self.retention_ms = self.retention_ms.max(other.retention_ms);
        self.always_replays |= other.always_replays;
        let accepts_any = |it: &Self| !it.builds.is_empty() && it.signals.is_empty();
        if accepts_any(self) || accepts_any(other) {
            self.signals.clear();
        } else {
            self.signals.extend_from_slice(&other.signals);
            self.signals.sort_unstable();
            self.signals.dedup();
        }
        self.builds.extend(&other.builds);
        self.builds.sort_unstable();
        self.builds.dedup();
        for (name, action) in &other.actions {
            let merged = self.actions.entry(name.clone()).or_insert_with(|| action.clone());
            // Treat the action as streaming if any host does, so that its messages are not lost whichever host runs the
            // turn.
            merged.streaming |= action.streaming;
        }
    }
}

/// A retry policy with exponential backoff: each pause is twice as long as the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The maximum number of attempts, including the first.
    pub attempts_max: u32,
    /// The first pause, in milliseconds.
    pub pause_ms: u64,
    /// The longest pause, in milliseconds.
    pub pause_max_ms: u64,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            attempts_max: limits::RETRY_ATTEMPTS_DEFAULT,
            pause_ms: limits::RETRY_PAUSE_DEFAULT_MS,
            pause_max_ms: limits::RETRY_PAUSE_LONGEST_DEFAULT_MS,
        }
    }
}

impl RetryPolicy {
    /// Returns the pause after this number of attempts, or `None` if no attempts remain.
    #[must_use]
    pub fn pause_after(self, attempts: u32) -> Option<u64> {
        let doubled = self.pause_ms.saturating_mul(1 << attempts.saturating_sub(1).min(32));
        (attempts < self.attempts_max).then(|| doubled.min(self.pause_max_ms))
    }
}

/// Formats the policy for an error's metadata.
impl fmt::Display for RetryPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.attempts_max, self.pause_ms, self.pause_max_ms)
    }
}

impl FromStr for RetryPolicy {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut numbers = text.split(' ').map(|part| part.parse::<u64>().map_err(drop));
        let mut next = || numbers.next().ok_or(())?;
        let attempts_max = u32::try_from(next()?).map_err(drop)?;
        Ok(Self { attempts_max, pause_ms: next()?, pause_max_ms: next()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_end_with_the_attempts() {
        let policy = RetryPolicy { attempts_max: 5, pause_ms: 100, pause_max_ms: 300 };
        let pauses: Vec<_> = (1..=5).map(|attempts| policy.pause_after(attempts)).collect();
        assert_eq!(pauses, [Some(100), Some(200), Some(300), Some(300), None]);
        assert_eq!(policy.to_string().parse(), Ok(policy));
        assert!("3 x".parse::<RetryPolicy>().is_err());
    }
}
