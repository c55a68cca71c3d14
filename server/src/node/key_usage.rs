//! Keeps count of how many values this node has encrypted with each key, across restarts.
//!
//! With random nonces, AES-GCM allows 2^32 encryptions per key (NIST SP 800-38D, section 8.3). Reaching that limit can
//! take months, which is longer than Prometheus keeps samples by default, so the count is saved in the data folder.

use std::{collections::BTreeMap, fs, io, path::PathBuf, time::Duration};

use callboard_statestore::encrypted::Keys;
use tokio_util::sync::CancellationToken;

/// The number of values that this node has encrypted with the current encryption key (label `key`). The count survives
/// restarts. The sum over all nodes must stay below 2^32.
const KEY_ENCRYPTIONS: &str = "callboard_store_key_encryptions";

const FILE: &str = "key-usage.json";
/// How often the count is published and saved. A crash loses at most one interval's count.
const INTERVAL: Duration = Duration::from_secs(10);
/// The count at which the node logs a warning: half of the 2^32 limit. The shipped alert rule applies the same
/// threshold to the sum over all nodes.
const WARNING_COUNT: u64 = 1 << 31;

pub(super) struct KeyUsage {
    keys: Keys,
    path: PathBuf,
    /// The count for each key name. Counts of earlier keys are kept, because an operator can switch back to an earlier
    /// key.
    counts: BTreeMap<String, u64>,
    has_warned: bool,
    is_failing: bool,
}

impl KeyUsage {
    /// Reads the saved counts and publishes the count of the current encryption key as a metric.
    pub(super) fn load(keys: Keys, folder: &std::path::Path) -> Self {
        let path = folder.join(FILE);
        let stored = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let counts = stored.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, ?path, "failed to read the encryption count; starting at zero");
            }
            BTreeMap::new()
        });
        let mut usage = Self { keys, path, counts, has_warned: false, is_failing: false };
        usage.update();
        usage
    }

    /// Updates the count periodically until `stop` is cancelled, and then one last time.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        loop {
            let is_last = stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none();
            let updated = tokio::task::spawn_blocking(move || {
                self.update();
                self
            });
            match updated.await {
                Ok(usage) if !is_last => self = usage,
                _ => return,
            }
        }
    }

    fn update(&mut self) {
        let Some((key, new)) = self.keys.take_encryption_count() else { return };
        let count = self.counts.entry(key.clone()).or_default();
        *count = count.saturating_add(new);
        if *count >= WARNING_COUNT && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                key,
                count,
                "the encryption key has used half of its 2^32 encryptions; rotate it"
            );
        }
        metrics::gauge!(KEY_ENCRYPTIONS, "key" => key).set(*count as f64);
        if new > 0 || self.is_failing {
            let saved = self.save();
            if let (Err(error), false) = (&saved, self.is_failing) {
                tracing::warn!(%error, path = ?self.path, "failed to save the encryption count");
            }
            self.is_failing = saved.is_err();
        }
    }

    /// Replaces the file atomically, so that a crash leaves the previous count.
    fn save(&self) -> io::Result<()> {
        let new = self.path.with_extension("new");
        fs::write(&new, serde_json::to_vec(&self.counts)?)?;
        fs::File::open(&new)?.sync_all()?;
        fs::rename(new, &self.path)
    }
}
