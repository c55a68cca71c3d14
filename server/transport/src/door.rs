//! The door of the port where callers and hosts connect: who makes a request, and whether anybody like that may.
//!
//! It looks at headers only, before a body is read. What a method needs stands in the protocol; what a request
//! is about is known to its handler, which has the [`Visitor`] that the door left among the request's extensions checked.

mod guarded;
mod methods;
mod revoked;
pub mod secret;
pub mod tokens;

use std::{collections::BTreeSet, sync::Arc};

use arc_swap::ArcSwap;
use callboard_types::{
    Access, CallError, Caller, ClusterClock, ClusterView, ErrorKind, Millis, Permission, Target,
    access::{KeyHash, Principal, unknown},
};
use futures::future::BoxFuture;
use http::{HeaderMap, Request, header::AUTHORIZATION};
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::transport::server::TcpConnectInfo;

use crate::{accept::ConnectInfo, certificates::PeerCertificate, metrics::REQUESTS_DENIED};
pub use guarded::Guarded;
use methods::{Method, Needs};
use tokens::Tokens;

/// Where the log tells who was refused and who changed what: the target of these lines.
pub const AUDIT: &str = "callboard::audit";
/// How callers with a certificate are called: by the name in it.
const CERT: &str = "cert:";
/// The name of whoever holds the key of the node's settings.
pub const ROOT: &str = "admin-key";

/// The door of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Door(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// False if everybody may do everything.
    asks: bool,
    keys: Keys,
    access: ArcSwap<Access>,
    view: watch::Receiver<Arc<ClusterView>>,
    clock: ClusterClock,
}

/// What a door that asks takes besides the API keys that the cluster agreed on.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    /// The key of the node's settings, whose holder may do everything.
    pub root: Option<KeyHash>,
    /// Tokens of an issuer.
    pub tokens: Option<Arc<Tokens>>,
}

/// Whoever made a request, and what its method needs.
#[derive(Clone, Debug)]
pub struct Visitor {
    /// Who it is.
    pub caller: Caller,
    /// What it needs for whatever the request is about.
    pub needs: Permission,
    /// The path of the method that it came for; empty if nobody asked.
    method: &'static str,
    /// What it has for as long as its stream goes on; `None` if the method has no stream.
    holds: Option<Arc<Held>>,
}

/// Types and channels, as (system, name).
type Held = Mutex<BTreeSet<(String, String)>>;

// === impl Visitor ===

impl Visitor {
    /// The node itself, or whoever comes to one that asks nobody.
    pub const TRUSTED: Self =
        Self { caller: Caller::Trusted, needs: Permission::Admin, method: "", holds: None };

    /// Somebody who came for something that ends with the answer.
    #[must_use]
    pub fn new(caller: Caller, needs: Permission) -> Self {
        Self { caller, needs, method: "", holds: None }
    }

    /// Who made this request. Without the door in front of the service that is nobody, who may do nothing.
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        let found = request.extensions().get::<Self>().cloned();
        found.unwrap_or_else(|| Self::new(Caller::anonymous(), Permission::Admin))
    }

    /// Checks that it may do what it came for with this target.
    ///
    /// # Errors
    /// `PermissionDenied`, or `Unauthenticated` if it did not say who it is.
    pub fn check(&self, access: &Access, target: &Target<'_>) -> Result<(), CallError> {
        self.check_for(self.needs, access, target)
    }

    /// The same for another permission than the method's own.
    ///
    /// # Errors
    /// As there.
    pub fn check_for(
        &self,
        needs: Permission,
        access: &Access,
        target: &Target<'_>,
    ) -> Result<(), CallError> {
        let checked = access.check(&self.caller, needs, target);
        if let Err(error) = &checked {
            let (principal, reason, about) = (self.caller.name(), error.reason(), target);
            let method = self.method;
            ::metrics::counter!(REQUESTS_DENIED, "reason" => error.kind.reason()).increment(1);
            tracing::info!(target: AUDIT, outcome = "denied", principal, method, reason, %about, ?needs);
        }
        checked
    }

    /// Checks that it may do what it came for with anything in a system.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn check_within(&self, access: &Access, system: &str) -> Result<(), CallError> {
        if access.has_within(&self.caller, self.needs, system) {
            return Ok(());
        }
        self.check(access, &Target::system(system))
    }

    /// Checks that it may have all of a type, or a channel, for as long as its stream goes on: the stream ends when it may
    /// no longer.
    ///
    /// # Errors
    /// As [`check`](Self::check).
    pub fn hold(&self, access: &Access, system: &str, name: &str) -> Result<(), CallError> {
        self.check(access, &Target::of_type(system, name))?;
        if let Some(held) = &self.holds {
            held.lock().insert((system.to_owned(), name.to_owned()));
        }
        Ok(())
    }

    /// Checks what it holds once more.
    fn check_held(&self, access: &Access) -> Result<(), CallError> {
        let Some(held) = &self.holds else { return Ok(()) };
        let held = held.lock();
        held.iter()
            .try_for_each(|(system, name)| self.check(access, &Target::of_type(system, name)))
    }

    /// True if it may look at this target, which is left out otherwise.
    #[must_use]
    pub fn sees(&self, access: &Access, target: &Target<'_>) -> bool {
        access.decide(&self.caller, self.needs, target).allowed
    }
}

