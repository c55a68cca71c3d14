//! The command that changes a system's quota.

use std::sync::Arc;

use callboard_types::{Amounts, CallError, Quotas, actor_id::check_name};
use serde::{Deserialize, Serialize};

use crate::machine::{Machine, SYSTEMS_MAX, limit_reached};

/// Sets or removes the quota of a system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeQuota {
    /// The name of the system. The system does not have to exist yet.
    pub system: String,
    /// The system's limits. `None` removes the quota.
    pub limits: Option<Amounts>,
}

impl ChangeQuota {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        check_name("system", &self.system)?;
        let current = machine.quotas.get(self.system.as_str());
        if current == self.limits.as_ref() {
            return Ok(false);
        }
        if current.is_none() && machine.quotas.len() >= SYSTEMS_MAX {
            return Err(limit_reached("quotas", SYSTEMS_MAX));
        }
        let mut quotas = Quotas::clone(&machine.quotas);
        match self.limits {
            Some(limits) => quotas.insert(self.system.into(), limits),
            None => quotas.remove(self.system.as_str()),
        };
        machine.quotas = Arc::new(quotas);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{Command, fixtures::machine};

    #[test]
    fn a_quota_replaces_the_previous_one_and_is_shared_while_unchanged() {
        let mut machine = machine();
        let mut change = |system: &str, actors: Option<u64>| {
            let limits = actors.map(|most| Amounts { actors: Some(most), ..Amounts::default() });
            let applied =
                machine.apply(Command::ChangeQuota(ChangeQuota { system: system.into(), limits }));
            (applied.outcome.map(|()| applied.changed), Arc::clone(machine.quotas()))
        };
        assert_eq!(change("shop", None).0, Ok(false));
        assert_eq!(change("shop", Some(5)).0, Ok(true));
        let (changed, quotas) = change("shop", Some(7));
        assert_eq!((changed, quotas["shop"].actors), (Ok(true), Some(7)));
        let (changed, again) = change("shop", Some(7));
        assert!(
            changed == Ok(false) && Arc::ptr_eq(&quotas, &again),
            "cluster views still share the same allocation"
        );
        change("a/b", Some(1)).0.expect_err("a slash in a name");
        let (changed, quotas) = change("shop", None);
        assert_eq!((changed, quotas.len()), (Ok(true), 0));
    }
}
