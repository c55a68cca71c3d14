//! Creates dead letters for delayed calls that could not be delivered. Their one-shot schedules are deleted, so the
//! calls would otherwise be lost.

use callboard_statestore::DeadLetterRow;
use callboard_types::{CallError, DueCursor, Millis, Occurrence, OccurrenceResult};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    call::Payload,
    deliveries::{
        dead_letter::{DeadLetterBody, Origin},
        item::{CallItem, Item},
        result::{self, DeliveryResult},
    },
    ports::Schedules,
};

/// The maximum number of occurrences of one schedule that can be due at the same time: the regular one and manually
/// triggered ones.
const AT_ONCE_MAX: usize = 32;

/// Returns the dead letters for these results. `due` returns the due time and number of attempts of a result's
/// occurrence.
pub(super) fn for_results(
    schedules: &dyn Schedules,
    ends: &[OccurrenceResult],
    due: impl Fn(&OccurrenceResult) -> Option<(Millis, u32)>,
) -> Vec<DeadLetterRow> {
    let letters = ends.iter().filter_map(|end| {
        let error = end.error.as_ref().filter(|error| is_dead(error))?;
        let (due, attempts) = due(end)?;
        // The occurrence exists until its result is committed.
        let after = DueCursor { due, schedule: end.schedule.checked_sub(1)? };
        let occurrences = schedules.due(after, due, AT_ONCE_MAX);
        let is_it = |one: &Occurrence| {
            (one.at.schedule, one.generation, one.number)
                == (end.schedule, end.generation, end.number)
        };
        let occurrence = occurrences.into_iter().find(is_it).filter(|one| one.last)?;
        Some(dead_letter(occurrence, error.clone(), attempts, end.fired_at))
    });
    letters.collect()
}

/// Returns true unless the action ran and returned the error itself.
fn is_dead(error: &CallError) -> bool {
    result::classify(&Err(error.clone())) != DeliveryResult::Delivered
}

fn dead_letter(one: Occurrence, error: CallError, attempts: u32, died_at: Millis) -> DeadLetterRow {
    let target = &one.target;
    let action = &one.action;
    tracing::warn!(%target, %action, %error, "failed to deliver a delayed call; stored it as a dead letter");
    // Derive the id from the occurrence, so that it is the same each time the result is reported. The request id is not
    // unique: a caller may use it for many actors.
    let identity = [one.at.schedule, one.generation, one.number].map(u64::to_le_bytes);
    let hash: [u8; 16] = xxh3_128(identity.as_flattened()).to_le_bytes();
    let hash = hash.first_chunk().expect("the hash has at least ten bytes");
    let millis = u64::try_from(died_at.0).unwrap_or_default();
    let id = uuid::Builder::from_unix_timestamp_millis(millis, hash).into_uuid().to_string();
    let source = one.target.clone();
    let request_id = one.request_id();
    let (content_type, type_url, data) = one.argument;
    let item = CallItem {
        target: one.target,
        action: one.action.to_string(),
        argument: Payload { content_type, type_url, data },
        request_id,
        created_at: one.at.due,
        metadata: one.metadata.into_iter().collect(),
        hops: Vec::new(),
        chain: Vec::new(),
    };
    let item = Item::Call(Box::new(item)).encode();
    let dead_letter =
        DeadLetterBody { item, error, attempts, due_at: one.at.due, origin: Origin::Outside };
    DeadLetterRow { id, source, payload: dead_letter.encode(), died_at }
}

#[cfg(test)]
mod tests {
    use callboard_types::{ActorId, DELAYED_CALL_ID_ENTRY, ErrorKind};

    use super::*;

    #[test]
    fn calls_to_different_actors_with_one_request_id_get_separate_dead_letters() {
        let letter_of = |schedule: u64, key: &str| {
            let one = Occurrence {
                at: DueCursor { due: Millis(1_000), schedule },
                generation: 1,
                number: 1,
                name: "call-1".into(),
                target: ActorId::parse("default", "Account", key).expect("a name"),
                action: "bill".into(),
                argument: Default::default(),
                metadata: vec![(DELAYED_CALL_ID_ENTRY.into(), "invoice-december".into())],
                accept_only: false,
                last: true,
            };
            let error = CallError::new(ErrorKind::UnknownAction, "no such action");
            dead_letter(one, error, 3, Millis(2_000))
        };
        let one = letter_of(7, "a");
        let other = letter_of(8, "b");
        assert_ne!(one.id, other.id);
        assert_eq!(one.id, letter_of(7, "a").id, "a repeated report creates the same dead letter");
    }
}
