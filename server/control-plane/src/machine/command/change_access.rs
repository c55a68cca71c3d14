//! The command that changes API keys and access rules.

use std::sync::Arc;

use callboard_types::{
    Access, CallError,
    access::{ApiKey, Rule},
};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// An atomic batch of changes to API keys and access rules. If one change is rejected, none is applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeAccess {
    /// The changes, in order.
    pub changes: Vec<AccessChange>,
}

/// One change to API keys or access rules. This type is encoded in commands, so changing a field needs a new variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Adds an API key together with its access rules. If the key already exists, the rules are not added again,
    /// because they may have been edited since.
    AddKey {
        /// The key.
        key: ApiKey,
        /// The rules that define the key's permissions.
        rules: Vec<Rule>,
    },
    /// Revokes an API key and removes the access rules that apply only to that key.
    RevokeKey {
        /// The name of the key.
        name: String,
    },
    /// Adds a rule.
    AddRule(Rule),
    /// Removes a rule.
    RemoveRule(Rule),
}

impl ChangeAccess {
    /// Returns true if any of the rules needs command version 12.
    pub(super) fn is_extended(&self) -> bool {
        self.changes.iter().any(|change| match change {
            AccessChange::AddKey { rules, .. } => rules.iter().any(Rule::is_extended),
            AccessChange::AddRule(rule) | AccessChange::RemoveRule(rule) => rule.is_extended(),
            AccessChange::RevokeKey { .. } => false,
        })
    }

    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let mut access = Access::clone(&machine.access);
        let mut changed = false;
        for change in self.changes {
            changed |= change.run(&mut access)?;
        }
        if changed {
            machine.access = Arc::new(access);
        }
        Ok(changed)
    }
}

impl AccessChange {
    fn run(self, access: &mut Access) -> Result<bool, CallError> {
        match self {
            Self::AddKey { key, rules } => {
                let added = access.add_key(key)?;
                if added {
                    for rule in rules {
                        access.add_rule(rule)?;
                    }
                }
                Ok(added)
            }
            Self::RevokeKey { name } => Ok(access.remove_key(&name)),
            Self::AddRule(rule) => access.add_rule(rule),
            Self::RemoveRule(rule) => Ok(access.remove_rule(&rule)),
        }
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::{
        Millis,
        access::{Effect, Role},
    };

    use super::*;
    use crate::machine::command::{Command, fixtures::machine};

    fn rule(who: &str, role: Role) -> Rule {
        Rule::parse(Effect::Allow, who, role, ["shop", "", "", ""]).expect("a rule")
    }

    fn add(name: &str, byte: u8) -> AccessChange {
        let created_at = Millis(1);
        let expires_at = Millis(0);
        let key = ApiKey { name: name.into(), hash: [byte; 32], created_at, expires_at };
        AccessChange::AddKey { key, rules: vec![rule(&format!("key:{name}"), Role::Caller)] }
    }

    fn apply(machine: &mut Machine, changes: Vec<AccessChange>) -> Result<bool, CallError> {
        let applied = machine.apply(Command::ChangeAccess(ChangeAccess { changes }));
        applied.outcome.map(|()| applied.changed)
    }

    #[test]
    fn a_rejected_change_cancels_the_whole_batch() {
        let mut machine = machine();
        assert_eq!(apply(&mut machine, vec![add("web", 1)]), Ok(true));
        let before = Arc::clone(machine.access());
        let ops = AccessChange::AddRule(rule("group:ops", Role::Operator));
        apply(&mut machine, vec![ops, add("job", 2), add("web", 3)])
            .expect_err("the name is taken");
        assert!(Arc::ptr_eq(&before, machine.access()));
    }

    #[test]
    fn a_repeated_change_is_a_no_op_and_restores_no_removed_rule() {
        let mut machine = machine();
        let web = rule("key:web", Role::Caller);
        assert_eq!(apply(&mut machine, vec![add("web", 1)]), Ok(true));
        assert_eq!(apply(&mut machine, vec![AccessChange::AddRule(web.clone())]), Ok(false));
        assert_eq!(apply(&mut machine, vec![AccessChange::RemoveRule(web.clone())]), Ok(true));
        let before = Arc::clone(machine.access());
        let revoke = |name: &str| AccessChange::RevokeKey { name: name.into() };
        let again = vec![add("web", 1), AccessChange::RemoveRule(web), revoke("nobody")];
        assert_eq!(apply(&mut machine, again), Ok(false));
        assert!(
            Arc::ptr_eq(&before, machine.access()),
            "cluster views still share the same allocation"
        );
        assert_eq!(apply(&mut machine, vec![revoke("web")]), Ok(true));
        assert_eq!(machine.access().keys().count(), 0);
    }
}
