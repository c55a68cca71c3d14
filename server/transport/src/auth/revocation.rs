//! Ends a long-lived stream when the caller's API key is revoked or expires, or when the caller loses its role. The
//! stream also ends if the node's copy of the access rules becomes stale.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use callboard_types::{Access, CallError, Caller, Permission, access::stale_rules};
use futures::future::BoxFuture;
use http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use tonic::{Status, body::Body};

use super::{
    AuthContext, Authenticator,
    method_permissions::{Method, RequiredPermission},
};
use crate::status::to_status;

/// A response body that ends early when access is revoked.
struct RevocableBody {
    inner: Body,
    end: BoxFuture<'static, CallError>,
    ended: bool,
}

/// Wraps a streaming response so that it ends when the caller loses access. This also releases the stream's resources
/// on the node.
pub(super) fn watch(
    response: Response<Body>,
    authenticator: Authenticator,
    auth: AuthContext,
    method: Method,
) -> Response<Body> {
    response.map(|inner| {
        let end = Box::pin(until_revoked(authenticator, auth, method));
        Body::new(RevocableBody { inner, end, ended: false })
    })
}

pub(super) async fn until_revoked(
    authenticator: Authenticator,
    auth: AuthContext,
    method: Method,
) -> CallError {
    let mut changes = authenticator.0.rules.changes();
    let expires_at = match &auth.caller {
        Caller::Known(who) if who.expires_at.0 != 0 => Some(who.expires_at),
        _ => None,
    };
    // Keep host sessions open even if the access rules are stale. This is safe: the rules are stale only when the node
    // has no lease, and a node without a lease runs no turns. Closing a session would count as a failed attempt for
    // each of its turns.
    let is_exempt = matches!(
        method.needs,
        RequiredPermission::Public | RequiredPermission::One(Permission::Host)
    );
    let needs_rules = auth.caller.is_subject_to_rules() && !is_exempt;
    let mut stale = authenticator.0.stale.subscribe();
    let mut seen: Option<Arc<Access>> = None;
    loop {
        if *stale.borrow_and_update() && needs_rules && !authenticator.is_current() {
            return stale_rules();
        }
        // Check on the first iteration too, because the rules may have changed since the request was admitted.
        changes.mark_unchanged();
        let access = authenticator.0.rules.get();
        let is_same = seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, &access));
        if !is_same || expires_at.is_some() {
            let admitted = authenticator.admit(&access, &auth.caller, method);
            if let Err(error) = admitted.and_then(|()| auth.recheck_watched()) {
                return error;
            }
        }
        seen = Some(access);
        let expired = async {
            let Some(end) = expires_at else { return std::future::pending().await };
            let left = end.0.saturating_sub(authenticator.now().0).max(1);
            tokio::time::sleep(Duration::from_millis(left.unsigned_abs())).await;
        };
        tokio::select! {
            _ = changes.changed() => {}
            () = expired => {}
            _ = stale.changed(), if needs_rules => {}
        }
    }
}

impl http_body::Body for RevocableBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if let Poll::Ready(error) = self.end.as_mut().poll(cx) {
            self.ended = true;
            self.inner = Body::empty();
            let mut trailers = HeaderMap::new();
            // This cannot fail, because our own statuses are always valid header values.
            let _ = to_status(&error).add_header(&mut trailers);
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
