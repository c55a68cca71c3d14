//! A short-lived in-memory cache of delivery outcomes that are not stored: those of volatile and snapshot actors,
//! read-only actions, and rejected deliveries.
//!
//! The cache serves retried deliveries, and callers that wait for the result of a pipe or forward.

use std::collections::VecDeque;

use callboard_types::Tick;

use crate::call::Outcome;

/// How long an outcome is cached, in milliseconds.
pub const CACHE_TTL_MS: u64 = 30_000;
/// The maximum number of cached outcomes per activation.
const CACHE_ENTRIES_MAX: usize = 256;
/// The maximum total size of the cached outcomes in bytes. The newest outcome is cached regardless of its size.
const CACHE_BYTES_MAX: usize = 256 * 1_024;

#[derive(Debug)]
struct CachedOutcome {
    request_id: String,
    at: Tick,
    outcome: Outcome,
    bytes: usize,
}

/// The cached outcomes of one activation, oldest first.
#[derive(Debug, Default)]
pub struct OutcomeCache {
    entries: VecDeque<CachedOutcome>,
    bytes: usize,
}

impl OutcomeCache {
    /// Caches the outcome of a delivery.
    pub fn add(&mut self, request_id: &str, outcome: &Outcome, now: Tick) {
        let bytes = request_id.len()
            + match outcome {
                Ok(reply) => reply.size(),
                Err(error) => error.size(),
            };
        self.bytes += bytes;
        let request_id = request_id.to_owned();
        let outcome = outcome.clone();
        self.entries.push_back(CachedOutcome { request_id, at: now, outcome, bytes });
        while self.entries.len() > 1
            && (self.entries.len() > CACHE_ENTRIES_MAX || self.bytes > CACHE_BYTES_MAX)
        {
            self.drop_oldest();
        }
        self.prune(now);
    }

    /// Returns the cached outcome of a delivery.
    #[must_use]
    pub fn find(&self, request_id: &str) -> Option<&Outcome> {
        let mut ends = self.entries.iter().rev();
        ends.find(|end| end.request_id == request_id).map(|end| &end.outcome)
    }

    /// Makes the outcomes `millis` older, because the test clock has skipped that time.
    pub fn skip_time(&mut self, millis: u64) {
        for entry in &mut self.entries {
            entry.at = entry.at.minus_millis(millis);
        }
    }

    /// Removes expired outcomes.
    pub fn prune(&mut self, now: Tick) {
        while self.entries.front().is_some_and(|end| end.at.plus_millis(CACHE_TTL_MS) <= now) {
            self.drop_oldest();
        }
    }

    /// Returns true if the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn drop_oldest(&mut self) {
        if let Some(oldest) = self.entries.pop_front() {
            self.bytes -= oldest.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::{Payload, Reply};

    #[test]
    fn cache_is_bounded_in_count_bytes_and_time() {
        let reply = |bytes: usize| {
            let payload = Payload { data: vec![0; bytes].into(), ..Payload::default() };
            Ok(Reply { payload, ..Reply::default() })
        };
        let mut ends = OutcomeCache::default();
        (0..=CACHE_ENTRIES_MAX).for_each(|n| ends.add(&n.to_string(), &reply(1), Tick(1)));
        assert!(ends.find("0").is_none() && ends.find("1").is_some());
        ends.add("big", &reply(CACHE_BYTES_MAX + 1), Tick(1));
        assert!(ends.find("big").is_some() && ends.find("256").is_none());
        ends.prune(Tick(1).plus_millis(CACHE_TTL_MS));
        assert!(ends.is_empty() && ends.bytes == 0);
    }
}
