//! `callboard access allow|deny|remove|rules`: adds, removes and lists access rules.

use callboard_proto::control::v1::{
    self as control, AddRuleRequest, ListRulesRequest, RemoveRuleRequest,
};
use callboard_types::access::{self, Effect};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use super::{
    review::{self, Change},
    scope::Scope,
};
use crate::{
    args::Global,
    failure::Failure,
    output::{Confirmation, Printable},
    shell::word,
};

/// The wildcard, which matches any suffix of a name.
const ANY: &str = "*";

/// A role: a named set of permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// Can call actors; includes the publisher, subscriber and scheduler roles
    Caller,
    /// Can publish to channels
    Publisher,
    /// Can subscribe to channels
    Subscriber,
    /// Can manage schedules and make delayed calls
    Scheduler,
    /// Can register types and run their actors
    Host,
    /// Can view state, types, schedules, hosts and the cluster
    Viewer,
    /// Includes the caller and viewer roles; can also manage actors, retry dead letters and drain nodes
    Operator,
    /// Has all permissions
    Admin,
}

/// The arguments that define a rule: principal, role and scope.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard access allow key:web caller Bank\n  \
    callboard access allow 'jwt:*' caller 'Cart/{subject}'\n  \
    callboard access allow 'jwt:*' subscriber '#org-{claim:org_id}'\n  \
    callboard access allow 'cert:*' host --everywhere\n  \
    callboard access deny group:trainees caller 'Bank/vip-*' --action withdraw --system shop")]
pub(crate) struct RuleArgs {
    /// Principal that the rule applies to: key:NAME (an API key), cert:NAME, jwt:SUBJECT, group:NAME or anonymous. A
    /// trailing * matches any suffix
    #[arg(value_name = "WHO")]
    who: String,

    /// Role to grant or deny
    #[arg(value_enum, value_name = "ROLE")]
    role: Role,

    /// Actors or channels that the rule applies to: TYPE, TYPE/KEY or #CHANNEL. A trailing * matches any suffix. The
    /// placeholder {subject} matches the caller's name, and {claim:NAME} matches a claim in the caller's token.
    /// Default: the whole system
    #[arg(value_name = "TYPE/KEY")]
    on: Option<Scope>,

    #[command(flatten)]
    more: ScopeArgs,
}

/// Flags that further define the scope of a rule.
#[derive(Args)]
pub(crate) struct ScopeArgs {
    /// Limit the rule to this action (caller and scheduler roles only)
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    action: String,

    /// Apply the rule to all systems and to the cluster itself
    #[arg(long, conflicts_with = "on")]
    everywhere: bool,

    /// Treat {subject} and {claim:NAME} as literal text, not as placeholders
    #[arg(long)]
    literal: bool,
}

/// The subcommands of `callboard access remove`.
#[derive(Subcommand)]
pub(crate) enum RemoveCommand {
    /// Remove a rule created by `callboard access allow`
    Allow(RuleArgs),
    /// Remove a rule created by `callboard access deny`
    Deny(RuleArgs),
}

/// A rule in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rule {
    effect: &'static str,
    who: String,
    role: &'static str,
    system: String,
    r#type: String,
    key: String,
    action: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    literal: bool,
}

// === impl Role ===

impl From<Role> for control::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Caller => Self::Caller,
            Role::Publisher => Self::Publisher,
            Role::Subscriber => Self::Subscriber,
            Role::Scheduler => Self::Scheduler,
            Role::Host => Self::Host,
            Role::Viewer => Self::Viewer,
            Role::Operator => Self::Operator,
            Role::Admin => Self::Admin,
        }
    }
}

// === impl ScopeArgs ===

impl ScopeArgs {
    /// Builds an allow rule for `role` in the scope `on`. The caller fills in the principal.
    pub(crate) fn rule(&self, global: &Global, role: Role, on: Option<&Scope>) -> control::Rule {
        let (actor_type, key) = on.map_or((ANY, ""), |on| on.parts(self.literal));
        if let Some(warning) = on.and_then(Scope::placeholder_warning).filter(|_| !self.literal) {
            global.reporter().warn(&warning);
        }
        control::Rule {
            deny: false,
            who: String::new(),
            role: control::Role::from(role).into(),
            system: if self.everywhere { ANY.to_owned() } else { global.system.clone() },
            r#type: actor_type.to_owned(),
            key: key.to_owned(),
            action: self.action.clone(),
            literal: self.literal,
        }
    }
}

// === impl RuleArgs ===

impl RuleArgs {
    fn rule(self, global: &Global, deny: bool) -> control::Rule {
        let rule = self.more.rule(global, self.role, self.on.as_ref());
        control::Rule { deny, who: self.who, ..rule }
    }

    /// Adds the rule.
    pub(super) async fn add(self, global: &Global, deny: bool) -> Result<(), Failure> {
        let rule = self.rule(global, deny);
        let connection = global.connect().await?;
        let warning = review::warning(&connection, Change::AddRule(&rule)).await;
        let request = AddRuleRequest { rule: Some(rule.clone()) };
        connection.call(connection.access().add_rule(request)).await?;
        report(global, "added", rule, warning)
    }

    async fn remove(self, global: &Global, deny: bool) -> Result<(), Failure> {
        let rule = self.rule(global, deny);
        let connection = global.connect().await?;
        let warning = review::warning(&connection, Change::RemoveRule(&rule)).await;
        let request = RemoveRuleRequest { rule: Some(rule.clone()) };
        connection.call(connection.access().remove_rule(request)).await?;
        report(global, "removed", rule, warning)
    }
}

