//! Searches spill packs for request ids.

use bytes::Bytes;
use callboard_types::Millis;

use super::{StoredOutcome, decode, id_hash};

/// The result of searching the store for a request id.
#[derive(Clone, Debug, Default)]
pub struct StoreLookup {
    /// The outcome for the id, if one is stored.
    pub found: Option<StoredOutcome>,
    /// The actor's spilled ids, if all packs were searched.
    pub spilled: Option<SpilledIds>,
}

/// The hashes and creation times of an actor's spilled request ids.
#[derive(Clone, Debug, Default)]
pub struct SpilledIds {
    /// Every id.
    pub all: Vec<(u64, Millis)>,
    /// The caller-chosen ids.
    pub chosen: Vec<(u64, Millis)>,
}

impl StoreLookup {
    /// Searches packs, and returns one result for each request id. The packs are those for `created_at`, or all of the
    /// actor's packs if it is 0. In that case, the first result lists the spilled ids.
    ///
    /// # Errors
    /// Returns the decoder's error message if a pack is malformed.
    pub fn each_in_packs(
        packs: &[Bytes],
        request_ids: &[String],
        created_at: Millis,
    ) -> Result<Vec<Self>, String> {
        let mut results = vec![Self::default(); request_ids.len()];
        let hashes: Vec<u64> = request_ids.iter().map(|id| id_hash(id)).collect();
        let mut spilled = (created_at.0 == 0).then(SpilledIds::default);
        for pack in packs {
            for outcome in decode(pack)? {
                let hash = id_hash(&outcome.request_id);
                if let Some(spilled) = &mut spilled {
                    let entry = (hash, outcome.created_at);
                    spilled.all.push(entry);
                    spilled.chosen.extend(outcome.is_chosen().then_some(entry));
                }
                for (at, result) in results.iter_mut().enumerate() {
                    if hashes[at] == hash && request_ids[at] == outcome.request_id {
                        result.found = Some(outcome.clone());
                    }
                }
            }
            if spilled.is_none() && results.iter().all(|it| it.found.is_some()) {
                break;
            }
        }
        if let Some(first) = results.first_mut() {
            first.spilled = spilled;
        }
        Ok(results)
    }

    /// Like [`each_in_packs`](Self::each_in_packs), for one request id.
    ///
    /// # Errors
    /// Returns the decoder's error message if a pack is malformed.
    pub fn in_packs(packs: &[Bytes], request_id: &str, created_at: Millis) -> Result<Self, String> {
        Ok(Self::each_in_packs(packs, &[request_id.to_owned()], created_at)?.remove(0))
    }
}
