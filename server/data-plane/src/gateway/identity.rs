//! Determines the request id and creation time of a call from a client.

use callboard_types::{CallError, Millis, external_request_id, limits};

use crate::{convert, router::not_synced};

/// The tolerated difference, in milliseconds, between the creation time that a caller states and the timestamp in its
/// UUIDv7 request id. Within this tolerance, the id's timestamp is used as the creation time.
const ID_TIME_TOLERANCE_MS: u64 = limits::CREATED_AHEAD_MS.unsigned_abs();

/// The tolerance for a retry. A retry may use the id's timestamp only if the first attempt did too. This tolerance is
/// therefore smaller, which allows for different network delays of the two attempts.
const RETRY_ID_TIME_TOLERANCE_MS: u64 = ID_TIME_TOLERANCE_MS / 4;

/// Returns the request id and creation time of a call.
///
/// The caller may send a creation time and an age. The age takes precedence, because the caller's clock may be wrong.
///
/// If the caller sends neither, the creation time depends on the request id:
///
/// - Without an id, the gateway generates one and uses the current time.
/// - For a UUIDv7, the id's timestamp is used.
/// - For any other id, the time is unknown (0).
pub(super) fn identity(
    given: String,
    (created_at_ms, age_ms): (i64, Option<u64>),
    wall: Millis,
) -> Result<(String, Millis), CallError> {
    if age_ms.is_some() && wall == Millis(0) {
        // Without the cluster time, every call would look expired.
        return Err(not_synced());
    }
    let by_age = |age: u64| wall.plus(i64::try_from(age).map_or(i64::MIN, |age| -age));
    let stated = age_ms.map_or(Millis(created_at_ms), by_age);
    if given.is_empty() {
        return Ok((crate::call::generate_id(wall), if stated.0 == 0 { wall } else { stated }));
    }
    convert::check_request_id(&given)?;
    let id_time = crate::call::id_timestamp(&given);
    if created_at_ms == 0 && age_ms == Some(0) && id_time.0 > 0 {
        return Ok((given, time_of_key(id_time, wall)));
    }
    let is_again = age_ms.is_some_and(|age| age > 0);
    let tolerance_ms = if is_again { RETRY_ID_TIME_TOLERANCE_MS } else { ID_TIME_TOLERANCE_MS };
    let made_for_this = id_time.0.abs_diff(stated.0) < tolerance_ms;
    Ok((external_request_id(given), if stated.0 == 0 || made_for_this { id_time } else { stated }))
}

/// Chooses the creation time for a call whose idempotency key is a UUIDv7. The key may be much older than the call.
///
/// The result never equals the key's timestamp `id_time`, which makes the actor look up every attempt by its
/// idempotency key. If possible, the result is later than `id_time`. A retry that uses `id_time` as its creation time
/// then still finds the outcome.
fn time_of_key(id_time: Millis, wall: Millis) -> Millis {
    let after = id_time.plus(1);
    let is_accepted = after.0.abs_diff(wall.0) < ID_TIME_TOLERANCE_MS;
    if is_accepted { after.max(wall) } else { wall }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL: Millis = Millis(1_790_000_000_123);
    const HOURS: i64 = 5 * 3_600_000;

    #[test]
    fn a_callers_clock_may_be_hours_off_if_it_says_how_old_its_call_is() {
        let own = crate::call::generate_id(WALL.plus(-HOURS));
        let time = |id: &str, created_at_ms, age_ms| {
            identity(id.to_owned(), (created_at_ms, age_ms), WALL).expect("an id").1
        };
        for id in [own.as_str(), "order-17", ""] {
            let asked = (WALL.0 - HOURS, Some(2_000));
            assert_eq!(time(id, asked.0, asked.1), WALL.plus(-2_000), "{id}");
            assert_eq!(time(id, asked.0, None), WALL.plus(-HOURS), "{id}: no age was sent");
        }
        let right = crate::call::generate_id(WALL.plus(-2_010));
        assert_eq!(time(&right, WALL.0 - 2_010, Some(2_000)), WALL.plus(-2_010), "that of the id");
        assert_eq!(time("order-17", 0, None), Millis(0), "not known");
        assert!(time("order-17", 0, Some(u64::MAX)) < Millis(0), "long ago");
    }

    #[test]
    fn a_key_that_comes_with_an_age_is_new_whatever_it_looks_like() {
        let old = crate::call::generate_id(WALL.plus(-HOURS));
        let digest = "896bd71113487e2a913cef2604d98218";
        let version_1 = "c232ab00-9414-11ec-b3c8-9f6bdeced846";
        for key in [old.as_str(), &format!("{old}/pay"), digest, version_1] {
            assert_eq!(
                identity(key.to_owned(), (0, Some(0)), WALL).expect("an id").1,
                WALL,
                "{key}"
            );
        }
        for key in [digest, version_1] {
            assert_eq!(
                identity(key.to_owned(), (0, None), WALL).expect("an id").1,
                Millis(0),
                "{key}"
            );
        }
    }

    #[test]
    fn every_attempt_with_a_key_from_a_clock_that_is_ahead_is_looked_up_by_its_key() {
        let id_time = WALL.plus(90_000);
        let key = crate::call::generate_id(id_time);
        for passed in [0, 40_000, 90_000, 100_000] {
            let wall = WALL.plus(passed);
            let (_, time) = identity(key.clone(), (0, Some(0)), wall).expect("an id");
            assert!(time != id_time && time <= wall.plus(limits::CREATED_AHEAD_MS), "{passed}");
        }
    }

    #[test]
    fn a_caller_cannot_take_the_id_of_a_schedules_firing() {
        let id = |key: &str| identity(key.to_owned(), (0, Some(0)), WALL).expect("an id").0;
        assert!(!callboard_types::is_firing_id(&id("schedule-1-1-7")));
        assert_eq!(id("schedule-2027-01-15"), "schedule-2027-01-15");
    }

    #[test]
    fn a_node_that_does_not_know_the_time_asks_for_a_retry() {
        let error =
            identity("order-17".into(), (WALL.0, Some(2_000)), Millis(0)).expect_err("no time");
        assert_eq!(error.kind, callboard_types::ErrorKind::LeaseLost);
    }
}
