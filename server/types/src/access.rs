//! Authorization: the cluster's replicated API keys and access rules, and the only code that evaluates them.
//!
//! Requests are denied by default, and a deny rule takes precedence over every allow rule. This module does not depend
//! on how a caller authenticated.

mod advice;
mod claims;
mod connectors;
mod pattern;
mod rule;
mod target;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{
    actor_id::check_name,
    clock::Millis,
    error::{CallError, ErrorKind},
    limits,
};

pub use claims::{Claim, Claims};
pub use connectors::is_connector_type;
pub use pattern::Pattern;
pub(crate) use pattern::values as placeholder_values;
pub use rule::{Effect, Permission, Role, Rule};
pub use target::{OwnedTarget, Part, Target};

/// The principal name of callers that present no credentials.
pub const ANONYMOUS: &str = "anonymous";
/// The metadata entry that names the external principal behind a call. For a call from another actor, this is the
/// principal that started the call chain. Only nodes set this entry.
pub const PRINCIPAL_ENTRY: &str = "callboard-principal";
/// The prefix of the principal name of a caller that uses an API key.
pub const KEY: &str = "key:";
/// The character that marks a channel in access rules. The rules treat the channel `bids` as the type `#bids`.
pub const CHANNEL: char = '#';

/// The SHA-256 hash of an API key. The key itself is never stored.
pub type KeyHash = [u8; 32];

/// A stored API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// The key's name. Callers that present the key have the principal name `key:NAME`.
    pub name: String,
    /// The hash against which presented keys are checked.
    pub hash: KeyHash,
    /// The creation time.
    pub created_at: Millis,
    /// The expiry time, or 0 if the key never expires.
    pub expires_at: Millis,
}

/// The API keys and access rules. The replicated state machine and the cluster views share one instance until an API
/// key or a rule changes.
#[derive(Clone, Debug, Default)]
pub struct Access {
    keys: BTreeMap<Arc<str>, ApiKey>,
    rules: BTreeSet<Arc<Rule>>,
    /// The principal of each API key, built in advance so that calls can share it.
    principals: HashMap<KeyHash, Arc<Principal>>,
    /// The rules for one principal or group, indexed by its name.
    exact: HashMap<String, Vec<Arc<Rule>>>,
    /// The rules that match principals by a name prefix.
    by_prefix: Vec<Arc<Rule>>,
}

/// The originator of a request.
#[derive(Clone, Debug)]
pub enum Caller {
    /// A caller that may do everything: the node has no authentication, or made the request itself.
    Trusted,
    /// A principal that may do only what the rules allow.
    Known(Arc<Principal>),
}

/// An authenticated identity, or [`ANONYMOUS`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Principal {
    /// The name that rules match and actors see: `key:web`, `cert:spiffe://shop/cart`, `jwt:alice`.
    pub name: String,
    /// Groups, as `group:NAME`.
    pub groups: Arc<[String]>,
    /// The claims of its token, for placeholders in rules.
    pub claims: Arc<Claims>,
    /// The hash of the API key that the caller presented, for checking whether it was revoked.
    pub key: Option<KeyHash>,
    /// The expiry time of the credentials, or 0 if they never expire.
    pub expires_at: Millis,
    /// True if the caller used the admin key from the node's settings. That caller may do everything, so that broken
    /// access rules can always be fixed.
    pub is_root: bool,
}

/// The result of evaluating the rules for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// True if the request is allowed.
    pub allowed: bool,
    /// The deciding rule. `None` if no rule matches the request, or the caller needs no rule.
    pub by: Option<Arc<Rule>>,
}

// === impl Caller ===

impl Caller {
    /// Returns a caller without credentials.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::Known(Arc::new(Principal { name: ANONYMOUS.into(), ..Principal::default() }))
    }

    /// Returns true if the access rules apply to this caller.
    #[must_use]
    pub fn is_subject_to_rules(&self) -> bool {
        matches!(self, Self::Known(principal) if !principal.is_root)
    }

    /// Returns the name that actors see. It is empty for anonymous and trusted callers.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Known(principal) if principal.name != ANONYMOUS => &principal.name,
            Self::Known(_) | Self::Trusted => "",
        }
    }
}

