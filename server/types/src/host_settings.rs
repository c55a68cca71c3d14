//! What a host says about how its version of a type is run: retries, time limits, the version of the state.
//!
//! Goes by the hosts that are connected where an actor lives, and so is neither replicated nor stored.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crate::limits;

/// The settings of one type at a host, or of all its hosts together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostSettings {
    /// The newest version of the state that it can read; 0 if states have none.
    pub state_version: u32,
    /// Settings of actions that have any, by name.
    pub actions: BTreeMap<String, ActionSettings>,
}

/// The settings of one action.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActionSettings {
    /// How calls that nobody waits for are tried again.
    pub retry: RetryPolicy,
    /// Reasons of errors that the action declares and that are tried again all the same.
    pub reasons: Vec<String>,
    /// How long one turn may take, in milliseconds; 0 for the type's limit.
    pub turn_timeout_ms: u64,
    /// True if it answers with messages in place of one reply.
    pub streaming: bool,
}

impl HostSettings {
    /// Those of a host that says nothing.
    pub const NONE: &Self = &Self { state_version: 0, actions: BTreeMap::new() };

    /// Adds what an older or newer host says of actions that this one does not know.
    pub fn join(&mut self, other: &Self) {
        self.state_version = self.state_version.max(other.state_version);
        for (name, action) in &other.actions {
            let known = self.actions.entry(name.clone()).or_insert_with(|| action.clone());
            // Whichever host gets the turn, its messages must not be lost.
            known.streaming |= action.streaming;
        }
    }
}

/// How often something is tried, and with which pauses. Each pause is twice as long as the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// How often in all.
    pub attempts_max: u32,
    /// The first pause, in milliseconds.
    pub pause_ms: u64,
    /// The longest one.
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
    /// How long to wait after so many attempts; `None` if there is to be no other.
    #[must_use]
    pub fn pause_after(self, attempts: u32) -> Option<u64> {
        let doubled = self.pause_ms.saturating_mul(1 << attempts.saturating_sub(1).min(32));
        (attempts < self.attempts_max).then(|| doubled.min(self.pause_max_ms))
    }
}

/// As it travels among the facts of an error.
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