fn report(
    global: &Global,
    action: &'static str,
    rule: control::Rule,
    warning: Option<String>,
) -> Result<(), Failure> {
    let name = Rule::from(rule).name();
    global.reporter().note(&format!("{action} the rule: {name}"));
    if let Some(warning) = warning {
        global.reporter().warn(&warning);
    }
    global.confirm(&Confirmation::new(action, "rule", &name))
}

// === impl RemoveCommand ===

impl RemoveCommand {
    /// Removes the rule.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Allow(args) => args.remove(global, false).await,
            Self::Deny(args) => args.remove(global, true).await,
        }
    }
}

// === impl Rule ===

impl From<control::Rule> for Rule {
    fn from(rule: control::Rule) -> Self {
        let role = match rule.role() {
            control::Role::Unspecified => "unknown",
            control::Role::Caller => "caller",
            control::Role::Publisher => "publisher",
            control::Role::Subscriber => "subscriber",
            control::Role::Scheduler => "scheduler",
            control::Role::Host => "host",
            control::Role::Viewer => "viewer",
            control::Role::Operator => "operator",
            control::Role::Admin => "admin",
        };
        let pattern = |text: String| if text.is_empty() { ANY.to_owned() } else { text };
        Self {
            effect: if rule.deny { "deny" } else { "allow" },
            who: rule.who,
            role,
            system: pattern(rule.system),
            r#type: pattern(rule.r#type),
            key: pattern(rule.key),
            action: pattern(rule.action),
            literal: rule.literal,
        }
    }
}

impl Printable for Rule {
    const KIND: &'static str = "AccessRule";
    const COLUMNS: &'static [&'static str] =
        &["EFFECT", "WHO", "ROLE", "SYSTEM", "TYPE", "KEY", "ACTION"];

    fn cells(&self) -> Vec<String> {
        let texts =
            [self.who.as_str(), self.role, &self.system, &self.r#type, &self.key, &self.action];
        let cells = texts.into_iter().map(|text| text.escape_debug().to_string());
        let effect = format!("{}{}", self.effect, if self.literal { " (literal)" } else { "" });
        std::iter::once(effect).chain(cells).collect()
    }

    /// Returns the arguments that remove this rule when passed to `callboard access remove`.
    fn name(&self) -> String {
        let mut name = format!("{} {} {}", self.effect, word(&self.who), self.role);
        match (self.system.as_str(), self.r#type.as_str(), self.key.as_str()) {
            (ANY, ANY, ANY) => name.push_str(" --everywhere"),
            (system, actor_type, key) => {
                let target = match key {
                    ANY => word(actor_type),
                    key => word(&format!("{actor_type}/{key}")),
                };
                name.push_str(&format!(" {target} --system {}", word(system)));
            }
        }
        if self.action != ANY {
            name.push_str(&format!(" --action {}", word(&self.action)));
        }
        if self.literal || self.r#type.starts_with(access::CHANNEL) && self.key != ANY {
            name.push_str(" --literal");
        }
        name
    }
}

/// Parses a rule into the form that nodes evaluate. Returns `None` if a node would reject the rule.
pub(super) fn parse(rule: &control::Rule) -> Option<access::Rule> {
    let effect = if rule.deny { Effect::Deny } else { Effect::Allow };
    let Rule { who, role, system, r#type, key, action, literal, .. } = rule.clone().into();
    let role = access::Role::named(role)?;
    let parse = if literal { access::Rule::literal } else { access::Rule::parse };
    parse(effect, &who, role, [&system, &r#type, &key, &action]).ok()
}

/// Lists the rules.
pub(super) async fn list(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let answer = connection.call(connection.access().list_rules(ListRulesRequest {})).await?;
    let rules: Vec<Rule> = answer.rules.into_iter().map(Rule::from).collect();
    if rules.is_empty() {
        global.reporter().note("no rules found");
    }
    Ok(global.printer().list(&rules, false)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(who: &str, on: [&str; 4]) -> Rule {
        let [system, r#type, key, action] = on.map(str::to_owned);
        let role = control::Role::Caller.into();
        control::Rule {
            deny: true,
            who: who.into(),
            role,
            system,
            r#type,
            key,
            action,
            literal: false,
        }
        .into()
    }

    #[test]
    fn a_rule_is_named_by_its_command_line_arguments() {
        let named = |who, on| rule(who, on).name();
        assert_eq!(
            named("key:web", ["shop", "Bank", "a b/*", "withdraw"]),
            "deny key:web caller 'Bank/a b/*' --system shop --action withdraw"
        );
        assert_eq!(named("*", ["shop", "Bank", "", ""]), "deny '*' caller Bank --system shop");
        assert_eq!(
            named("jwt:o'neil", ["", "", "", ""]),
            r"deny 'jwt:o'\''neil' caller --everywhere"
        );
        assert_eq!(named("a", ["shop", "", "", ""]), "deny a caller '*' --system shop");
    }

    #[test]
    fn scripts_read_a_rule_by_its_parts() {
        let json = serde_json::to_string(&rule("key:web", ["shop", "Bank", "7", ""]));
        insta::assert_snapshot!(json.expect("JSON"), @r#"{"effect":"deny","who":"key:web","role":"caller","system":"shop","type":"Bank","key":"7","action":"*"}"#);
    }
}
