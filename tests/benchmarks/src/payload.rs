//! Benchmark payloads of 100 bytes in each direction, and request ids like those of an SDK.

use bytes::{Bytes, BytesMut};
use callboard_proto::types::v1::Payload;
use callboard_types::Millis;
use rand::{Rng, SeedableRng, rngs::StdRng};

/// Size of every argument, reply and state.
pub(crate) const PAYLOAD_BYTES: usize = 100;

/// The content type of the benchmark's binary payloads.
pub(crate) const OPAQUE: &str = "application/octet-stream";

/// Returns a payload of [`PAYLOAD_BYTES`] bytes that begins with a counter.
pub(crate) fn counter(value: u64) -> Payload {
    let mut data = BytesMut::zeroed(PAYLOAD_BYTES);
    data[..8].copy_from_slice(&value.to_le_bytes());
    opaque(data.freeze())
}

/// Returns a counter of 0 followed by random bytes, which a backup cannot compress.
pub(crate) fn random_state(seed: u64) -> Payload {
    let mut data = BytesMut::zeroed(PAYLOAD_BYTES);
    StdRng::seed_from_u64(seed).fill_bytes(&mut data[8..]);
    opaque(data.freeze())
}

/// Returns the counter at the start of a payload, or 0 if there is none.
pub(crate) fn read_counter(payload: &Payload) -> u64 {
    payload.data.first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Wraps bytes in a payload.
pub(crate) fn opaque(data: Bytes) -> Payload {
    Payload { content_type: OPAQUE.into(), type_url: String::new(), data }
}

/// Returns the actor key for a number.
pub(crate) fn key(number: u64) -> String {
    format!("bench-{number:08}")
}

/// Generates UUIDv7 request ids. Uses a seeded random generator to avoid a system call for each id.
pub(crate) struct Ids {
    random: StdRng,
}

impl Ids {
    /// Creates a generator. The ids of two generators with the same seed differ only in their timestamps.
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: StdRng::seed_from_u64(seed) }
    }

    /// Returns the next id, for a call created at the given Unix time in milliseconds.
    pub(crate) fn next(&mut self, now_ms: i64) -> String {
        let mut random = [0; 10];
        self.random.fill_bytes(&mut random);
        let millis = u64::try_from(now_ms).unwrap_or(0);
        uuid::Builder::from_unix_timestamp_millis(millis, &random).into_uuid().to_string()
    }

    /// Returns a random number below `bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.random.next_u64() % bound.max(1)
    }
}

/// Returns the current Unix time in milliseconds, for use as a call's creation time.
pub(crate) fn now_ms() -> i64 {
    Millis::now().0
}
