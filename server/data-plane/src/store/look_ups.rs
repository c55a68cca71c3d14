//! Groups the outcome lookups of one batch, so that the waiting calls of an actor share a read.

use bytes::Bytes;
use callboard_types::{ActorId, Millis};

use crate::{
    activation::outcome::StoreLookup,
    workers::{LookupResults, Slot},
};

/// A read of one activation's packs.
#[derive(Debug, PartialEq)]
pub(super) struct Search {
    pub(super) worker: usize,
    pub(super) slot: Slot,
    pub(super) reloads: u16,
    pub(super) id: ActorId,
    pub(super) created_at: Millis,
}

/// The searches, each with the request ids that it looks for.
#[derive(Debug, Default)]
pub(super) struct LookUps(Vec<(Search, Vec<String>)>);

impl LookUps {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a lookup. It may join only its actor's last search, because an actor stores its asynchronous calls in the
    /// order of the results.
    pub(super) fn add(&mut self, search: Search, request_id: String) {
        match self.0.iter_mut().rfind(|(other, _)| other.id == search.id) {
            Some((last, request_ids)) if *last == search => request_ids.push(request_id),
            _ => self.0.push((search, vec![request_id])),
        }
    }

    pub(super) fn queries(&self) -> Vec<(ActorId, Millis)> {
        self.0.iter().map(|(search, _)| (search.id.clone(), search.created_at)).collect()
    }

    /// Takes the packs of each query, and returns a worker and its results for each.
    pub(super) fn results(
        self,
        packs: Vec<Result<Vec<Bytes>, String>>,
    ) -> impl Iterator<Item = (usize, LookupResults)> {
        self.0.into_iter().zip(packs).map(|((search, request_ids), packs)| {
            let Search { worker, slot, reloads, id, created_at } = search;
            let found =
                packs.and_then(|it| StoreLookup::each_in_packs(&it, &request_ids, created_at));
            let results = match found {
                Ok(found) => request_ids.into_iter().zip(found.into_iter().map(Ok)).collect(),
                Err(error) => {
                    tracing::error!(actor = %id, %error, "failed to read stored outcomes");
                    request_ids.into_iter().map(|it| (it, Err(error.clone()))).collect()
                }
            };
            (worker, LookupResults { slot, reloads, results })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_share_a_read_unless_that_reorders_them_or_spans_a_reload() {
        let mut look_ups = LookUps::default();
        let asked = [(0, 0, 0), (1, 0, 0), (0, 0, 0), (0, 9, 0), (0, 0, 0), (0, 0, 1)];
        for (number, (index, time, reloads)) in asked.into_iter().enumerate() {
            let id = ActorId::parse("default", "Cart", &format!("{index}")).expect("valid");
            let slot = Slot { index, generation: 0 };
            let search = Search { worker: 0, slot, reloads, id, created_at: Millis(time) };
            look_ups.add(search, number.to_string());
        }
        let packs = vec![Ok(Vec::new()); look_ups.queries().len()];
        let answered = look_ups
            .results(packs)
            .map(|(_, it)| it.results.into_iter().map(|(id, _)| id).collect::<String>());
        assert_eq!(answered.collect::<Vec<_>>(), ["02", "1", "3", "4", "5"]);
    }
}
