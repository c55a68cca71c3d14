//! The authenticated caller of one request, and the permission checks that its handler makes.

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use callboard_types::{
    Access, CallError, Caller, Lease, Permission, Target, Tick,
    access::{OwnedTarget, Principal, stale_rules},
};
use parking_lot::Mutex;

use super::{AUDIT, AccessRules, RuleChanges, method_permissions::Method};
use crate::metrics::REQUESTS_DENIED;

/// The maximum number of targets named in one audit record. Further targets are only counted.
const AUDITED_TARGETS_MAX: usize = 20;

/// The caller of a request, and the permission that its method needs.
#[derive(Clone, Debug)]
pub struct AuthContext {
    /// The caller.
    pub caller: Caller,
    /// The permission that the caller needs for each target of the request.
    pub needs: Permission,
    /// The path of the method; empty if authentication is off.
    pub(super) method: &'static str,
    /// The targets that the handler has checked. They are recorded only for streams and administrative methods.
    checked: Option<Arc<Mutex<CheckedTargets>>>,
    /// The access rules that apply to the caller. `None` counts as having no rules, which denies all but trusted
    /// callers.
    rules: Option<AccessRules>,
}

/// The targets that a request's handler has checked.
#[derive(Debug, Default)]
struct CheckedTargets {
    /// The permissions that the caller must keep while its stream is open.
    held: BTreeSet<(Permission, OwnedTarget)>,
    /// The targets of an administrative request, for the audit log.
    audited: Vec<String>,
    /// The number of targets that were left out of `audited`.
    omitted: usize,
}

impl AuthContext {
    /// A context that passes every check. It is used for the node's own requests, and for all callers if authentication
    /// is off.
    pub const TRUSTED: Self = Self {
        caller: Caller::Trusted,
        needs: Permission::Admin,
        method: "",
        checked: None,
        rules: None,
    };

    /// Creates the context of a caller that was authenticated elsewhere.
    #[must_use]
    pub fn new(caller: Caller, needs: Permission, rules: AccessRules) -> Self {
        Self { caller, needs, method: "", checked: Some(Arc::default()), rules: Some(rules) }
    }

    pub(super) fn of_method(
        caller: Caller,
        needs: Permission,
        method: Method,
        rules: &AccessRules,
    ) -> Self {
        let checked = (method.streams || method.is_administrative()).then(Arc::default);
        let rules = matches!(caller, Caller::Known(_)).then(|| rules.clone());
        Self { caller, needs, method: method.path, checked, rules }
    }

