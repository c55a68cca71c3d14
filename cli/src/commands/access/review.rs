//! Warns about changes to API keys and access rules that are valid but often unintended.

use std::sync::Arc;

use callboard_proto::control::v1::{self as control, ListApiKeysRequest, ListRulesRequest};
use callboard_types::{
    Access, Caller, Millis, Permission, Target,
    access::{Effect, KEY, Pattern, Principal, Rule},
};

use super::rule;
use crate::connection::Connection;

/// A pending change to API keys or access rules.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    AddRule(&'a control::Rule),
    RemoveRule(&'a control::Rule),
    RevokeKey(&'a str),
}

/// Returns the warning to print after `change` is applied, if any.
///
/// Call this before applying the change, because an admin who removes their own access cannot list rules afterwards.
/// Also returns `None` if the node does not respond; the change itself then reports that error.
pub(crate) async fn warning(connection: &Connection, change: Change<'_>) -> Option<String> {
    let mut access = connection.access();
    let mut keys = connection.call(access.list_api_keys(ListApiKeysRequest {})).await.ok()?.keys;
    let rules = connection.call(access.list_rules(ListRulesRequest {})).await.ok()?.rules;
    let mut rules: Vec<Rule> = rules.iter().filter_map(rule::parse).collect();
    let had_admin = has_admin(&keys, &rules);
    match change {
        Change::AddRule(added) => {
            let name = added.who.strip_prefix(KEY).filter(|name| !name.ends_with('*'));
            if let Some(name) = name.filter(|name| keys.iter().all(|key| key.name != *name)) {
                return Some(format!(
                    "there is no API key {name:?}, and a key with that name cannot be created while this \
                         rule exists; list the keys with `callboard keys list`, or remove the rule with \
                         `callboard access remove`"
                ));
            }
            rules.push(rule::parse(added)?);
        }
        Change::RemoveRule(removed) => {
            let removed = rule::parse(removed)?;
            rules.retain(|rule| *rule != removed);
        }
        Change::RevokeKey(name) => keys.retain(|key| key.name != name),
    }
    let text = "this change removed the last admin of the cluster: only the key in access.admin_key or \
         access.admin_key_file can still change API keys and access rules";
    if had_admin && !has_admin(&keys, &rules) {
        return Some(text.to_owned());
    }
    let Change::AddRule(added) = change else { return None };
    let text = "this rule also denies every channel, because its actor type is *; to keep channels usable, replace \
                the rule with a rule that names the actor type";
    denies_channels_too(&rule::parse(added)?).then(|| text.to_owned())
}

/// Returns true if a deny rule looks limited to some actor keys or actions, but also denies all channels. This happens
/// when the rule's type is `*`. A channel has no actor key or action, so the rule's key and action are ignored for
/// channels.
fn denies_channels_too(rule: &Rule) -> bool {
    let wildcard = Pattern::any();
    rule.effect == Effect::Deny
        && rule.role.has(Permission::Subscribe)
        && rule.actor_type == wildcard
        && (rule.key != wildcard || rule.action != wildcard)
}

/// Returns true if the rules make at least one principal a cluster admin.
fn has_admin(keys: &[control::ApiKey], rules: &[Rule]) -> bool {
    let access = Access::new(Vec::new(), rules.to_vec());
    let now = Millis::now();
    let valid = keys.iter().filter(|key| key.expires_at_ms == 0 || key.expires_at_ms > now.0);
    // The CLI cannot list tokens or certificates. If a rule names such a principal, exactly or by a pattern, assume
    // that the principal exists.
    let others = rules.iter().map(|rule| rule.who.as_str()).filter(|who| !who.starts_with(KEY));
    valid.map(|key| format!("{KEY}{}", key.name)).chain(others.map(str::to_owned)).any(|name| {
        let caller = Caller::Known(Arc::new(Principal { name, ..Principal::default() }));
        access.decide(&caller, Permission::Admin, &Target::CLUSTER).allowed
    })
}
