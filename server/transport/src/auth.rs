//! Authenticates gateway requests and checks the permission that the method requires.
//!
//! This layer reads only headers, before the body. The protocol's descriptors declare each method's permission. Only
//! the handler knows which resources a request targets, so it checks those using the [`AuthContext`] that this layer
//! adds to the request's extensions.

pub mod api_key;
mod context;
mod impersonation;
pub mod jwt;
mod layer;
mod method_permissions;
mod revocation;
mod rules;

use std::{sync::Arc, time::Duration};

use callboard_types::{
    Access, CallError, Caller, ErrorKind, Lease, Millis, Permission, Tick,
    access::{KeyHash, Principal, missing_credentials, stale_rules},
    limits,
};
use futures::future::BoxFuture;
use http::{HeaderMap, Request, header::AUTHORIZATION};
use tokio::sync::watch;
use tonic::transport::server::TcpConnectInfo;

use crate::{accept::ConnectInfo, certificates::PeerCertificate, metrics::REQUESTS_DENIED};
pub use context::AuthContext;
pub use impersonation::described_principal;
use jwt::JwtVerifier;
pub use layer::AuthService;
use method_permissions::{Method, RequiredPermission};
pub use rules::{AccessRules, RuleChanges};

/// The log target of audit records, which cover denied requests and administrative changes.
pub const AUDIT: &str = "callboard::audit";

/// The name of the protocol that also accepts the tokens of [`Issuer::mcp_audience`](jwt::Issuer::mcp_audience).
pub const MCP: &str = "mcp";
/// The prefix of the principal name of a caller that authenticates with a certificate.
const CERT: &str = "cert:";
/// The principal name of a caller that uses the node's admin key.
pub const ROOT: &str = "admin-key";
/// How often an expired lease is checked again.
const LEASE_POLL: Duration = Duration::from_millis(100);

/// Authenticates the requests of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Authenticator(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// False if authentication is off and every caller has full access.
    is_required: bool,
    keys: Keys,
    rules: AccessRules,
    /// The node's lease. While it is valid, `rules` is at most one lease period out of date.
    lease: Lease,
    /// True once the lease has been expired for [`limits::STALE_RULES_GRACE_MS`].
    stale: watch::Sender<bool>,
}

/// The credentials that are accepted in addition to the cluster's API keys.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    /// The hash of the admin key, which has all permissions.
    pub root: Option<KeyHash>,
    /// The verifier for JWTs, if an issuer is configured.
    pub tokens: Option<Arc<JwtVerifier>>,
}

// === impl Authenticator ===

impl Authenticator {
    /// Creates an authenticator that trusts every caller.
    #[must_use]
    pub fn disabled() -> Self {
        Self::new(false, Keys::default(), AccessRules::default(), Lease::unlimited())
    }

    /// Creates an authenticator that requires authentication.
    #[must_use]
    pub fn required(keys: Keys, rules: AccessRules, lease: Lease) -> Self {
        Self::new(true, keys, rules, lease)
    }

    fn new(is_required: bool, keys: Keys, rules: AccessRules, lease: Lease) -> Self {
        Self(Arc::new(Inner { is_required, keys, rules, lease, stale: watch::Sender::new(false) }))
    }

    /// Watches the node's lease, so that open streams end when the access rules may be out of date. It can run on any
    /// runtime.
    pub async fn watch_lease(self) {
        loop {
            let stale_at = self.0.lease.ends_at().plus_millis(limits::STALE_RULES_GRACE_MS);
            let left = stale_at.duration_after(Tick::now());
            let is_stale = left.is_zero();
            self.0.stale.send_if_modified(|stale| std::mem::replace(stale, is_stale) != is_stale);
            tokio::time::sleep(left.max(LEASE_POLL)).await;
        }
    }

    /// Returns false if this node may have missed a change to the API keys or access rules.
    fn is_current(&self) -> bool {
        self.0.lease.is_valid_for(Tick::now(), self.0.rules.view_version())
    }

    /// Authenticates a request for a user's service or the HTTP API, and checks that the caller has at least one role.
    /// Later checks on the returned context require the `call` permission. Audit records show `protocol` as the method.
    ///
    /// # Errors
    /// Returns `Unauthenticated` or `PermissionDenied`.
    pub fn authenticate<B>(
        &self,
        request: &Request<B>,
        protocol: &'static str,
    ) -> Result<AuthContext, CallError> {
        if !self.0.is_required {
            return Ok(AuthContext::TRUSTED);
        }
        let method = Method { path: protocol, needs: RequiredPermission::Any, streams: true };
        Ok(self.authenticate_method(request, method)?.needing(Permission::Call))
    }

    /// Creates the context for one more request on a connection that [`authenticate`](Self::authenticate) has admitted.
    /// The new context watches only its own targets, so losing one permission does not end the other requests.
    ///
    /// # Errors
    /// Fails if the credentials have expired or were revoked, or if the caller no longer has any role.
    pub fn next_request(&self, auth: &AuthContext) -> Result<AuthContext, CallError> {
        if !self.0.is_required {
            return Ok(AuthContext::TRUSTED);
        }
        let method = Method { path: auth.method, needs: RequiredPermission::Any, streams: true };
        self.0.rules.with(|access| self.admit(access, &auth.caller, method))?;
        Ok(AuthContext::of_method(auth.caller.clone(), auth.needs, method, &self.0.rules))
    }

