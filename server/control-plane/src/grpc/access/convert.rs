//! Converts API keys and rules to and from their proto forms.

use std::{collections::BTreeMap, sync::Arc};

use callboard_proto::{
    control::v1::{self as pb, ExplainAccessRequest},
    options::v1::Permission as Needed,
};
use callboard_transport::auth::ROOT;
use callboard_types::{
    CallError, Caller, ClusterView, ErrorKind, Kind, Permission, Target,
    access::{ApiKey, Claim, Claims, Effect, Principal, Role, Rule},
    actor_id::check_field,
    limits,
};

pub(super) fn key(key: &ApiKey) -> pb::ApiKey {
    pb::ApiKey {
        name: key.name.clone(),
        created_at_ms: key.created_at.0,
        expires_at_ms: key.expires_at.0,
    }
}

pub(super) fn rule(rule: &Rule) -> pb::Rule {
    let role = match rule.role {
        Role::Caller => pb::Role::Caller,
        Role::Host => pb::Role::Host,
        Role::Viewer => pb::Role::Viewer,
        Role::Operator => pb::Role::Operator,
        Role::Admin => pb::Role::Admin,
        Role::Publisher => pb::Role::Publisher,
        Role::Subscriber => pb::Role::Subscriber,
        Role::Scheduler => pb::Role::Scheduler,
    };
    pb::Rule {
        deny: rule.effect == Effect::Deny,
        who: rule.who.to_string(),
        role: role.into(),
        system: rule.system.to_string(),
        r#type: rule.actor_type.to_string(),
        key: rule.key.to_string(),
        action: rule.action.to_string(),
        literal: rule.is_literal(),
    }
}

/// Parses the rule in a request.
pub(super) fn parsed(rule: Option<pb::Rule>) -> Result<Rule, CallError> {
    let rule = rule.unwrap_or_default();
    let role = match rule.role() {
        pb::Role::Unspecified => {
            let text = "the access rule's role is missing or not supported by this node";
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "role"));
        }
        pb::Role::Caller => Role::Caller,
        pb::Role::Host => Role::Host,
        pb::Role::Viewer => Role::Viewer,
        pb::Role::Operator => Role::Operator,
        pb::Role::Admin => Role::Admin,
        pb::Role::Publisher => Role::Publisher,
        pb::Role::Subscriber => Role::Subscriber,
        pb::Role::Scheduler => Role::Scheduler,
    };
    let effect = if rule.deny { Effect::Deny } else { Effect::Allow };
    let parse = if rule.literal { Rule::literal } else { Rule::parse };
    parse(effect, &rule.who, role, [&rule.system, &rule.r#type, &rule.key, &rule.action])
}

/// Converts a permission. Returns `None` if no permission is required.
pub(super) fn permission(needed: Needed) -> Result<Option<Permission>, CallError> {
    Ok(Some(match needed {
        Needed::Unspecified => {
            let text = "the request's permission is missing or not supported by this node";
            let error = CallError::new(ErrorKind::InvalidArgument, text);
            return Err(error.with("field", "permission"));
        }
        Needed::None => return Ok(None),
        Needed::Call => Permission::Call,
        Needed::Publish => Permission::Publish,
        Needed::Subscribe => Permission::Subscribe,
        Needed::Schedule => Permission::Schedule,
        Needed::Host => Permission::Host,
        Needed::View => Permission::View,
        Needed::Operate => Permission::Operate,
        Needed::Admin => Permission::Admin,
    }))
}

/// Returns the caller that an `ExplainAccess` request describes.
pub(super) fn caller(request: &ExplainAccessRequest) -> Result<Caller, CallError> {
    let ExplainAccessRequest { principal: name, groups, .. } = request;
    if name.is_empty() || name.ends_with('*') {
        let text = "specify the full name of one principal, as shown by `callboard access whoami`";
        return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "principal"));
    }
    if groups.len() > limits::GROUPS_MAX {
        let text = format!("a caller can be in at most {} groups", limits::GROUPS_MAX);
        return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "groups"));
    }
    check_field("principal", name, limits::PRINCIPAL_BYTES_MAX)?;
    for group in groups {
        check_field("groups", group, limits::PRINCIPAL_BYTES_MAX)?;
    }
    // Build a dummy rule to validate each name. An invalid name must cause an error, not the answer "access denied".
    for who in groups.iter().chain((name != ROOT).then_some(name)) {
        Rule::literal(Effect::Allow, who, Role::Viewer, [""; 4])?;
    }
    let mut values = BTreeMap::<String, Vec<String>>::new();
    for claim in &request.claims {
        values.entry(claim.name.clone()).or_default().push(claim.value.clone());
    }
    let claims = values.into_iter().map(|(name, values)| (name, Claim::Texts(values)));
    Ok(Caller::Known(Arc::new(Principal {
        name: name.clone(),
        groups: groups.as_slice().into(),
        claims: Arc::new(Claims(claims.collect())),
        is_root: name == ROOT,
        ..Principal::default()
    })))
}

/// Returns the target that an `ExplainAccess` request describes.
pub(super) fn target<'a>(
    request: &'a ExplainAccessRequest,
    view: &ClusterView,
) -> Result<Target<'a>, CallError> {
    let ExplainAccessRequest { system, r#type: actor_type, key, action, .. } = request;
    let nested = [("system", system, "type", actor_type), ("type", actor_type, "key", key)];
    for (field, value, inner, inner_value) in nested {
        if value.is_empty() && !inner_value.is_empty() {
            let text = format!("the request sets \"{inner}\", so it must also set \"{field}\"");
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", field));
        }
    }
    check_field("system", system, limits::NAME_BYTES_MAX)?;
    check_field("type", actor_type, limits::NAME_BYTES_MAX + 1)?;
    check_field("key", key, limits::KEY_BYTES_MAX)?;
    check_field("action", action, limits::ACTION_BYTES_MAX)?;
    let is_named =
        view.type_of(system, actor_type).is_some_and(|known| known.definition.kind == Kind::Named);
    let target = match (system.as_str(), actor_type.as_str(), key.as_str()) {
        ("", ..) => Target::CLUSTER,
        (_, "", _) => Target::system(system),
        // An empty actor key means the whole type. For a type of kind `Named`, an empty key means the type's only
        // actor.
        (.., "") if !is_named => Target::of_type(system, actor_type),
        _ => Target::actor(system, actor_type, key),
    };
    Ok(if action.is_empty() { target } else { target.action(action) })
}
