//! Decides when a canary advances, is promoted or is rolled back.

use std::time::Duration;

use crate::resources::host::{Canary, Failed, Revision, RolloutStatus};

#[derive(Clone, Debug)]
pub(super) struct Strategy {
    /// The weight and the pause of each step. The last has the weight 100.
    pub(super) steps: Vec<(u8, Duration)>,
    pub(super) max_failure_percent: f64,
    pub(super) min_turns: u64,
    pub(super) ready_timeout: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Turns {
    pub(super) total: u64,
    pub(super) failed: u64,
}

impl Turns {
    fn failure_percent(self) -> f64 {
        100.0 * self.failed as f64 / self.total.max(1) as f64
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// False if the stable version has never registered, so that there is nothing to go back to.
    pub(super) stable_has_worked: bool,
    /// True while the main Deployment has Pods of an earlier version.
    pub(super) has_old_pods: bool,
    /// True if the canary has the ready Pods that its step needs.
    pub(super) is_ready: bool,
    /// A fault that fails the canary at once, such as a crash.
    pub(super) fault: Option<String>,
    /// Why the canary's Pods are not ready, if that is known.
    pub(super) delay: Option<String>,
    /// The turns since the canary began.
    pub(super) stable: Turns,
    pub(super) canary: Turns,
    pub(super) has_long_turn: bool,
    /// For how long the canary has been observed in its current state, or `None` while the nodes do not answer.
    pub(super) elapsed: Option<Duration>,
}

impl Strategy {
    /// The steps may be edited during a rollout.
    pub(super) fn step(&self, canary: &Canary) -> (u8, Duration) {
        self.steps.get(canary.step).copied().unwrap_or((100, Duration::ZERO))
    }

    /// Returns the number of Pods for the canary's share of the load.
    pub(super) fn replicas(&self, canary: &Canary, main: u16) -> u16 {
        let share = (u32::from(main) * u32::from(self.step(canary).0)).div_ceil(100);
        u16::try_from(share).unwrap_or(main).max(1)
    }

    /// Returns the time until the canary's pause ends, or after that, until its Pods must be ready.
    pub(super) fn due_in(&self, canary: &Canary, elapsed: Duration) -> Option<Duration> {
        let pause = if canary.started { self.step(canary).1 } else { Duration::ZERO };
        let ends = [pause, pause + self.ready_timeout];
        ends.into_iter().find(|end| *end > elapsed).map(|end| end - elapsed)
    }