    /// Returns the context of a request. If no auth layer has processed the request, every check fails.
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        let context = request.extensions().get::<Self>().cloned();
        context.unwrap_or_else(|| Self { caller: Caller::anonymous(), ..Self::TRUSTED })
    }

    /// Returns a copy of the context that checks a different permission.
    #[must_use]
    pub fn needing(&self, needs: Permission) -> Self {
        Self { needs, ..self.clone() }
    }

    /// Returns the context that a request of another principal would have. The caller must check that this is allowed.
    /// With authentication off, every principal stays trusted.
    #[must_use]
    pub fn acting_as(&self, principal: Arc<Principal>) -> Self {
        match self.caller {
            Caller::Known(_) => {
                Self { caller: Caller::Known(principal), checked: None, ..self.clone() }
            }
            Caller::Trusted => self.clone(),
        }
    }

    /// Writes to the audit log that the caller acts as another principal.
    pub fn audit_acting_as(&self, other: &str, target: &Target<'_>) {
        let principal = self.caller.name();
        let about = format!("{target} as {other}");
        tracing::info!(target: AUDIT, outcome = "ok", principal, method = self.method, about);
    }

    /// Starts to watch the access rules that apply to the caller.
    #[must_use]
    pub fn rule_changes(&self) -> RuleChanges {
        RuleChanges::new(self.rules.as_ref())
    }

    /// Checks that the caller has the method's permission for this target.
    ///
    /// # Errors
    /// `PermissionDenied`, or `Unauthenticated` for an anonymous caller.
    pub fn check(&self, target: &Target<'_>) -> Result<(), CallError> {
        self.check_for(self.needs, target)
    }

    /// Checks that the caller has a permission for this target.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_for(&self, needs: Permission, target: &Target<'_>) -> Result<(), CallError> {
        self.check_as(needs, target, || target.to_string())
    }

    /// Checks the method's permission for the whole cluster. The audit log names `subject`, such as an API key or a
    /// node.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_cluster(&self, subject: &str) -> Result<(), CallError> {
        self.check_as(self.needs, &Target::CLUSTER, || subject.to_owned())
    }

    fn check_as(
        &self,
        needs: Permission,
        target: &Target<'_>,
        about: impl Fn() -> String,
    ) -> Result<(), CallError> {
        let checked = self.with_rules(|access| access.check(&self.caller, needs, target));
        match &checked {
            Ok(()) if matches!(needs, Permission::Operate | Permission::Admin) => self.note(about),
            Ok(()) => {}
            Err(error) => self.audit_refusal(needs, &about(), error),
        }
        checked
    }

    /// Writes a refusal to the audit log, and counts it.
    pub fn audit_refusal(&self, needs: Permission, about: &str, error: &CallError) {
        let principal = self.caller.name();
        let method = self.method;
        let reason = error.reason();
        ::metrics::counter!(REQUESTS_DENIED, "reason" => error.kind.reason()).increment(1);
        tracing::info!(target: AUDIT, outcome = "denied", principal, method, reason, about, ?needs);
    }

    /// Adds a target to the request's audit record.
    pub fn note(&self, about: impl FnOnce() -> String) {
        let Some(checked) = &self.checked else { return };
        let mut checked = checked.lock();
        if checked.audited.len() >= AUDITED_TARGETS_MAX {
            checked.omitted += 1;
            return;
        }
        let target = about();
        if !checked.audited.contains(&target) {
            checked.audited.push(target);
        }
    }

    /// Returns the targets of an administrative request, formatted for its audit record.
    #[must_use]
    pub fn audited(&self) -> String {
        let Some(checked) = &self.checked else { return String::new() };
        let checked = checked.lock();
        match (checked.audited.join(", "), checked.omitted) {
            (named, 0) => named,
            (named, omitted) => format!("{named} and {omitted} more"),
        }
    }

    /// Checks that the caller has the method's permission for anything in a system.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_within(&self, system: &str) -> Result<(), CallError> {
        if self.may_within(self.needs, system) {
            return Ok(());
        }
        self.check(&Target::system(system))
    }

    /// Checks the method's permission for a target, and ends the request's stream when the caller loses that
    /// permission.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_and_watch(&self, target: &Target<'_>) -> Result<(), CallError> {
        self.check(target)?;
        if let Some(checked) = &self.checked {
            checked.lock().held.insert((self.needs, target.into()));
        }
        Ok(())
    }

    /// Repeats the checks that [`check_and_watch`](Self::check_and_watch) recorded.
    pub(super) fn recheck_watched(&self) -> Result<(), CallError> {
        let held = self.checked.as_ref().map(|checked| checked.lock().held.clone());
        let mut checks = held.iter().flatten();
        checks.try_for_each(|(needs, target)| self.check_for(*needs, &target.get()))
    }

    /// Returns true if the caller has the method's permission for this target. Listings use it to filter their results.
    #[must_use]
    pub fn sees(&self, target: &Target<'_>) -> bool {
        self.may(self.needs, target)
    }

    /// Returns true if the caller has a permission for this target. Nothing is logged.
    #[must_use]
    pub fn may(&self, permission: Permission, target: &Target<'_>) -> bool {
        self.with_rules(|access| access.decide(&self.caller, permission, target).allowed)
    }

    /// Returns true if the caller may have a permission for some part of this target. Nothing is logged.
    #[must_use]
    pub fn may_in_part(&self, permission: Permission, target: &Target<'_>) -> bool {
        self.with_rules(|access| access.has_part(&self.caller, permission, target))
    }

    /// Returns true if the caller has a permission for anything in the system. Nothing is logged.
    #[must_use]
    pub fn may_within(&self, permission: Permission, system: &str) -> bool {
        self.with_rules(|access| access.has_within(&self.caller, permission, system))
    }

    /// Checks that the access rules are recent enough to authorise the caller.
    ///
    /// # Errors
    /// `LeaseLost` if the node's lease has expired, or if the rules come from an older cluster view than the lease
    /// requires.
    pub fn check_rules_current(&self, lease: &Lease, now: Tick) -> Result<(), CallError> {
        let view_version = || self.rules.as_ref().map_or(0, AccessRules::view_version);
        if self.caller.is_subject_to_rules() && !lease.is_valid_for(now, view_version()) {
            return Err(stale_rules());
        }
        Ok(())
    }

    fn with_rules<T>(&self, check: impl FnOnce(&Access) -> T) -> T {
        static NO_RULES: LazyLock<Access> = LazyLock::new(Access::default);
        match &self.rules {
            Some(rules) => rules.with(|access| check(access)),
            None => check(&NO_RULES),
        }
    }
}
