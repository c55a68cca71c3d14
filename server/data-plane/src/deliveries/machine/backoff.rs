//! Computes the delay before the head of a target queue is retried.

use crate::{call::Outcome, deliveries::result::lacks_host};

/// The initial and maximum delay before the head of a queue is retried, in milliseconds.
const PAUSE_MS: (u64, u64) = (20, 5_000);
/// The maximum delay while a few queues wait for a host, in milliseconds. It is short because the sender does not notice
/// when a host connects to the target's node.
const NO_HOST_PAUSE_MS: u64 = 250;
/// With many waiting queues, that delay is this many milliseconds per queue, which limits the rate of attempts.
const NO_HOST_PAUSE_PER_QUEUE_MS: u64 = 2;
/// A large call adds one millisecond per queue for this many bytes, because each attempt may send it to another node.
const NO_HOST_BYTES_PER_MS: u64 = 4_096;

/// Returns the maximum delay after this outcome for a call of `bytes`, while `paused` other queues wait for a retry.
pub(super) fn longest_ms(outcome: &Outcome, bytes: usize, paused: usize) -> u64 {
    if lacks_host(outcome) {
        let per_queue = NO_HOST_PAUSE_PER_QUEUE_MS + bytes as u64 / NO_HOST_BYTES_PER_MS;
        (paused as u64 * per_queue).clamp(NO_HOST_PAUSE_MS, PAUSE_MS.1)
    } else {
        PAUSE_MS.1
    }
}

/// Returns the retry delay for a queue. The ticket adds jitter, which spreads out queues that failed together.
pub(super) fn pause_ms(attempts: u32, longest_ms: u64, ticket: u64) -> u64 {
    let base = PAUSE_MS.0.saturating_mul(1 << attempts.saturating_sub(1).min(16)).min(longest_ms);
    let spread = ticket.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    base * 3 / 4 + spread % (base / 2).max(1)
}
