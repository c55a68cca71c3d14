//! `callboard access explain WHO WHAT [TYPE/KEY] [ACTION]`.

use callboard_proto::{
    control::v1::{ExplainAccessRequest, ExplainedClaim},
    options::v1::Permission,
};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::{rule::Rule, scope::Scope};
use crate::{args::Global, failure::Failure, output::Printable};

/// The permission to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PermissionArg {
    /// Call an action
    Invoke,
    /// Publish to a channel
    Publish,
    /// Subscribe to a channel
    Subscribe,
    /// Manage a schedule, or make a delayed call
    Schedule,
    /// Register types and run their actors
    Host,
    /// View state, types, schedules, hosts and the cluster
    View,
    /// Save, delete and restore actors, retry dead letters, drain nodes
    Operate,
    /// Manage access rules, take backups, remove nodes
    Admin,
}

/// The arguments of `callboard access explain`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard access explain key:web invoke Bank/1 withdraw\n  \
    callboard access explain jwt:ann view --group group:ops --everywhere")]
pub(crate) struct ExplainArgs {
    /// Full name of the principal, as shown by `callboard access whoami`
    #[arg(value_name = "WHO")]
    who: String,

    /// Permission to check
    #[arg(value_enum, value_name = "WHAT")]
    what: PermissionArg,

    /// Target: TYPE, TYPE/KEY or #CHANNEL. Default: the whole system
    #[arg(value_name = "TYPE/KEY")]
    on: Option<Scope>,

    /// Action to check. Default: any action
    #[arg(default_value = "", hide_default_value = true, value_name = "ACTION")]
    action: String,

    /// Group that the principal is assumed to belong to, as group:NAME, repeatable
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,

    /// Claim that the principal's JWT is assumed to contain, repeatable
    #[arg(long = "claim", value_name = "NAME=VALUE", value_parser = claim)]
    claims: Vec<ExplainedClaim>,

    /// Check the permission for all systems and for the cluster itself
    #[arg(long, conflicts_with = "on")]
    everywhere: bool,
}

fn claim(text: &str) -> Result<ExplainedClaim, &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok(ExplainedClaim { name: name.to_owned(), value: value.to_owned() })
}

/// The result of the access check.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Decision {
    allowed: bool,
    /// The deciding rule, or `None` if no rule matches.
    rule: Option<Rule>,
    #[serde(skip_serializing_if = "String::is_empty")]
    cause: String,
}

impl Printable for Decision {
    const KIND: &'static str = "AccessDecision";
    const COLUMNS: &'static [&'static str] = &["ALLOWED", "RULE"];

    fn cells(&self) -> Vec<String> {
        let rule = self.rule.as_ref().map_or_else(|| "no matching rule".into(), Printable::name);
        vec![self.name(), rule]
    }

    fn name(&self) -> String {
        if self.allowed { "yes".into() } else { "no".into() }
    }
}

// === impl ExplainArgs ===

impl ExplainArgs {
    /// Asks the node to evaluate the rules as it would for a real request from the principal.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let permission = match self.what {
            PermissionArg::Invoke => Permission::Call,
            PermissionArg::Publish => Permission::Publish,
            PermissionArg::Subscribe => Permission::Subscribe,
            PermissionArg::Schedule => Permission::Schedule,
            PermissionArg::Host => Permission::Host,
            PermissionArg::View => Permission::View,
            PermissionArg::Operate => Permission::Operate,
            PermissionArg::Admin => Permission::Admin,
        };
        if !self.action.is_empty()
            && ![PermissionArg::Invoke, PermissionArg::Schedule].contains(&self.what)
        {
            return Err(Failure::usage(
                "only the permissions `invoke` and `schedule` take an action",
            ));
        }
        let (actor_type, key) = self.on.as_ref().map(|on| on.parts(false)).unwrap_or_default();
        let request = ExplainAccessRequest {
            principal: self.who,
            groups: self.groups,
            permission: permission.into(),
            system: if self.everywhere { String::new() } else { global.system.clone() },
            r#type: actor_type.to_owned(),
            key: key.to_owned(),
            claims: self.claims,
            action: self.action,
        };
        let connection = global.connect().await?;
        let answer = connection.call(connection.access().explain_access(request)).await?;
        let rule = answer.rule.map(Rule::from);
        let decision = Decision { allowed: answer.allowed, rule, cause: answer.cause };
        global.printer().one(&decision)?;
        if !decision.cause.is_empty() {
            global.reporter().note(&decision.cause);
        }
        Ok(())
    }
}