    /// Returns a future that resolves to an error when the caller loses the permission to keep its stream open.
    pub fn until_revoked(&self, auth: AuthContext) -> BoxFuture<'static, CallError> {
        if !self.0.is_required {
            return Box::pin(std::future::pending());
        }
        let method = Method { path: auth.method, needs: RequiredPermission::Any, streams: true };
        Box::pin(revocation::until_revoked(self.clone(), auth, method))
    }

    fn authenticate_method<B>(
        &self,
        request: &Request<B>,
        method: Method,
    ) -> Result<AuthContext, CallError> {
        let connection = request.extensions().get::<ConnectInfo>();
        let certificate = connection.and_then(ConnectInfo::certificate);
        // Check that the access rules are current before looking up the credentials. In the other order, the lookup
        // could use stale rules that are replaced just before the check.
        let is_current = self.is_current();
        let caller = self.caller(request.headers(), certificate, method.path == MCP);
        let needs_rules = caller.as_ref().ok().is_none_or(Caller::is_subject_to_rules);
        if !is_current && needs_rules {
            // Only health checks are served to a caller who depends on stale rules.
            let anonymous = || {
                AuthContext::of_method(
                    Caller::anonymous(),
                    Permission::Admin,
                    method,
                    &self.0.rules,
                )
            };
            return method.is_health_check().then(anonymous).ok_or_else(stale_rules);
        }
        let admitted = caller.and_then(|caller| {
            self.0.rules.with(|access| self.admit(access, &caller, method))?;
            Ok(caller)
        });
        let caller = admitted.inspect_err(|error| deny(request, error))?;
        let needs = match method.needs {
            RequiredPermission::One(permission) => permission,
            RequiredPermission::Public | RequiredPermission::Any => Permission::Admin,
        };
        Ok(AuthContext::of_method(caller, needs, method, &self.0.rules))
    }

    fn now(&self) -> Millis {
        self.0.lease.clock().now()
    }

    /// Identifies the caller from the headers and the connection's certificate. A token takes precedence over a
    /// certificate, because several callers may share a connection.
    fn caller(
        &self,
        headers: &HeaderMap,
        certificate: Option<&PeerCertificate>,
        is_for_mcp: bool,
    ) -> Result<Caller, CallError> {
        if !self.0.is_required {
            return Ok(Caller::Trusted);
        }
        let mut values = headers.get_all(AUTHORIZATION).iter();
        let Some(one) = values.next() else {
            return Ok(certificate.map_or_else(Caller::anonymous, |shown| {
                let name = format!("{CERT}{}", shown.name);
                let expires_at = shown.expires_at;
                Caller::Known(Arc::new(Principal { name, expires_at, ..Principal::default() }))
            }));
        };
        if values.next().is_some() {
            return Err(refused("the request has more than one Authorization header"));
        }
        let text = one.to_str().unwrap_or_default().trim();
        let token = match text.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                api_key::unquoted(token.trim())
            }
            _ => return Err(refused("the Authorization header must have the form `Bearer TOKEN`")),
        };
        let hash = api_key::hash_of(token);
        if self.0.keys.root == Some(hash) {
            let root = Principal { name: ROOT.into(), is_root: true, ..Principal::default() };
            return Ok(Caller::Known(Arc::new(root)));
        }
        if let Some(holder) = self.0.rules.with(|access| access.principal_for_key(&hash)) {
            return Ok(Caller::Known(holder));
        }
        match &self.0.keys.tokens {
            Some(tokens) if !api_key::is_key(token) => {
                Ok(Caller::Known(tokens.read(token, hash, is_for_mcp)?))
            }
            _ => Err(refused("the API key is unknown or was revoked")),
        }
    }

    /// Checks that the caller has the method's permission for at least one target.
    fn admit(&self, access: &Access, caller: &Caller, method: Method) -> Result<(), CallError> {
        access.check_credentials(caller, self.now())?;
        let is_permitted = match method.needs {
            RequiredPermission::Public => true,
            RequiredPermission::Any => access.has_any(caller),
            // Methods for channels and schedules also declare `call`, so accept any permission of the caller role here.
            // Their handlers check for the specific permission, such as `publish`.
            RequiredPermission::One(Permission::Call) => {
                Permission::OF_CALLERS.into_iter().any(|any| access.has_somewhere(caller, any))
                    || method.serves_queries() && access.has_somewhere(caller, Permission::View)
            }
            RequiredPermission::One(permission) => access.has_somewhere(caller, permission),
        };
        match (is_permitted, caller) {
            (true, _) => Ok(()),
            (false, Caller::Known(who)) if who.name != callboard_types::access::ANONYMOUS => {
                let (role, problem) = match method.needs {
                    RequiredPermission::One(permission) => {
                        let role = permission.role().name();
                        (role, format!("lacks the role {role}, which this method requires"))
                    }
                    RequiredPermission::Public | RequiredPermission::Any => {
                        ("any", "has no role, and this method requires one".to_owned())
                    }
                };
                let text = format!(
                    "{} {problem}; nothing was run. An admin can grant a role with `callboard access allow`",
                    who.name.escape_debug()
                );
                let error = CallError::new(ErrorKind::PermissionDenied, text).with("role", role);
                Err(error.with("principal", &who.name))
            }
            (false, _) => Err(missing_credentials()),
        }
    }
}

fn refused(why: &str) -> CallError {
    CallError::new(ErrorKind::Unauthenticated, format!("{why}; nothing was run"))
}

/// Records a denied request in the audit log and the metrics.
fn deny<B>(request: &Request<B>, error: &CallError) {
    ::metrics::counter!(REQUESTS_DENIED, "reason" => error.kind.reason()).increment(1);
    let remote = request.extensions().get::<TcpConnectInfo>().and_then(|info| info.remote_addr);
    let principal = error.metadata.get("principal").map_or("", String::as_str);
    let remote = remote.map(|address| address.to_string()).unwrap_or_default();
    let method = request.uri().path();
    let reason = error.reason();
    tracing::info!(target: AUDIT, outcome = "denied", principal, method, reason, remote);
}

#[cfg(test)]
mod tests;
