//! The command that registers a host's actor types with their settings (timers, subscriptions, pool size and state
//! history).

use callboard_types::{CallError, ErrorKind, Kind, TypeDefinition, TypeSettings};
use serde::{Deserialize, Serialize};

use super::{RegisterTypes, TypesOffered};
use crate::machine::Machine;

/// A [`TypesOffered`] registration plus settings. The settings are a separate field because the encoding of a
/// definition does not include them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesOfferedWith {
    /// The host's registration.
    pub registration: RegisterTypes,
    /// The settings of each registered type, in the same order as the types.
    pub settings: Vec<TypeSettings>,
}

impl TypesOfferedWith {
    /// Returns true if registering these types requires this command, because a type is pooled or has non-default
    /// settings.
    #[must_use]
    pub fn is_needed(types: &[TypeDefinition]) -> bool {
        // Versions that do not support settings do not support pools either.
        let defaults = TypeSettings::default();
        types.iter().any(|one| one.kind == Kind::Pooled || one.settings != defaults)
    }

    /// Creates the command by copying the settings from the definitions.
    #[must_use]
    pub fn new(registration: RegisterTypes) -> Self {
        let settings = registration.types.iter().map(|one| one.settings.clone()).collect();
        Self { registration, settings }
    }

    pub(super) fn run(mut self, machine: &mut Machine) -> Result<bool, CallError> {
        if self.settings.len() != self.registration.types.len() {
            let text = "a registration with settings must have settings for each of its types";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        for (definition, settings) in self.registration.types.iter_mut().zip(self.settings) {
            definition.settings = settings;
        }
        TypesOffered(self.registration).run(machine)
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::{
        Durability,
        settings::{Pool, RECEIVE_ACTION, Subscription, Timer},
    };

    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, offer, offer_with, owners, view},
    };

    fn pool(min: u32, max: u32) -> TypeDefinition {
        let mut definition = counter(1);
        definition.kind = Kind::Pooled;
        definition.durability = Durability::Volatile;
        definition.settings.pool = Some(Pool { min, max });
        definition
    }

    #[test]
    fn settings_reach_the_view_and_the_newest_registration_wins() {
        let mut machine = cluster(1);
        let mut timed = counter(2);
        timed.settings.timers.push(Timer { action: "Add".into(), interval_ms: 50 });
        assert!(machine.apply(offer_with(1, vec![timed.clone()])).changed);
        assert_eq!(view(&machine, "Counter").definition.settings, timed.settings);
        assert!(!machine.apply(offer_with(1, vec![timed.clone()])).changed, "the same again");
        timed.settings.timers[0].interval_ms = 60;
        assert!(machine.apply(offer_with(1, vec![timed])).changed);
        assert!(machine.apply(offer(1, vec![counter(2)])).changed, "a host without settings");
        assert_eq!(view(&machine, "Counter").definition.settings, TypeSettings::default());
    }

    #[test]
    fn a_pool_has_a_shard_for_each_instance_and_keeps_its_size() {
        let mut machine = cluster(1);
        assert!(machine.apply(offer_with(1, vec![pool(1, 5)])).changed);
        assert_eq!(owners(&machine), [1; 5]);
        assert!(machine.apply(offer_with(1, vec![pool(3, 5)])).changed, "the minimum may change");
        let refused = machine.apply(offer_with(1, vec![pool(3, 6)])).outcome;
        let error = refused.expect_err("the maximum is the shard count");
        assert_eq!(error.kind, ErrorKind::IncompatibleType);
        assert!(error.message.contains('5') && error.message.contains('6'), "{error}");
        machine.apply(offer_with(1, vec![pool(6, 5)])).outcome.expect_err("min above max");
    }

    #[test]
    fn settings_are_not_admitted_until_every_node_supports_them() {
        let older = cluster(2);
        assert!(older.admits(&offer(1, vec![counter(1)])));
        assert!(!older.admits(&offer_with(1, vec![counter(1)])));
        assert!(
            cluster(1).admits(&offer_with(1, vec![counter(1)])),
            "no other node has to support it"
        );
    }

    #[test]
    fn invalid_or_missing_settings_are_rejected() {
        let mut machine = cluster(1);
        let subscription = |channel: String| Subscription {
            channel,
            action: RECEIVE_ACTION.into(),
            deliver: callboard_types::settings::Deliver::Active,
        };
        let mut deaf = counter(1);
        deaf.settings.subscriptions.push(subscription("news".into()));
        machine.apply(offer_with(1, vec![deaf])).outcome.expect_err("it has no such action");
        let Command::TypesOfferedWith(mut odd) = offer_with(1, vec![counter(1)]) else {
            unreachable!()
        };
        odd.settings.clear();
        machine
            .apply(Command::TypesOfferedWith(odd))
            .outcome
            .expect_err("each type needs settings");
        assert_eq!(machine.types().count(), 0);
    }
}
