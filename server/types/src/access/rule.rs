//! Access rules. Each rule grants or denies a role to some principals for some targets.

use serde::{Deserialize, Serialize};

use super::{ANONYMOUS, CHANNEL, KEY, Part, Pattern, Principal, Target};
use crate::{
    error::{CallError, ErrorKind},
    limits,
};

/// The valid prefixes of principal names.
const KINDS: [&str; 4] = [KEY, "jwt:", "group:", "cert:"];

/// The permission that a request requires. Each RPC declares its permission in the proto files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Permission {
    /// Call actions.
    Call,
    /// Publish to channels.
    Publish,
    /// Subscribe to channels.
    Subscribe,
    /// Manage schedules and make delayed calls.
    Schedule,
    /// Register types and run their actors.
    Host,
    /// Inspect states, types, schedules, hosts and the cluster.
    View,
    /// Save, delete and restore actors, retry dead letters, drain nodes.
    Operate,
    /// Manage access, take backups, remove nodes.
    Admin,
}

/// A named set of permissions. A role is stored as its position in this enum, so add new ones at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Calls actors, and has the roles publisher, subscriber and scheduler.
    Caller,
    /// Runs actors.
    Host,
    /// Has read-only access to everything.
    Viewer,
    /// Has every permission except host and admin.
    Operator,
    /// May do everything.
    Admin,
    /// Publishes to channels.
    Publisher,
    /// Subscribes to channels.
    Subscriber,
    /// Manages schedules and makes delayed calls.
    Scheduler,
}

/// Whether a rule grants or denies its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Effect {
    /// The role is granted.
    Allow,
    /// The role's permissions are denied, regardless of other rules.
    Deny,
}

/// A rule that grants or denies a role to principals, for the targets that its patterns match.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rule {
    /// Allow or deny.
    pub effect: Effect,
    /// The principals, by name (`key:web`, `cert:*`, `anonymous`) or by group (`group:ops`).
    pub who: Pattern,
    /// The role that is granted or denied.
    pub role: Role,
    /// The system.
    pub system: Pattern,
    /// The actor type. To match a channel, write `#` before its name, as in `#bids`.
    pub actor_type: Pattern,
    /// The actor's key.
    pub key: Pattern,
    /// The pattern for the action. It applies only to calls, because other requests have no action.
    pub action: Pattern,
}

impl Permission {
    /// All permissions, for tables and tests.
    pub const ALL: [Self; 8] = [
        Self::Call,
        Self::Publish,
        Self::Subscribe,
        Self::Schedule,
        Self::Host,
        Self::View,
        Self::Operate,
        Self::Admin,
    ];
    /// The permissions of the `caller` role.
    pub const OF_CALLERS: [Self; 4] = [Self::Call, Self::Publish, Self::Subscribe, Self::Schedule];

    /// Returns the smallest role that has this permission.
    #[must_use]
    pub fn role(self) -> Role {
        match self {
            Self::Call => Role::Caller,
            Self::Publish => Role::Publisher,
            Self::Subscribe => Role::Subscriber,
            Self::Schedule => Role::Scheduler,
            Self::Host => Role::Host,
            Self::View => Role::Viewer,
            Self::Operate => Role::Operator,
            Self::Admin => Role::Admin,
        }
    }

    /// Returns the verb for permission errors: "NAME may not VERB TARGET".
    pub(super) fn verb(self) -> &'static str {
        match self {
            Self::Call => "call",
            Self::Publish => "publish to",
            Self::Subscribe => "subscribe to",
            Self::Schedule => "schedule calls to",
            Self::Host => "host",
            Self::View => "view",
            Self::Operate => "operate",
            Self::Admin => "administer",
        }
    }
}

impl Role {
    /// All roles, with the less powerful ones first.
    pub const ALL: [Self; 8] = [
        Self::Publisher,
        Self::Subscriber,
        Self::Scheduler,
        Self::Caller,
        Self::Host,
        Self::Viewer,
        Self::Operator,
        Self::Admin,
    ];

    /// Returns true if the role includes the permission.
    #[must_use]
    pub fn has(self, permission: Permission) -> bool {
        match self {
            Self::Admin => true,
            Self::Operator => !matches!(permission, Permission::Admin | Permission::Host),
            Self::Caller => Permission::OF_CALLERS.contains(&permission),
            other => permission.role() == other,
        }
    }

