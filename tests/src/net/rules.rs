//! The switch's fault rules. Each fault is added and removed independently of the others.

use std::collections::BTreeMap;

/// A port of the switch, which identifies a participant.
pub type Port = u8;

/// The number of switch ports.
pub const PORTS_MAX: usize = 64;

/// A set of ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ports(u64);

impl Ports {
    /// Every port.
    pub const ALL: Self = Self(u64::MAX);

    /// Returns the set of the given ports.
    #[must_use]
    pub fn of(ports: impl IntoIterator<Item = Port>) -> Self {
        Self(ports.into_iter().fold(0, |set, port| set | 1 << port))
    }

    /// Returns the complement of this set.
    #[must_use]
    pub fn others(self) -> Self {
        Self(!self.0)
    }

    /// Returns true if the port is in the set.
    #[must_use]
    pub fn contains(self, port: Port) -> bool {
        self.0 >> port & 1 == 1
    }
}

/// The effect of a rule on a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The frame is dropped.
    Cut,
    /// The frame is dropped, and its sender receives a TCP reset.
    Reset,
    /// The frame is dropped with this probability, in thousandths.
    Loss(u32),
    /// The frame is delayed by a fixed time plus a random jitter of up to the second value, both in milliseconds.
    Delay(u32, u32),
}

/// One direction of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// The senders that the rule applies to.
    pub from: Ports,
    /// The receivers that the rule applies to.
    pub to: Ports,
    /// The effect on matching frames.
    pub effect: Effect,
}

/// Returns rules that apply an effect in both directions between two sets of ports.
#[must_use]
pub fn between(one: Ports, other: Ports, effect: Effect) -> Vec<Rule> {
    vec![Rule { from: one, to: other, effect }, Rule { from: other, to: one, effect }]
}

/// The combined effect of all faults on the frames from one port to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Path {
    /// True if frames are dropped.
    pub cut: bool,
    /// True if the sender receives a TCP reset.
    pub reset: bool,
    /// The loss rate, in thousandths.
    pub loss: u32,
    /// The minimum delay, in milliseconds.
    pub delay: u32,
    /// The maximum additional delay, in milliseconds.
    pub jitter: u32,
}

/// The active faults, keyed by fault number.
#[derive(Debug, Default)]
pub struct Rules {
    faults: BTreeMap<u64, Vec<Rule>>,
}

impl Rules {
    /// Activates a fault, replacing any rules with the same number.
    pub fn set(&mut self, fault: u64, rules: Vec<Rule>) {
        self.faults.insert(fault, rules);
    }

    /// Ends a fault.
    pub fn end(&mut self, fault: u64) {
        self.faults.remove(&fault);
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        self.faults.clear();
    }

    /// Returns the combined effect on frames from `from` to `to`. Fixed delays add up, and for other effects the worst
    /// one applies.
    #[must_use]
    pub fn path(&self, from: Port, to: Port) -> Path {
        let mut path = Path::default();
        let rules = self.faults.values().flatten();
        for rule in rules.filter(|rule| rule.from.contains(from) && rule.to.contains(to)) {
            match rule.effect {
                Effect::Cut => path.cut = true,
                Effect::Reset => path.reset = true,
                Effect::Loss(permille) => path.loss = path.loss.max(permille),
                Effect::Delay(least, jitter) => {
                    path.delay += least;
                    path.jitter = path.jitter.max(jitter);
                }
            }
        }
        path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_start_and_end_independently() {
        let mut rules = Rules::default();
        let one = Ports::of([1]);
        let two = Ports::of([2, 3]);
        rules.set(1, between(one, two, Effect::Cut));
        rules.set(2, vec![Rule { from: two, to: one, effect: Effect::Delay(10, 5) }]);
        rules.set(3, vec![Rule { from: two, to: Ports::ALL, effect: Effect::Delay(7, 2) }]);
        assert_eq!(rules.path(1, 2), Path { cut: true, ..Path::default() });
        assert_eq!(rules.path(3, 1), Path { cut: true, delay: 17, jitter: 5, ..Path::default() });
        rules.end(1);
        assert_eq!(rules.path(1, 2), Path::default());
        assert_eq!(rules.path(2, 1).delay, 17);
        assert_eq!(rules.path(2, 9).delay, 7);
        rules.heal();
        assert_eq!(rules.path(2, 1), Path::default());
    }

    #[test]
    fn a_one_way_fault_leaves_the_other_way_alone() {
        let mut rules = Rules::default();
        rules.set(
            1,
            vec![Rule { from: Ports::of([1]), to: Ports::of([1]).others(), effect: Effect::Reset }],
        );
        assert!(rules.path(1, 2).reset);
        assert!(!rules.path(2, 1).reset);
        assert!(!rules.path(1, 1).reset);
    }
}
