//! The auth layer for Callboard's built-in gRPC services, whose descriptors declare the permission of each method.

use std::task::{Context, Poll};

use callboard_types::Caller;
use futures::future::{BoxFuture, Either, Ready, ready};
use http::{Request, Response};
use tonic::{Code, Status, body::Body};
use tower::{Layer, Service};

use super::{AUDIT, Door, Visitor, methods, revoked};
use crate::status::to_status;

/// A service wrapped in the auth layer.
#[derive(Clone, Debug)]
pub struct Guarded<S> {
    inner: S,
    door: Door,
}

impl<S> Layer<S> for Door {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { inner, door: self.clone() }
    }
}

type Answer<E> = Result<Response<Body>, E>;

impl<S, B> Service<Request<B>> for Guarded<S>
where
    S: Service<Request<B>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    /// Most calls use the inner service's future. Only streams and audited calls need a boxed future.
    type Future =
        Either<S::Future, Either<Ready<Answer<S::Error>>, BoxFuture<'static, Answer<S::Error>>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if !self.door.0.asks {
            request.extensions_mut().insert(Visitor::TRUSTED);
            return Either::Left(self.inner.call(request));
        }
        let method = methods::of(request.uri().path());
        let visitor = match self.door.visitor(&request, method) {
            Ok(visitor) => visitor,
            Err(error) => {
                return Either::Right(Either::Left(ready(Ok(to_status(&error).into_http()))));
            }
        };
        request.extensions_mut().insert(visitor.clone());
        if !method.streams && !method.is_administrative() {
            return Either::Left(self.inner.call(request));
        }
        let path = request.uri().path().to_owned();
        let (door, answer) = (self.door.clone(), self.inner.call(request));
        Either::Right(Either::Right(Box::pin(async move {
            let answer = answer.await?;
            if method.is_administrative() {
                record(&visitor, &path, &answer);
            }
            Ok(if method.streams { revoked::watch(answer, door, visitor, method) } else { answer })
        })))
    }
}

/// Writes the audit record of an administrative request.
fn record(visitor: &Visitor, method: &str, answer: &Response<Body>) {
    let Caller::Known(who) = &visitor.caller else { return };
    let status = Status::from_header_map(answer.headers());
    if status.as_ref().is_some_and(|status| status.code() == Code::PermissionDenied) {
        // The permission check already wrote an audit record for the denial.
        return;
    }
    let outcome = status.map_or("done".to_owned(), |status| format!("{:?}", status.code()));
    let about = visitor.audited();
    tracing::info!(target: AUDIT, outcome, principal = who.name, method, about);
}
