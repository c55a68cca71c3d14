//! Decides the next step of a move from SQLite to a database.
//!
//! The start and the switch are each recorded in the status before the node is asked for them. Another operator process
//! can therefore continue or abandon the move at any point, and the node never switches while no operator has decided so.

use std::time::Duration;

use crate::{
    clock::Time,
    resources::system::{Move, MovePhase},
};

const RETRY_DELAY_MIN: Duration = Duration::from_secs(10);
/// Each attempt may copy the whole store.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(10);

/// The node's latest move.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Attempt {
    /// No move is running. The last one was abandoned, or the node has restarted.
    None,
    Copying,
    Holding,
    Switching,
    /// The move that the status describes has failed.
    Failed,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Observed<'a> {
    /// The hash of the URL of the spec's database.
    pub(super) target: Option<&'a str>,
    pub(super) is_held: bool,
    pub(super) recorded: &'a Move,
    pub(super) attempt: Attempt,
    /// True if the node no longer uses SQLite.
    pub(super) has_switched: bool,
    pub(super) now: Time,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    Wait,
    /// Starts the copy, or reads its progress.
    Copy,
    RecordSwitch,
    Switch,
    RecordFailure,
    Abandon,
    /// Removes the record of a move that the spec no longer asks for.
    Forget,
    /// Records a switch that happened although the spec no longer has a database.
    RecordDone,
}

impl Observed<'_> {
    pub(super) fn next_step(&self) -> Step {
        let Move { phase, retry_at, target_hash, .. } = self.recorded;
        let is_wanted = self.target == Some(target_hash);
        match self.attempt {
            Attempt::Switching => Step::Wait,
            Attempt::Copying | Attempt::Holding if !is_wanted => Step::Abandon,
            _ if self.target.is_none() && self.has_switched => Step::RecordDone,
            _ if !is_wanted => Step::Forget,
            Attempt::Failed if *phase != MovePhase::Failed => Step::RecordFailure,
            _ if retry_at.is_some_and(|it| self.now.as_secs() < it) => Step::Wait,
            Attempt::Copying | Attempt::Holding if *phase == MovePhase::Switching => Step::Switch,
            Attempt::Holding if !self.is_held => Step::RecordSwitch,
            // After the switch, the node's answer confirms that it uses the spec's database, and no other.
            _ => Step::Copy,
        }
    }
}

pub(super) fn retry_delay(earlier_failures: u32) -> Duration {
    RETRY_DELAY_MIN.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(RETRY_DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(phase: MovePhase, attempt: Attempt, change: fn(&mut Observed<'_>)) -> Step {
        let retry_at = (phase == MovePhase::Failed).then_some(10);
        let recorded = &Move { phase, retry_at, target_hash: "a".into(), ..Move::default() };
        let mut observed = Observed {
            target: Some("a"),
            is_held: false,
            recorded,
            attempt,
            has_switched: false,
            now: Time::ZERO,
        };
        change(&mut observed);
        observed.next_step()
    }

    #[test]
    fn the_switch_is_recorded_before_it_is_requested() {
        assert_eq!(step(MovePhase::Copying, Attempt::Holding, |it| it.is_held = true), Step::Copy);
        assert_eq!(step(MovePhase::Copying, Attempt::Holding, |_| {}), Step::RecordSwitch);
        assert_eq!(step(MovePhase::Switching, Attempt::Holding, |_| {}), Step::Switch);
        assert_eq!(
            step(MovePhase::Switching, Attempt::None, |_| {}),
            Step::Copy,
            "the node has restarted"
        );
    }

    #[test]
    fn a_move_is_forgotten_only_when_it_can_no_longer_switch() {
        for (attempt, expected) in [
            (Attempt::Copying, Step::Abandon),
            (Attempt::Holding, Step::Abandon),
            (Attempt::Switching, Step::Wait),
            (Attempt::Failed, Step::Forget),
            (Attempt::None, Step::Forget),
        ] {
            assert_eq!(step(MovePhase::Switching, attempt, |it| it.target = None), expected);
            assert_eq!(step(MovePhase::Switching, attempt, |it| it.target = Some("b")), expected);
        }
        let removed_too_late = step(MovePhase::Switching, Attempt::None, |it| {
            it.target = None;
            it.has_switched = true;
        });
        assert_eq!(removed_too_late, Step::RecordDone);
    }

    #[test]
    fn a_failed_move_is_retried_after_a_delay_or_a_correction() {
        assert_eq!(step(MovePhase::Copying, Attempt::Failed, |_| {}), Step::RecordFailure);
        assert_eq!(step(MovePhase::Failed, Attempt::Failed, |_| {}), Step::Wait);
        assert_eq!(step(MovePhase::Failed, Attempt::Failed, |it| it.now = Time::MAX), Step::Copy);
        assert_eq!(
            step(MovePhase::Failed, Attempt::Failed, |it| it.target = Some("b")),
            Step::Forget
        );
        assert_eq!([0, 1, 99].map(|it| retry_delay(it).as_secs()), [10, 20, 600]);
    }
}