// === impl Door ===

impl Door {
    /// A door that lets everybody in.
    #[must_use]
    pub fn open(view: watch::Receiver<Arc<ClusterView>>, clock: ClusterClock) -> Self {
        Self::new(false, Keys::default(), view, clock)
    }

    /// A door that asks everybody who they are.
    #[must_use]
    pub fn asking(
        keys: Keys,
        view: watch::Receiver<Arc<ClusterView>>,
        clock: ClusterClock,
    ) -> Self {
        Self::new(true, keys, view, clock)
    }

    fn new(
        asks: bool,
        keys: Keys,
        view: watch::Receiver<Arc<ClusterView>>,
        clock: ClusterClock,
    ) -> Self {
        let access = ArcSwap::new(Arc::clone(&view.borrow().access));
        Self(Arc::new(Inner { asks, keys, access, view, clock }))
    }

    /// Follows what the cluster agrees on. Run it on any runtime.
    pub async fn follow(self) {
        let mut view = self.0.view.clone();
        loop {
            self.catch_up();
            if view.changed().await.is_err() {
                return;
            }
        }
    }

    /// Takes the keys and rules of the newest view, without waiting for [`follow`](Self::follow).
    pub fn catch_up(&self) {
        // No view is published while one is borrowed, so nobody stores an older one over a newer.
        let view = self.0.view.borrow();
        if !Arc::ptr_eq(&view.access, &self.0.access.load()) {
            self.0.access.store(Arc::clone(&view.access));
        }
    }

    /// Who made a request that is for none of Callboard's own methods, if it has any role at all. It comes to call; the
    /// audit log has `protocol` in the place of a method.
    ///
    /// # Errors
    /// `Unauthenticated` or `PermissionDenied`.
    pub fn let_in<B>(
        &self,
        request: &Request<B>,
        protocol: &'static str,
    ) -> Result<Visitor, CallError> {
        if !self.0.asks {
            return Ok(Visitor::TRUSTED);
        }
        let visitor = self
            .visitor(request, Method { path: protocol, needs: Needs::Anything, streams: true })?;
        Ok(Visitor { needs: Permission::Call, ..visitor })
    }

