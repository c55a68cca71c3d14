//! The auth layer for Callboard's built-in gRPC services, whose descriptors declare the permission of each method.

use std::task::{Context, Poll};

use callboard_types::Caller;
use futures::future::{BoxFuture, Either, Ready, ready};
use http::{Request, Response};
use tonic::{Code, Status, body::Body};
use tower::{Layer, Service};

use super::{AUDIT, AuthContext, Authenticator, method_permissions, revocation};
use crate::status::to_status;

/// A service wrapped in the auth layer.
#[derive(Clone, Debug)]
pub struct AuthService<S> {
    inner: S,
    authenticator: Authenticator,
}

impl<S> Layer<S> for Authenticator {
    type Service = AuthService<S>;

    fn layer(&self, inner: S) -> AuthService<S> {
        AuthService { inner, authenticator: self.clone() }
    }
}

type ServiceResult<E> = Result<Response<Body>, E>;

impl<S, B> Service<Request<B>> for AuthService<S>
where
    S: Service<Request<B>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    /// Most calls use the inner service's future. Only streams and audited calls need a boxed future.
    type Future = Either<
        S::Future,
        Either<Ready<ServiceResult<S::Error>>, BoxFuture<'static, ServiceResult<S::Error>>>,
    >;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if !self.authenticator.0.is_required {
            request.extensions_mut().insert(AuthContext::TRUSTED);
            return Either::Left(self.inner.call(request));
        }
        let method = method_permissions::of(request.uri().path());
        let auth = match self.authenticator.authenticate_method(&request, method) {
            Ok(auth) => auth,
            Err(error) => {
                return Either::Right(Either::Left(ready(Ok(to_status(&error).into_http()))));
            }
        };
        request.extensions_mut().insert(auth.clone());
        if !method.streams && !method.is_administrative() {
            return Either::Left(self.inner.call(request));
        }
        let path = request.uri().path().to_owned();
        let authenticator = self.authenticator.clone();
        let response = self.inner.call(request);
        Either::Right(Either::Right(Box::pin(async move {
            let response = response.await?;
            if method.is_administrative() {
                record(&auth, &path, &response);
            }
            Ok(if method.streams {
                revocation::watch(response, authenticator, auth, method)
            } else {
                response
            })
        })))
    }
}

/// Writes the audit record of an administrative request.
fn record(auth: &AuthContext, method: &str, response: &Response<Body>) {
    let Caller::Known(who) = &auth.caller else { return };
    let status = Status::from_header_map(response.headers());
    if status.as_ref().is_some_and(|status| status.code() == Code::PermissionDenied) {
        // The permission check already wrote an audit record for the denial.
        return;
    }
    let outcome = status.map_or("done".to_owned(), |status| format!("{:?}", status.code()));
    let about = auth.audited();
    tracing::info!(target: AUDIT, outcome, principal = who.name, method, about);
}