    fn failure(&self, canary: &Canary, evidence: &Evidence, elapsed: Duration) -> Option<String> {
        let new = evidence.canary;
        let old = evidence.stable.failure_percent();
        // With little traffic, the few turns that there are decide at the end of the step.
        let is_decisive =
            new.total >= self.min_turns || (canary.started && elapsed >= self.step(canary).1);
        if is_decisive && new.failure_percent() > old + self.max_failure_percent {
            return Some(format!(
                "{} of its {} turns failed, compared with {old:.1}% for the stable version",
                new.failed, new.total
            ));
        }
        let pause = if canary.started { self.step(canary).1 } else { Duration::ZERO };
        if !evidence.is_ready && elapsed >= pause + self.ready_timeout {
            let cause =
                evidence.delay.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
            return Some(format!(
                "its Pods were not ready within {} s{cause}",
                self.ready_timeout.as_secs()
            ));
        }
        evidence.fault.clone()
    }
}

/// Returns the next state of a rollout: starts, advances, fails or promotes the canary of the `wanted` revision.
pub(super) fn next(
    status: Option<&RolloutStatus>,
    wanted: &Revision,
    strategy: Option<&Strategy>,
    evidence: &Evidence,
) -> RolloutStatus {
    let promoted = |canary| RolloutStatus { stable: wanted.clone(), canary, failed: None };
    let (Some(status), Some(strategy)) = (status, strategy) else { return promoted(None) };
    let canary = status.canary.clone().filter(|canary| canary.version == wanted.version);
    if status.stable.version == wanted.version {
        // A promoted canary serves the actors until the main Deployment has been updated.
        return promoted(canary.filter(|_| evidence.has_old_pods));
    }
    if !evidence.stable_has_worked {
        return promoted(None);
    }
    if status.failed.as_ref().is_some_and(|failed| failed.version == wanted.version) {
        return status.clone();
    }
    let trying = |canary| RolloutStatus {
        stable: status.stable.clone(),
        canary: Some(canary),
        failed: None,
    };
    let Some(canary) = canary else {
        return trying(Canary { version: wanted.version.clone(), ..Canary::default() });
    };
    let Some(elapsed) = evidence.elapsed else { return trying(canary) };
    if let Some(cause) = strategy.failure(&canary, evidence, elapsed) {
        return RolloutStatus {
            canary: None,
            failed: Some(Failed { version: canary.version, cause }),
            ..status.clone()
        };
    }
    let (weight, mut pause) = strategy.step(&canary);
    // A version that hangs shows no failure until its turns time out.
    if evidence.has_long_turn && evidence.canary.total < strategy.min_turns {
        pause += strategy.ready_timeout;
    }
    if !evidence.is_ready {
        trying(canary)
    } else if !canary.started || canary.weight != weight {
        trying(Canary { started: true, weight, ..canary })
    } else if elapsed < pause {
        trying(canary)
    } else if canary.step + 1 < strategy.steps.len() {
        trying(Canary { step: canary.step + 1, started: false, ..canary })
    } else {
        promoted(Some(canary))
    }
}

pub(super) fn describe(RolloutStatus { stable, canary, failed }: &RolloutStatus) -> String {
    match (canary, failed) {
        (_, Some(Failed { version, cause })) => {
            format!("version {version} was rolled back: {cause}")
        }
        (Some(canary), _) if canary.version == stable.version => {
            format!("promoting version {}", canary.version)
        }
        (Some(Canary { version, started: true, weight, .. }), _) => {
            format!("version {version} runs {weight}% of the actors")
        }
        (Some(Canary { version, step, .. }), _) => {
            format!("starting the Pods of version {version} for step {}", step + 1)
        }
        (None, None) => format!("version {} is the stable version", stable.version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn strategy() -> Strategy {
        let steps = vec![(10, MINUTE), (100, Duration::ZERO)];
        Strategy { steps, max_failure_percent: 5.0, min_turns: 20, ready_timeout: MINUTE }
    }

    fn advance(status: &RolloutStatus, version: &str, evidence: &Evidence) -> RolloutStatus {
        let wanted = Revision { version: version.into(), workload: String::new() };
        next(Some(status), &wanted, Some(&strategy()), evidence)
    }

    fn healthy(elapsed: Duration) -> Evidence {
        Evidence {
            stable_has_worked: true,
            has_old_pods: true,
            is_ready: true,
            elapsed: Some(elapsed),
            ..Evidence::default()
        }
    }

    /// Version v2 runs its first step beside v1.
    fn first_step() -> RolloutStatus {
        let v1 = advance(&RolloutStatus::default(), "v1", &Evidence::default());
        advance(&advance(&v1, "v2", &healthy(MINUTE)), "v2", &healthy(MINUTE))
    }

    #[test]
    fn a_healthy_canary_is_promoted_after_its_pauses() {
        let mut status = first_step();
        assert_eq!(describe(&status), "version v2 runs 10% of the actors");
        assert_eq!(advance(&status, "v2", &healthy(MINUTE / 2)), status);
        let due_in = |elapsed| strategy().due_in(status.canary.as_ref()?, elapsed);
        assert_eq!(
            [MINUTE / 2, MINUTE, MINUTE * 2].map(due_in),
            [Some(MINUTE / 2), Some(MINUTE), None]
        );
        assert_eq!(advance(&status, "v2", &Evidence { elapsed: None, ..healthy(MINUTE) }), status);
        assert_eq!(
            advance(&status, "v2", &Evidence { has_long_turn: true, ..healthy(MINUTE) }),
            status
        );
        for expected in ["for step 2", "runs 100%", "promoting", "promoting"] {
            status = advance(&status, "v2", &healthy(MINUTE));
            assert!(describe(&status).contains(expected), "{status:?}");
        }
        let done = advance(&status, "v2", &Evidence { has_old_pods: false, ..healthy(MINUTE) });
        assert_eq!(describe(&done), "version v2 is the stable version");
    }

    #[test]
    fn failures_are_compared_with_the_stable_version() {
        let fails = |total, failed, stable_failed, elapsed| {
            let canary = Turns { total, failed };
            let stable = Turns { total: 100, failed: stable_failed };
            advance(&first_step(), "v2", &Evidence { canary, stable, ..healthy(elapsed) })
                .failed
                .is_some()
        };
        assert!(fails(100, 30, 0, Duration::ZERO));
        assert!(!fails(100, 30, 28, MINUTE), "an outage affects both versions");
        assert!(!fails(2, 2, 0, Duration::ZERO));
        assert!(fails(2, 2, 0, MINUTE), "little traffic is no reason to promote");
    }

    #[test]
    fn a_failed_version_is_not_tried_again_until_the_spec_changes() {
        let failed =
            advance(&first_step(), "v2", &Evidence { is_ready: false, ..healthy(MINUTE * 2) });
        assert!(describe(&failed).contains("not ready within 60 s"));
        assert_eq!(advance(&failed, "v2", &healthy(MINUTE)), failed);
        assert_eq!(
            describe(&advance(&failed, "v1", &healthy(MINUTE))),
            "version v1 is the stable version"
        );
        assert_eq!(advance(&failed, "v3", &healthy(MINUTE)).canary.unwrap().weight, 0);
    }
}