    /// Ends, with the reason, when a visitor may no longer have its stream.
    #[must_use]
    pub fn until_unwelcome(&self, visitor: Visitor) -> BoxFuture<'static, CallError> {
        if !self.0.asks {
            return Box::pin(std::future::pending());
        }
        let method =
            Method { path: visitor.method, needs: Needs::One(visitor.needs), streams: true };
        Box::pin(revoked::until_unwelcome(self.clone(), visitor, method))
    }

    fn visitor<B>(&self, request: &Request<B>, method: Method) -> Result<Visitor, CallError> {
        let connection = request.extensions().get::<ConnectInfo>();
        let certificate = connection.and_then(ConnectInfo::certificate);
        let admitted = self.caller(request.headers(), certificate).and_then(|caller| {
            self.admit(&self.0.access.load(), &caller, method)?;
            Ok(caller)
        });
        let caller = admitted.inspect_err(|error| deny(request, error))?;
        let needs = match method.needs {
            Needs::One(permission) => permission,
            Needs::Nothing | Needs::Anything => Permission::Admin,
        };
        let holds = method.streams.then(Arc::<Held>::default);
        Ok(Visitor { caller, needs, method: method.path, holds })
    }

    fn now(&self) -> Millis {
        self.0.clock.now()
    }

    /// Who sent these headers over a connection with this certificate. A token says more than a certificate, because
    /// several callers may share a connection.
    fn caller(
        &self,
        headers: &HeaderMap,
        certificate: Option<&PeerCertificate>,
    ) -> Result<Caller, CallError> {
        if !self.0.asks {
            return Ok(Caller::Trusted);
        }
        let mut given = headers.get_all(AUTHORIZATION).iter();
        let Some(one) = given.next() else {
            return Ok(certificate.map_or_else(Caller::anonymous, |shown| {
                let (name, expires_at) = (format!("{CERT}{}", shown.name), shown.expires_at);
                Caller::Known(Arc::new(Principal { name, expires_at, ..Principal::default() }))
            }));
        };
        if given.next().is_some() {
            return Err(refused("the request has more than one authorization"));
        }
        let text = one.to_str().unwrap_or_default().trim();
        let token = match text.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                secret::unquoted(token.trim())
            }
            _ => return Err(refused("the authorization is not of the form `Bearer TOKEN`")),
        };
        let hash = secret::hash_of(token);
        if self.0.keys.root == Some(hash) {
            let root = Principal { name: ROOT.into(), is_root: true, ..Principal::default() };
            return Ok(Caller::Known(Arc::new(root)));
        }
        if let Some(holder) = self.0.access.load().holder(&hash) {
            return Ok(Caller::Known(Arc::new(holder)));
        }
        match &self.0.keys.tokens {
            Some(tokens) if !secret::is_key(token) => {
                Ok(Caller::Known(Arc::new(tokens.read(token, hash)?)))
            }
            _ => Err(refused("the API key is not known, or was revoked")),
        }
    }

    /// Checks that somebody like this may call the method at all.
    fn admit(&self, access: &Access, caller: &Caller, method: Method) -> Result<(), CallError> {
        access.check_known(caller, self.now())?;
        let fits = match method.needs {
            Needs::Nothing => true,
            Needs::Anything => access.has_any(caller),
            Needs::One(permission) => access.has_somewhere(caller, permission),
        };
        match (fits, caller) {
            (true, _) => Ok(()),
            (false, Caller::Known(who)) if who.name != callboard_types::access::ANONYMOUS => {
                let role = match method.needs {
                    Needs::One(permission) => permission.role().name(),
                    Needs::Nothing | Needs::Anything => "any",
                };
                let text = format!(
                    "{} has not the role {role}, which this needs; nothing was run. An admin can give it: \
                     `callboard access allow`",
                    who.name.escape_debug()
                );
                let error = CallError::new(ErrorKind::PermissionDenied, text).with("role", role);
                Err(error.with("principal", &who.name))
            }
            (false, _) => Err(unknown()),
        }
    }
}

fn refused(why: &str) -> CallError {
    CallError::new(ErrorKind::Unauthenticated, format!("{why}; nothing was run"))
}

/// Tells the log and the metrics who was sent away.
fn deny<B>(request: &Request<B>, error: &CallError) {
    ::metrics::counter!(REQUESTS_DENIED, "reason" => error.kind.reason()).increment(1);
    let remote = request.extensions().get::<TcpConnectInfo>().and_then(|info| info.remote_addr);
    let principal = error.metadata.get("principal").map_or("", String::as_str);
    let remote = remote.map(|address| address.to_string()).unwrap_or_default();
    let (method, reason) = (request.uri().path(), error.reason());
    tracing::info!(target: AUDIT, outcome = "denied", principal, method, reason, remote);
}

#[cfg(test)]
mod tests;
