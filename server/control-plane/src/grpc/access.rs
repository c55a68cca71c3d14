//! `callboard.control.v1.AccessService`.

mod convert;

use std::sync::Arc;

use callboard_proto::control::v1::{
    self as pb, AddRuleRequest, AddRuleResponse, CreateApiKeyRequest, CreateApiKeyResponse,
    ExplainAccessRequest, ExplainAccessResponse, GetIdentityRequest, GetIdentityResponse,
    ListApiKeysRequest, ListApiKeysResponse, ListRulesRequest, ListRulesResponse,
    RemoveRuleRequest, RemoveRuleResponse, RevokeApiKeyRequest, RevokeApiKeyResponse,
    access_service_server::AccessService,
};
use callboard_transport::{
    auth::{AuthContext, api_key},
    status::to_status,
};
use callboard_types::{
    Access, CallError, Caller, ErrorKind, Millis, Permission, Target,
    access::{ApiKey, Decision, KEY, Rule},
    actor_id::check_name,
    limits,
};
use tonic::{Request, Response, Status};

use crate::{Handle, machine::command::AccessChange};

/// The service that manages API keys and access rules.
#[derive(Clone, Debug)]
pub struct AccessControl {
    handle: Handle,
}

impl AccessControl {
    /// Creates the service.
    #[must_use]
    pub fn new(handle: Handle) -> Self {
        Self { handle }
    }

    /// Commits a change and waits until this node has applied it, so that a new key works immediately.
    async fn change(&self, change: AccessChange) -> Result<(), CallError> {
        self.handle.change_access(vec![change]).await
    }

    fn current_access(&self) -> Arc<Access> {
        self.handle.access_rules().get()
    }

    /// Checks that the caller may manage access. `about` names the subject in the audit log.
    fn admit(&self, auth: &AuthContext, about: &str) -> Result<(), CallError> {
        auth.check_cluster(about)
    }

    async fn create(
        &self,
        auth: &AuthContext,
        request: CreateApiKeyRequest,
    ) -> Result<CreateApiKeyResponse, CallError> {
        let CreateApiKeyRequest { name, lasts_ms, rules } = request;
        check_name("key", &name)?;
        self.admit(auth, &format!("{KEY}{name}"))?;
        let rules = rules_of(&name, rules)?;
        let created_at = self.handle.now()?;
        let expires_at = expiry_time(created_at, lasts_ms)?;
        let secret = api_key::generate();
        let key = ApiKey { name, hash: api_key::hash_of(&secret), created_at, expires_at };
        let key_info = convert::key(&key);
        self.change(AccessChange::AddKey { key, rules }).await?;
        Ok(CreateApiKeyResponse { secret, key: Some(key_info) })
    }

    async fn revoke(&self, auth: &AuthContext, name: String) -> Result<(), CallError> {
        if api_key::looks_like_key(&name) {
            let text = "the value given as the name looks like an API key's secret; specify the key's name, as shown by \
                 `callboard keys list`";
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "name"));
        }
        check_name("key", &name)?;
        self.admit(auth, &format!("{KEY}{name}"))?;
        let is_there = |access: &Access| access.keys().any(|key| key.name == name);
        self.check_exists(is_there, || format!("API key {name}")).await?;
        self.change(AccessChange::RevokeKey { name }).await
    }

    async fn add(&self, auth: &AuthContext, rule: Option<pb::Rule>) -> Result<(), CallError> {
        let rule = convert::parsed(rule)?;
        self.admit(auth, &rule.line())?;
        self.change(AccessChange::AddRule(rule)).await
    }

    async fn remove(&self, auth: &AuthContext, rule: Option<pb::Rule>) -> Result<(), CallError> {
        // Earlier releases stored braces in a rule as literal text, not as placeholders. Try both interpretations, so
        // that an old rule can be removed with the same text that created it.
        let literal = convert::parsed(rule.clone().map(|rule| pb::Rule { literal: true, ..rule }))?;
        let is_stored = |rule: &Rule| self.current_access().rules().any(|known| **known == *rule);
        let rule = match convert::parsed(rule) {
            Ok(parsed) if is_stored(&parsed) => parsed,
            _ if is_stored(&literal) => literal,
            parsed => parsed?,
        };
        self.admit(auth, &rule.line())?;
        let is_there = |access: &Access| access.rules().any(|known| **known == rule);
        self.check_exists(is_there, || format!("rule \"{}\"", rule.line())).await?;
        self.change(AccessChange::RemoveRule(rule)).await
    }

    /// Fails if the key or rule to remove does not exist, so that a typo is not mistaken for a revocation. The state
    /// machine itself ignores missing entries, so that commands are idempotent.
    async fn check_exists(
        &self,
        is_there: impl Fn(&Access) -> bool,
        what: impl Fn() -> String,
    ) -> Result<(), CallError> {
        if is_there(&self.current_access()) {
            return Ok(());
        }
        // The key or rule may have just been created through another node, so catch up and look again.
        self.handle.catch_up_on_access().await?;
        if is_there(&self.current_access()) {
            return Ok(());
        }
        let text = format!("there is no {}; nothing was changed", what());
        Err(CallError::new(ErrorKind::UnknownAccess, text))
    }

    fn explain(&self, request: &ExplainAccessRequest) -> Result<ExplainAccessResponse, CallError> {
        let Some(permission) = convert::permission(request.permission())? else {
            return Ok(ExplainAccessResponse { allowed: true, ..ExplainAccessResponse::default() });
        };
        let caller = convert::caller(request)?;
        let view = Arc::clone(&self.handle.view().borrow());
        let target = convert::target(request, &view)?;
        let access = self.current_access();
        let Decision { allowed, by } = access.decide(&caller, permission, &target);
        let rule = by.map(|rule| convert::rule(&rule));
        let is_internal = view.is_internal(&request.system, &request.r#type, &request.action);
        if is_internal && permission == Permission::Call {
            let cause = format!("the action {} is internal", request.action);
            return Ok(ExplainAccessResponse { allowed: false, rule, cause });
        }
        let cause = access.unresolved(&caller, permission, &target).filter(|_| !allowed);
        Ok(ExplainAccessResponse { allowed, rule, cause: cause.unwrap_or_default() })
    }
}

