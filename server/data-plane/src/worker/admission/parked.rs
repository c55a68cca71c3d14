//! Calls that are waiting for their shard, grouped by shard and in order of arrival.

use std::collections::HashMap;

use crate::{catalog::TypeShard, workers::RoutedCall};

#[derive(Debug, Default)]
pub(super) struct ParkedCalls {
    by_shard: HashMap<TypeShard, Vec<RoutedCall>>,
    len: usize,
}

impl ParkedCalls {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn contains(&self, shard: TypeShard) -> bool {
        self.by_shard.contains_key(&shard)
    }

    pub(super) fn shards(&self) -> Vec<TypeShard> {
        self.by_shard.keys().copied().collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &RoutedCall> {
        self.by_shard.values().flatten()
    }

    pub(super) fn push(&mut self, routed: RoutedCall) {
        self.by_shard.entry(routed.shard_key()).or_default().push(routed);
        self.len += 1;
    }

    /// Removes and returns the calls of one shard.
    pub(super) fn take_shard(&mut self, shard: TypeShard) -> Vec<RoutedCall> {
        let calls = self.by_shard.remove(&shard).unwrap_or_default();
        self.len -= calls.len();
        calls
    }

    /// Removes and returns the calls that match.
    pub(super) fn take_if(&mut self, matches: impl Fn(&RoutedCall) -> bool) -> Vec<RoutedCall> {
        let mut removed = Vec::new();
        self.by_shard.retain(|_, calls| {
            removed.extend(calls.extract_if(.., |routed| matches(routed)));
            !calls.is_empty()
        });
        self.len -= removed.len();
        removed
    }
}
