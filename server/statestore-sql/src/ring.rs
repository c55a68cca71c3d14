//! Manages the spill tables, which store the older outcomes that were moved out of actor rows. Each row is a *pack*: a
//! group of one actor's outcomes. This module decides which table a pack goes to, which tables a lookup searches, and
//! when a table can be emptied.
//!
//! The tables form a ring over time, in which each table covers one period. A pack *ends* at the creation time of its
//! newest call, and goes to the table for that time. Emptying a whole table is much cheaper than deleting rows, so a
//! table is emptied once all of its packs are older than every shard's low-water mark.
//!
//! Correctness does not depend on emptying tables in time. Each table has an upper bound: the end of the latest period
//! for which it holds packs. If the ring wraps around to a table that still holds older packs, the new packs are added
//! and the bound rises. The old packs are then kept longer than needed, which only costs space. For the same reason,
//! the period length may change when the store is reopened.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    time::Duration,
};

use callboard_migrations::SPILL_TABLES;
use callboard_types::Millis;

/// The longest time span of the calls in a "narrow" pack, in milliseconds. A pack with a longer span is "wide".
///
/// A narrow pack ends soon after each of its calls, so a lookup finds it with a short range scan. Busy actors produce
/// narrow packs. A wide pack can end at any later time, so a lookup must scan all of the actor's later wide packs. An
/// actor can produce only a few wide packs per second.
const NARROW_MS: i64 = 250;

/// The maximum number of periods between the newest pack and a low-water mark. Beyond that, periods are made longer.
const WIDEN_FROM: i64 = SPILL_TABLES as i64 * 7 / 8;

/// The upper bound of each spill table's contents, shared by the writer and the readers.
#[derive(Debug)]
pub(crate) struct Ring {
    width: AtomicI64,
    /// The latest end time of any pack.
    newest: AtomicI64,
    holds_until: [AtomicI64; SPILL_TABLES],
}

impl Ring {
    /// Creates an empty ring. `window` is how long outcomes are kept, and is divided into 80 periods with one table
    /// each. The remaining tables leave slack for callers whose clocks are ahead, and for delays in expiry.
    pub(crate) fn new(window: Duration) -> Self {
        let width = i64::try_from(window.as_millis() / 80).unwrap_or(i64::MAX);
        Self {
            width: AtomicI64::new(width.clamp(100, 24 * 3_600 * 1_000)),
            newest: AtomicI64::new(0),
            holds_until: [const { AtomicI64::new(0) }; SPILL_TABLES],
        }
    }

    /// Returns the table for a pack that ends at `until`, and the end of that pack's period.
    pub(crate) fn place(&self, until: Millis) -> (usize, i64) {
        let width = self.width.load(Ordering::Relaxed);
        self.newest.fetch_max(until.0, Ordering::Relaxed);
        let period = until.0.max(0) / width;
        let slot = usize::try_from(period % SPILL_TABLES as i64).unwrap_or(0);
        (slot, period.saturating_add(1).saturating_mul(width))
    }

    /// Lengthens the periods if `low_water` lags too far behind the newest pack. Call this before raising a low-water
    /// mark.
    ///
    /// Some types keep their outcomes for longer than others. If the ring wrapped around before those outcomes expired,
    /// every table would always hold unexpired packs, and none could be emptied.
    pub(crate) fn adapt_width(&self, low_water: Millis) {
        let lag = self.newest.load(Ordering::Relaxed).saturating_sub(low_water.0);
        if lag > self.width.load(Ordering::Relaxed).saturating_mul(WIDEN_FROM) {
            self.width.fetch_max(lag / 80, Ordering::Relaxed);
        }
    }

    /// Records that a table holds, or is about to hold, packs that end before `end`.
    pub(crate) fn extend(&self, slot: usize, end: i64) {
        self.holds_until[slot].fetch_max(end, Ordering::AcqRel);
    }

    /// Records that a table is empty.
    pub(crate) fn emptied(&self, slot: usize) {
        self.holds_until[slot].store(0, Ordering::Release);
    }

    /// Returns a table's upper bound, or 0 if it is empty.
    pub(crate) fn holds_until(&self, slot: usize) -> i64 {
        self.holds_until[slot].load(Ordering::Acquire)
    }

    /// Returns the tables that may hold the outcome of a call created at `created`.
    pub(crate) fn candidates(&self, created: Millis) -> impl Iterator<Item = usize> {
        (0..SPILL_TABLES).filter(move |slot| self.holds_until(*slot) > created.0)
    }

    /// Returns a table whose contents are all older than `low_water`, and whether there are more such tables.
    pub(crate) fn expired(&self, low_water: Millis) -> (Option<usize>, bool) {
        let is_expired = |slot: &usize| (1..=low_water.0).contains(&self.holds_until(*slot));
        let mut slots = (0..SPILL_TABLES).filter(is_expired);
        (slots.next(), slots.next().is_some())
    }
}

/// Returns true if a pack spans more time than [`NARROW_MS`].
pub(crate) fn is_wide(from: Millis, until: Millis) -> bool {
    until.0.saturating_sub(from.0) > NARROW_MS
}

/// Returns the latest possible end of a narrow pack that contains a call created at `created`.
pub(crate) fn narrow_end(created: Millis) -> i64 {
    created.0.saturating_add(NARROW_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(600);

    #[test]
    fn a_table_is_only_emptied_when_everything_in_it_has_passed() {
        let ring = Ring::new(WINDOW);
        let (slot, end) = ring.place(Millis(1_000_000));
        assert_eq!((slot, end), (133 % SPILL_TABLES, 1_005_000));
        ring.extend(slot, end);
        assert_eq!(ring.expired(Millis(end - 1)), (None, false));
        assert_eq!(ring.expired(Millis(end)), (Some(slot), false));
        // The ring wraps around before expiry runs, so the later period sets the bound.
        let (same, later) = ring.place(Millis(1_000_000 + 128 * 7_500));
        assert_eq!(same, slot);
        ring.extend(same, later);
        assert_eq!(ring.expired(Millis(end)), (None, false));
        assert_eq!(ring.candidates(Millis(5)).collect::<Vec<_>>(), [slot]);
        ring.emptied(slot);
        assert_eq!(ring.candidates(Millis(5)).count(), 0);
    }

    #[test]
    fn tables_are_emptied_also_if_a_type_remembers_its_outcomes_for_a_day() {
        let ring = Ring::new(WINDOW);
        let day = 24 * 3_600 * 1_000;
        let minute = 60_000;
        let mut emptied = 0;
        for now in (0..4 * day).step_by(minute) {
            let (slot, end) = ring.place(Millis(now as i64));
            ring.extend(slot, end);
            let low_water = Millis(now as i64 - day as i64);
            ring.adapt_width(low_water);
            while let (Some(over), _) = ring.expired(low_water) {
                ring.emptied(over);
                emptied += 1;
            }
        }
        assert!(emptied > 100, "{emptied}");
    }

    #[test]
    fn a_pack_is_searched_where_it_was_put_whatever_the_width_was() {
        let ring = Ring::new(WINDOW);
        let pack_until = Millis(77_000_123);
        let (slot, end) = Ring::new(Duration::from_secs(7)).place(pack_until);
        ring.extend(slot, end);
        for created in [Millis(1), Millis(77_000_000), pack_until] {
            assert!(ring.candidates(created).any(|candidate| candidate == slot));
        }
    }

    #[test]
    fn calls_from_before_the_epoch_have_a_table_too() {
        let (slot, end) = Ring::new(WINDOW).place(Millis(-5));
        assert_eq!((slot, end), (0, 7_500));
    }
}