    /// Returns the role's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Caller => "caller",
            Self::Host => "host",
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
            Self::Publisher => "publisher",
            Self::Subscriber => "subscriber",
            Self::Scheduler => "scheduler",
        }
    }

    /// Returns the role with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }
}

impl Rule {
    /// Parses a rule whose system, type and key may contain placeholders. Empty patterns mean `*`.
    ///
    /// One form is converted: granting `caller` on a channel, limited to the action `publish`, becomes a grant of
    /// `publisher`. Likewise, the action `subscribe` becomes a grant of `subscriber`.
    ///
    /// # Errors
    /// The errors of [`literal`](Self::literal), or a placeholder is invalid or appears in the principal or action.
    pub fn parse(effect: Effect, who: &str, role: Role, on: [&str; 4]) -> Result<Self, CallError> {
        let mut rule = Self::literal(effect, who, role, on)?;
        for (field, pattern) in [("who", &rule.who), ("action", &rule.action)] {
            if pattern.looks_like_placeholder() {
                let text = format!(
                    "the `{field}` pattern cannot have a placeholder; an access rule allows placeholders only in \
                     the system, type, actor key and channel"
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", field));
            }
        }
        rule.system = rule.system.with_placeholders("system")?;
        rule.actor_type = rule.actor_type.with_placeholders("type")?;
        rule.key = rule.key.with_placeholders("key")?;
        if let Some(role) = rule.channel_role() {
            (rule.role, rule.action) = (role, Pattern::any());
        }
        Ok(rule)
    }

    /// Parses a rule whose braces are literal text. Empty patterns mean `*`.
    ///
    /// # Errors
    /// A pattern is invalid, no principal is named, or a pattern cannot be used with the role.
    pub fn literal(
        effect: Effect,
        who: &str,
        role: Role,
        on: [&str; 4],
    ) -> Result<Self, CallError> {
        let [system, actor_type, key, action] = on;
        if who.is_empty() {
            let text = "the access rule has no principal; specify a principal such as key:NAME, or * for all \
                principals";
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "who"));
        }
        let prefix = who.strip_suffix('*');
        let mut kinds = KINDS.iter();
        let has_known_kind = kinds.any(|kind| {
            who.starts_with(kind) || prefix.is_some_and(|prefix| kind.starts_with(prefix))
        });
        if who != ANONYMOUS && !has_known_kind {
            let text = format!(
                "\"{}\" is not a valid principal; use key:NAME, jwt:SUBJECT, group:GROUP, cert:NAME or \
                     {ANONYMOUS}",
                who.escape_debug()
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "who"));
        }
        let rule = Self {
            effect,
            who: Pattern::literal("who", who, limits::PRINCIPAL_BYTES_MAX)?,
            role,
            system: Pattern::literal("system", system, limits::NAME_BYTES_MAX)?,
            actor_type: Pattern::literal("type", actor_type, limits::NAME_BYTES_MAX + 1)?,
            key: Pattern::literal("key", key, limits::KEY_BYTES_MAX)?,
            action: Pattern::literal("action", action, limits::ACTION_BYTES_MAX)?,
        };
        if ![Role::Caller, Role::Scheduler].contains(&role) && rule.action != Pattern::any() {
            let text = format!(
                "the role {} cannot be limited to an action; only the roles `caller` and `scheduler` can",
                role.name()
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "action"));
        }
        let names_channels = rule.actor_type == Pattern::any() || actor_type.starts_with(CHANNEL);
        if [Role::Publisher, Role::Subscriber].contains(&role)
            && !(names_channels && rule.key == Pattern::any())
        {
            let text = format!(
                "the role {} applies only to channels; specify the channel as '#NAME' or '#PREFIX*'",
                role.name()
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "type"));
        }
        Ok(rule)
    }

    /// Returns the equivalent channel role if the rule allows only `publish` or `subscribe` on a channel.
    fn channel_role(&self) -> Option<Role> {
        let is_channel =
            self.actor_type.as_str().starts_with(CHANNEL) && self.key == Pattern::any();
        let applies = is_channel && self.effect == Effect::Allow && self.role == Role::Caller;
        let is_action = |action: &str| applies && self.action.as_str().eq_ignore_ascii_case(action);
        is_action("publish")
            .then_some(Role::Publisher)
            .or(is_action("subscribe").then_some(Role::Subscriber))
    }

    /// Returns true if only [`literal`](Self::literal) can recreate this rule from its text, because
    /// [`parse`](Self::parse) would produce a different rule.
    #[must_use]
    pub fn is_literal(&self) -> bool {
        let patterns = [&self.who, &self.system, &self.actor_type, &self.key, &self.action];
        patterns.into_iter().any(Pattern::looks_like_placeholder) || self.channel_role().is_some()
    }

    /// Returns true if the access rule uses a feature that requires Raft command version 12 or later.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        let patterns = [&self.system, &self.actor_type, &self.key];
        [Role::Publisher, Role::Subscriber, Role::Scheduler].contains(&self.role)
            || patterns.into_iter().any(Pattern::has_placeholders)
    }

    /// Formats the rule as one human-readable line.
    #[must_use]
    pub fn line(&self) -> String {
        let effect = match self.effect {
            Effect::Allow => "allow",
            Effect::Deny => "deny",
        };
        let escape = |pattern: &Pattern| pattern.to_string().escape_debug().to_string();
        let mut line = format!(
            "{effect} {} {} {}/{}/{}",
            escape(&self.who),
            self.role.name(),
            escape(&self.system),
            escape(&self.actor_type),
            escape(&self.key)
        );
        if self.action != Pattern::any() {
            line.push_str(&format!(" {}", escape(&self.action)));
        }
        line
    }

    /// Returns true if this is an allow rule that matches anything in the system, or a deny rule that matches the whole
    /// system.
    pub(super) fn applies_to_system(
        &self,
        caller: &Principal,
        permission: Permission,
        system: &str,
    ) -> bool {
        let rest = [&self.actor_type, &self.key, &self.action];
        let fits =
            self.effect == Effect::Allow || rest.into_iter().all(|one| *one == Pattern::any());
        fits && self.role.has(permission)
            && self.matches_part(&self.system, Part::One(system), caller)
    }

    /// Returns true if the rule applies to this request. An allow rule must match the whole target; a deny rule may
    /// match any part of it.
    pub(super) fn applies_to(
        &self,
        caller: &Principal,
        permission: Permission,
        target: &Target<'_>,
    ) -> bool {
        self.role.has(permission)
            && self
                .parts(target)
                .into_iter()
                .all(|(pattern, part)| self.matches_part(pattern, part, caller))
    }

    /// Returns true if this is an allow rule that matches any part of the target, or a deny rule that matches all of it.
    pub(super) fn decides_part(
        &self,
        caller: &Principal,
        permission: Permission,
        target: &Target<'_>,
    ) -> bool {
        let matches = |(pattern, part): (&Pattern, Part<'_>)| match (self.effect, part) {
            (Effect::Allow, Part::All(_)) | (Effect::Deny, Part::One(_)) => {
                pattern.overlaps(part, caller)
            }
            _ => pattern.covers(part, caller),
        };
        self.role.has(permission) && self.parts(target).into_iter().all(matches)
    }

    /// Returns an explanation if the caller has no usable value for one of this rule's placeholders. Returns `None` if
    /// the rule could not apply to this request anyway.
    pub(super) fn unresolved(&self, caller: &Principal, target: &Target<'_>) -> Option<String> {
        let parts = self.parts(target);
        let could_apply = parts.iter().all(|(pattern, part)| pattern.overlaps(*part, caller));
        let cause = parts.iter().find_map(|(pattern, _)| pattern.unresolved(caller));
        let effect = match self.effect {
            Effect::Allow => "does not match",
            Effect::Deny => "denies every value",
        };
        let cause = cause.filter(|_| could_apply)?;
        Some(format!("the rule `{}` {effect}, because {cause}", self.line()))
    }

    fn parts<'a>(&self, target: &Target<'a>) -> [(&Pattern, Part<'a>); 4] {
        [
            (&self.system, target.system),
            (&self.actor_type, target.actor_type),
            (&self.key, target.key),
            (&self.action, target.action),
        ]
    }

    fn matches_part(&self, pattern: &Pattern, part: Part<'_>, caller: &Principal) -> bool {
        match self.effect {
            Effect::Allow => pattern.covers(part, caller),
            Effect::Deny => pattern.overlaps(part, caller),
        }
    }
}
