//! Encodes metrics in the Prometheus text format, for `/metrics`.

use prometheus::TextEncoder;

use super::snapshot::Snapshot;

pub(super) fn encode(snapshot: Snapshot) -> String {
    TextEncoder::new()
        .encode_to_string(&snapshot.into_families())
        .expect("every family has a name and a series")
}
