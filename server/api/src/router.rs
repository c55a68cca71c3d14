//! Routes each request on the gateway port to the adapter for its protocol.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use callboard_data_plane::gateway::Gateway;
use callboard_transport::auth::{AuthService, Authenticator};
use connectrpc::Protocol;
use futures::future::{BoxFuture, Either};
use http::{
    Method, Request, Response, Version,
    header::{CONTENT_TYPE, ORIGIN},
};
use tokio_util::sync::CancellationToken;
use tonic::{body::Body, service::Routes};
use tonic_web::GrpcWebLayer;
use tower::{Layer as _, Service, ServiceExt as _, service_fn};

use crate::{
    Origins,
    api::Api,
    console,
    drain_body::drain_on_drop,
    error::HttpError,
    headers,
    mcp::{Mcp, McpSettings},
    reflection, rest,
    rpc::Rpc,
    services::Services,
    socket::{self, Sockets},
};

/// The path prefixes of Callboard's built-in gRPC methods.
const BUILTIN_PREFIXES: [&str; 4] =
    ["/callboard.gateway.", "/callboard.host.", "/callboard.control.", "/grpc."];

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The service that handles all requests on the gateway port. Cheap to clone.
#[derive(Clone)]
pub struct HttpRouter(Arc<Adapters>);

struct Adapters {
    own: AuthService<Routes>,
    api: Arc<Api>,
    rpc: Rpc,
    sockets: Sockets,
    origins: Origins,
    mcp: Option<Arc<Mcp>>,
}

impl HttpRouter {
    /// Combines Callboard's `own` gRPC services, users' services, and reflection for both. The auth layer covers all of
    /// them.
    #[must_use]
    pub fn new(
        gateway: Gateway,
        authenticator: Authenticator,
        own: Routes,
        origins: Origins,
        mcp: Option<McpSettings>,
    ) -> Self {
        let services = Services::new(gateway.router().catalog_reader());
        let api = Arc::new(Api { gateway, authenticator, services });
        let own = api.authenticator.layer(reflection::add(own, &api).prepare());
        Self(Arc::new(Adapters {
            own,
            rpc: Rpc::new(&api),
            sockets: Sockets::new(&api),
            mcp: mcp.map(|settings| Arc::new(Mcp::new(&api, settings))),
            api,
            origins,
        }))
    }

    /// Returns a future that closes all WebSockets once `closing` is cancelled, and completes when they are closed. The
    /// HTTP server's own shutdown does not include upgraded connections.
    pub fn close_sockets_on(&self, closing: CancellationToken) -> BoxFuture<'static, ()> {
        let adapters = Arc::clone(&self.0);
        Box::pin(async move {
            closing.cancelled().await;
            adapters.sockets.close().await;
        })
    }

    /// Serves the console's files, or checks the request's origin, applies CORS and routes the request.
    fn check_origin_and_route(&self, request: Request<Body>) -> ResponseFuture {
        if let Some(file) = console::serve(&request) {
            return Box::pin(std::future::ready(Ok(file)));
        }
        if let Err(error) = self.0.origins.check(&request) {
            return Box::pin(std::future::ready(Ok(HttpError::from(error).response(None))));
        }
        if socket::is_upgrade(&request) {
            let response = self.0.sockets.accept(request.map(drop));
            return Box::pin(std::future::ready(Ok(response)));
        }
        if !request.headers().contains_key(ORIGIN) {
            return self.route(request);
        }
        let front = self.clone();
        let route = service_fn(move |request| front.route(request));
        Box::pin(Origins::cors().layer(route).oneshot(request))
    }

    fn route(&self, request: Request<Body>) -> ResponseFuture {
        if let Some(mcp) = self.0.mcp.as_ref().filter(|mcp| mcp.serves(request.uri().path())) {
            let mcp = Arc::clone(mcp);
            return Box::pin(async move { Ok(mcp.serve(request).await) });
        }
        let adapters = Arc::clone(&self.0);
        let detected = Protocol::detect(request.headers());
        match detected {
            Some(detected) if detected.protocol != Protocol::Connect && is_builtin(&request) => {
                Box::pin(GrpcWebLayer::new().layer(adapters.own.clone()).oneshot(request))
            }
            // connectrpc cannot read base64-encoded gRPC-Web, so convert it to gRPC first.
            Some(detected) if detected.is_text_mode => {
                let rpc = service_fn(move |request| Arc::clone(&adapters).rpc(request));
                Box::pin(GrpcWebLayer::new().layer(rpc).oneshot(request))
            }
            _ if is_rpc(&request) => adapters.rpc(request),
            _ => Box::pin(async move { Ok(rest::serve(&adapters.api, request).await) }),
        }
    }
}

impl Adapters {
    fn rpc(self: Arc<Self>, request: Request<Body>) -> ResponseFuture {
        Box::pin(async move { Ok(self.rpc.serve(request).await) })
    }
}

impl Service<Request<Body>> for HttpRouter {
    type Response = Response<Body>;
    type Error = Infallible;
    /// Requests from SDKs reach the built-in services without an extra boxed future.
    type Future = Either<<AuthService<Routes> as Service<Request<Body>>>::Future, ResponseFuture>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let headers = request.headers();
        let is_web = headers::text(headers, CONTENT_TYPE).starts_with("application/grpc-web");
        let is_page = is_web || headers.contains_key(ORIGIN) || request.method() != Method::POST;
        if request.version() == Version::HTTP_2 && !is_page && is_builtin(&request) {
            return Either::Left(self.0.own.clone().call(request));
        }
        Either::Right(self.check_origin_and_route(drain_on_drop(request)))
    }
}

fn is_builtin(request: &Request<Body>) -> bool {
    BUILTIN_PREFIXES.iter().any(|start| request.uri().path().starts_with(start))
}

/// Returns true for gRPC, gRPC-Web and Connect requests. A unary Connect call may lack an identifying header, in which
/// case it is recognized by a path of the form `/package.Service/Method`.
fn is_rpc(request: &Request<Body>) -> bool {
    let content_type = headers::text(request.headers(), CONTENT_TYPE);
    if ["application/grpc", "application/connect+"].iter().any(|it| content_type.starts_with(it))
        || request.headers().contains_key("connect-protocol-version")
    {
        return true;
    }
    let is_name = |name: &str| name.starts_with(|first: char| first.is_ascii_uppercase());
    let names = request.uri().path().trim_start_matches('/').split_once('/');
    names.is_some_and(|(service, method)| {
        service.rsplit_once('.').is_some_and(|(_, name)| is_name(name))
            && method.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    })
}