/// Parses the rules of a new API key. The rules must not name any principal other than that key.
fn rules_of(name: &str, rules: Vec<pb::Rule>) -> Result<Vec<Rule>, CallError> {
    if rules.len() > limits::API_KEY_RULES_MAX {
        let text = format!(
            "an API key can be created with at most {} access rules; add the other rules afterwards",
            limits::API_KEY_RULES_MAX
        );
        return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "rules"));
    }
    let principal = format!("{KEY}{name}");
    let rules = rules.into_iter().map(|mut rule| {
        if !rule.who.is_empty() && rule.who != principal {
            let text = format!(
                "the access rules of a new API key can apply only to that key: set \"who\" to \
                {principal}, or leave it empty"
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "who"));
        }
        rule.who.clone_from(&principal);
        convert::parsed(Some(rule))
    });
    rules.collect()
}

/// Returns the expiry time of a key created at `now`.
fn expiry_time(now: Millis, lasts_ms: u64) -> Result<Millis, CallError> {
    match i64::try_from(lasts_ms) {
        Ok(0) => Ok(Millis(0)),
        Ok(lasts) if lasts_ms <= limits::API_KEY_LASTS_MS_MAX => Ok(now.plus(lasts)),
        _ => {
            let days = limits::API_KEY_LASTS_MS_MAX / 86_400_000;
            let text = format!("an API key's expiry time can be at most {days} days from now");
            Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "lasts_ms"))
        }
    }
}

fn identity(caller: &Caller) -> GetIdentityResponse {
    match caller {
        Caller::Trusted => GetIdentityResponse::default(),
        Caller::Known(principal) => GetIdentityResponse {
            principal: principal.name.clone(),
            groups: principal.groups.to_vec(),
            expires_at_ms: principal.expires_at.0,
        },
    }
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn status(error: CallError) -> Status {
    to_status(&error)
}

#[tonic::async_trait]
impl AccessService for AccessControl {
    async fn get_identity(
        &self,
        request: Request<GetIdentityRequest>,
    ) -> Result<Response<GetIdentityResponse>, Status> {
        Ok(Response::new(identity(&AuthContext::of(&request).caller)))
    }

    async fn create_api_key(
        &self,
        request: Request<CreateApiKeyRequest>,
    ) -> Result<Response<CreateApiKeyResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.create(&auth, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn list_api_keys(
        &self,
        request: Request<ListApiKeysRequest>,
    ) -> Result<Response<ListApiKeysResponse>, Status> {
        let access = self.current_access();
        AuthContext::of(&request).check(&Target::CLUSTER).map_err(status)?;
        let keys = access.keys().map(convert::key).collect();
        Ok(Response::new(ListApiKeysResponse { keys }))
    }

    async fn revoke_api_key(
        &self,
        request: Request<RevokeApiKeyRequest>,
    ) -> Result<Response<RevokeApiKeyResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.revoke(&auth, request.into_inner().name).await.map_err(status)?;
        Ok(Response::new(RevokeApiKeyResponse {}))
    }

    async fn add_rule(
        &self,
        request: Request<AddRuleRequest>,
    ) -> Result<Response<AddRuleResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.add(&auth, request.into_inner().rule).await.map_err(status)?;
        Ok(Response::new(AddRuleResponse {}))
    }

    async fn remove_rule(
        &self,
        request: Request<RemoveRuleRequest>,
    ) -> Result<Response<RemoveRuleResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.remove(&auth, request.into_inner().rule).await.map_err(status)?;
        Ok(Response::new(RemoveRuleResponse {}))
    }

    async fn list_rules(
        &self,
        request: Request<ListRulesRequest>,
    ) -> Result<Response<ListRulesResponse>, Status> {
        let access = self.current_access();
        AuthContext::of(&request).check(&Target::CLUSTER).map_err(status)?;
        let rules = access.rules().map(|rule| convert::rule(rule)).collect();
        Ok(Response::new(ListRulesResponse { rules }))
    }

    async fn explain_access(
        &self,
        request: Request<ExplainAccessRequest>,
    ) -> Result<Response<ExplainAccessResponse>, Status> {
        AuthContext::of(&request).check(&Target::CLUSTER).map_err(status)?;
        self.explain(request.get_ref()).map(Response::new).map_err(status)
    }
}