// === impl Access ===

impl Access {
    /// Returns true if both have the same rules, whatever their API keys.
    #[must_use]
    pub fn has_same_rules(&self, other: &Self) -> bool {
        self.rules == other.rules
    }

    /// Builds the value from the lists of API keys and access rules that a snapshot stores.
    #[must_use]
    pub fn new(keys: Vec<ApiKey>, rules: Vec<Rule>) -> Self {
        let mut access = Self::default();
        for key in keys {
            access.put_key(key);
        }
        access.rules = rules.into_iter().map(Arc::new).collect();
        access.index();
        access
    }

    /// Returns the API keys, sorted by name.
    pub fn keys(&self) -> impl Iterator<Item = &ApiKey> {
        self.keys.values()
    }

    /// Returns the rules in their sort order.
    pub fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        self.rules.iter()
    }

    /// Adds an API key. Returns false if the same key already exists.
    ///
    /// # Errors
    /// The name is invalid, another key or a rule already uses the name, or there are too many keys.
    pub fn add_key(&mut self, key: ApiKey) -> Result<bool, CallError> {
        check_name("key", &key.name)?;
        if let Some(there) = self.keys.get(key.name.as_str()) {
            if there.hash == key.hash {
                return Ok(false);
            }
            let text = format!(
                "an API key named {} already exists; revoke it first, or choose another name",
                key.name
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "name"));
        }
        let principal = format!("{KEY}{}", key.name);
        if self.exact.contains_key(&principal) {
            let text = format!(
                "access rules for {principal} already exist, and the new API key would inherit them; remove those rules \
                 first, or choose another name for the key"
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "name"));
        }
        if self.keys.len() >= limits::API_KEYS_MAX {
            return Err(too_many("API keys", limits::API_KEYS_MAX));
        }
        self.put_key(key);
        Ok(true)
    }

    fn put_key(&mut self, key: ApiKey) {
        let name = format!("{KEY}{}", key.name);
        let expires_at = key.expires_at;
        let holder = Principal { name, key: Some(key.hash), expires_at, ..Principal::default() };
        self.principals.insert(key.hash, Arc::new(holder));
        self.keys.insert(key.name.as_str().into(), key);
    }

    /// Removes an API key and the access rules that name exactly that key. Returns false if the key does not exist.
    pub fn remove_key(&mut self, name: &str) -> bool {
        let Some(key) = self.keys.remove(name) else { return false };
        self.principals.remove(&key.hash);
        let principal = format!("{KEY}{name}");
        self.rules.retain(|rule| rule.who.as_str() != principal);
        self.index();
        true
    }

    /// Adds an access rule. Returns false if the rule already exists.
    ///
    /// # Errors
    /// There are too many rules.
    pub fn add_rule(&mut self, rule: Rule) -> Result<bool, CallError> {
        if self.rules.contains(&rule) {
            return Ok(false);
        }
        if self.rules.len() >= limits::ACCESS_RULES_MAX {
            return Err(too_many("rules", limits::ACCESS_RULES_MAX));
        }
        self.rules.insert(Arc::new(rule));
        self.index();
        Ok(true)
    }

    /// Removes an access rule. Returns false if the rule does not exist.
    pub fn remove_rule(&mut self, rule: &Rule) -> bool {
        let removed = self.rules.remove(rule);
        self.index();
        removed
    }

    fn index(&mut self) {
        self.exact.clear();
        self.by_prefix.clear();
        for rule in &self.rules {
            match rule.who.stem() {
                Some(_) => self.by_prefix.push(Arc::clone(rule)),
                None => {
                    let principal = rule.who.as_str().to_owned();
                    self.exact.entry(principal).or_default().push(Arc::clone(rule));
                }
            }
        }
    }

    /// Returns the principal of the API key with this hash.
    #[must_use]
    pub fn principal_for_key(&self, hash: &KeyHash) -> Option<Arc<Principal>> {
        self.principals.get(hash).cloned()
    }

    /// Checks that the caller's credentials have not expired or been revoked.
    ///
    /// # Errors
    /// `Unauthenticated`.
    pub fn check_credentials(&self, caller: &Caller, now: Millis) -> Result<(), CallError> {
        let Caller::Known(principal) = caller else { return Ok(()) };
        let text = if principal.key.is_some_and(|hash| !self.principals.contains_key(&hash)) {
            "the API key was revoked"
        } else if principal.expires_at.0 != 0 && principal.expires_at <= now {
            "the credentials have expired"
        } else {
            return Ok(());
        };
        let error = CallError::new(ErrorKind::Unauthenticated, format!("{text}; nothing was run"));
        Err(error.with("principal", &principal.name))
    }

    fn rules_for<'a>(&'a self, caller: &'a Principal) -> impl Iterator<Item = &'a Arc<Rule>> {
        let names = || std::iter::once(&caller.name).chain(caller.groups.iter());
        let exact = names().filter_map(|name| self.exact.get(name)).flatten();
        // An allow rule for "*" applies only to authenticated callers. A deny rule for "*" also applies to anonymous
        // callers.
        let is_meant = |rule: &Rule| caller.name != ANONYMOUS || rule.effect == Effect::Deny;
        let fits = move |rule: &&Arc<Rule>| {
            is_meant(rule) && names().any(|name| rule.who.matches(name, caller))
        };
        exact.chain(self.by_prefix.iter().filter(fits))
    }

    /// Decides whether a caller has a permission for a target, and returns the deciding rule too.
    #[must_use]
    pub fn decide(&self, caller: &Caller, permission: Permission, target: &Target<'_>) -> Decision {
        let Caller::Known(principal) = caller else { return Decision { allowed: true, by: None } };
        if principal.is_root {
            return Decision { allowed: true, by: None };
        }
        if connectors::is_for_connector_processes(permission, target) {
            let hosts = self.decide(caller, Permission::Host, &Target::system(connectors::SYSTEM));
            if !hosts.allowed {
                return hosts;
            }
        }
        let mut allows = None;
        for rule in
            self.rules_for(principal).filter(|rule| rule.applies_to(principal, permission, target))
        {
            match rule.effect {
                Effect::Deny => return Decision { allowed: false, by: Some(Arc::clone(rule)) },
                Effect::Allow if connectors::is_too_broad(rule, permission, target) => {}
                Effect::Allow => allows = allows.or(Some(rule)),
            }
        }
        Decision { allowed: allows.is_some(), by: allows.cloned() }
    }

    /// Returns an explanation if a rule for this request has a placeholder that cannot be filled in, for example
    /// because the caller's token lacks the claim. Only the first such rule is explained.
    #[must_use]
    pub fn unresolved(
        &self,
        caller: &Caller,
        permission: Permission,
        target: &Target<'_>,
    ) -> Option<String> {
        let Caller::Known(principal) = caller else { return None };
        let mut rules = self.rules_for(principal).filter(|rule| rule.role.has(permission));
        rules.find_map(|rule| rule.unresolved(principal, target))
    }

    /// Checks that a caller has a permission for a target.
    ///
    /// # Errors
    /// `PermissionDenied`, naming the missing role and how to grant it. The error does not reveal whether the target
    /// exists.
    pub fn check(
        &self,
        caller: &Caller,
        permission: Permission,
        target: &Target<'_>,
    ) -> Result<(), CallError> {
        let Caller::Known(principal) = caller else { return Ok(()) };
        let decision = self.decide(caller, permission, target);
        if decision.allowed {
            return Ok(());
        }
        if principal.name == ANONYMOUS {
            return Err(missing_credentials());
        }
        let name = principal.name.escape_debug();
        let role = permission.role().name();
        let reason = match decision.by {
            Some(_) => "a deny rule forbids it".to_owned(),
            None if connectors::is_for_connector_processes(permission, target) => format!(
                "this type is reserved for connector processes, which need the roles host, caller and viewer both \
                 in this system and in the system {}",
                connectors::SYSTEM
            ),
            None => match advice::command(&principal.name, permission.role(), target) {
                Some(command) => format!("an admin can grant the role: {command}"),
                None => "an admin can grant the role with `callboard access allow`".to_owned(),
            },
        };
        let text =
            format!("{name} may not {} {target}; nothing was run: {reason}", permission.verb());
        let error = CallError::new(ErrorKind::PermissionDenied, text).with("role", role);
        Err(error.with("principal", name))
    }

    /// Returns true if the caller has any role for any target.
    #[must_use]
    pub fn has_any(&self, caller: &Caller) -> bool {
        Permission::ALL.into_iter().any(|permission| self.has_somewhere(caller, permission))
    }

    /// Returns true if the caller has the permission for anything in a system.
    ///
    /// Check this before looking up a name from a request. Otherwise a caller without access could learn what exists in
    /// the system, or create something there.
    #[must_use]
    pub fn has_within(&self, caller: &Caller, permission: Permission, system: &str) -> bool {
        let Caller::Known(principal) = caller else { return true };
        let has_rule = |effect| {
            let mut rules = self.rules_for(principal).filter(|rule| rule.effect == effect);
            rules.any(|rule| rule.applies_to_system(principal, permission, system))
        };
        principal.is_root || (has_rule(Effect::Allow) && !has_rule(Effect::Deny))
    }

    /// Returns true if an allow rule grants the permission for any part of the target, and no deny rule covers all of it.
    /// A query makes this check first, and then checks each actor that it reads.
    #[must_use]
    pub fn has_part(&self, caller: &Caller, permission: Permission, target: &Target<'_>) -> bool {
        let Caller::Known(principal) = caller else { return true };
        let exists = |effect| {
            let mut rules = self.rules_for(principal).filter(|rule| rule.effect == effect);
            rules.any(|rule| rule.decides_part(principal, permission, target))
        };
        principal.is_root || (exists(Effect::Allow) && !exists(Effect::Deny))
    }

    /// Returns true if the caller has the permission for at least one target. The handler checks the request's actual
    /// target later.
    #[must_use]
    pub fn has_somewhere(&self, caller: &Caller, permission: Permission) -> bool {
        let Caller::Known(principal) = caller else { return true };
        principal.is_root
            || self
                .rules_for(principal)
                .any(|rule| rule.effect == Effect::Allow && rule.role.has(permission))
    }
}

impl PartialEq for Access {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys && self.rules == other.rules
    }
}

impl Eq for Access {}

/// Returns the error for a request that needs credentials and has none.
#[must_use]
pub fn missing_credentials() -> CallError {
    let text = "this node requires authentication, and the request has no credentials; nothing was run. Send an API \
        key or a token in the header `authorization: Bearer ...`, or connect with a client certificate. The command \
        line and the SDKs read the API key or token from CALLBOARD_TOKEN";
    CallError::new(ErrorKind::Unauthenticated, text)
}

/// Returns the error for a request to a node whose API keys and rules may be out of date.
#[must_use]
pub fn stale_rules() -> CallError {
    let text = "this node cannot reach a majority of the cluster, so its API keys and access rules may be out of \
        date; nothing was run. Retry the request, at another node if possible";
    CallError::new(ErrorKind::LeaseLost, text)
}

fn too_many(what: &str, max: usize) -> CallError {
    let text = format!("the cluster has reached its limit of {max} {what}; remove some first");
    CallError::new(ErrorKind::QuotaExceeded, text).with("limit", max)
}

#[cfg(test)]
mod tests;
