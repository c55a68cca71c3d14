//! Serves `package.Service/Method` over gRPC, gRPC-Web and Connect. The connectrpc crate implements the protocols.
//! Binary messages are passed through without decoding.

use std::sync::Arc;

use bytes::Bytes;
use callboard_data_plane::{gateway::effective_timeout_ms, transcode};
use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, limits};
use connectrpc::{
    CodecFormat, CompressionPolicy, ConnectError, ConnectRpcService, Dispatcher, EncodedBody,
    EncodedStream, Limits, MethodDescriptor, Payload, Protocol, RequestContext,
    dispatcher::{RequestStream, StreamingResult, UnaryResult},
};
use futures::{StreamExt as _, TryFutureExt as _};
use http::{HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full};
use prost::Message as _;
use tonic::body::Body;
use tower::ServiceExt as _;

use crate::{
    api::Api,
    error::{for_rpc, invalid},
    headers::{self, ReplyMetadata},
    rest::request::json_text,
    services::{Method, System},
};

/// The RPC adapter.
///
/// connectrpc decides from the path alone whether a method is unary or streaming. Here, the same path can mean a
/// different method in each system. The adapter therefore resolves the method itself, and then passes the request to
/// the connectrpc service for that kind of method.
pub(crate) struct Rpc {
    api: Arc<Api>,
    unary: ConnectRpcService<Methods>,
    read_only: ConnectRpcService<Methods>,
    streaming: ConnectRpcService<Methods>,
}

/// The dispatcher for all methods of one kind.
struct Methods(MethodDescriptor);

/// The authenticated caller and the method that it calls. Passed to the dispatcher in the request's extensions.
#[derive(Clone)]
struct ResolvedCall {
    api: Arc<Api>,
    auth: AuthContext,
    method: Arc<Method>,
}

// === impl Rpc ===

impl Rpc {
    pub(crate) fn new(api: &Arc<Api>) -> Self {
        let limit = limits::MESSAGE_BYTES_MAX;
        let limits =
            Limits::default().with_max_request_body_size(limit).with_max_message_size(limit);
        // Replies are not compressed, because that would take CPU time from the threads that run actors.
        let service = |kind| {
            let service = ConnectRpcService::new(Methods(kind)).with_limits(limits);
            service.with_compression_policy(CompressionPolicy::disabled())
        };
        Self {
            api: Arc::clone(api),
            unary: service(MethodDescriptor::unary(false)),
            read_only: service(MethodDescriptor::unary(true)),
            streaming: service(MethodDescriptor::server_streaming()),
        }
    }

    pub(crate) async fn serve(&self, request: Request<Body>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let mut head = Request::from_parts(head, ());
        // Treat these content types as JSON, because `curl -d` and `fetch` send them by default.
        let content_type = headers::text(head.headers(), CONTENT_TYPE);
        if ["application/x-www-form-urlencoded", "text/plain"]
            .iter()
            .any(|it| transcode::has_content_type(content_type, it))
        {
            head.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(transcode::JSON));
        }
        let reading = async {
            Ok::<_, CallError>((self.resolved(&head).await?, self.api.read_body(body).await?))
        };
        let mut response = match reading.await {
            Err(error) => for_rpc(&error).into_http_response(head.headers()),
            Ok((asked, body)) => {
                let service = match &asked.method {
                    method if method.descriptor.is_server_streaming() => &self.streaming,
                    method if method.read_only => &self.read_only,
                    _ => &self.unary,
                };
                head.extensions_mut().insert(asked);
                let Ok(response) = service.clone().oneshot(head.map(|()| Full::new(body))).await;
                response
            }
        };
        // connectrpc reports an error in both headers and trailers. Remove it from the headers, because a client that
        // finds it there does not wait for the details in the trailers.
        if response.headers_mut().remove("grpc-status").is_some() {
            response.headers_mut().remove("grpc-message");
        }
        let api = Arc::clone(&self.api);
        response.map(|body| {
            Body::new(body.map_frame(move |frame| frame.map_data(|data| api.charge_reply(data))))
        })
    }

    async fn resolved(&self, head: &Request<()>) -> Result<ResolvedCall, CallError> {
        let auth = self.api.authenticator.authenticate(head, "rpc")?;
        let system = headers::system(head.headers())?;
        self.api.check_system_access(&auth, &system)?;
        let path = head.uri().path().trim_start_matches('/');
        let (service, name) = path.split_once('/').unwrap_or((path, ""));
        let lookup = |system: &System| system.method(service, name);
        let Some(method) = self.api.services.find(&system, lookup).await else {
            let text = format!(
                "no host has registered the method {path:?} in system {system:?}; check the method's name, start a \
                 host that implements the method, or select another system with the header {}",
                headers::SYSTEM
            );
            return Err(self
                .api
                .gateway
                .router()
                .unless_stale(CallError::new(ErrorKind::UnknownAction, text)));
        };
        let is_unary = || Protocol::detect(head.headers()).is_some_and(|it| !it.is_streaming);
        if method.descriptor.is_server_streaming() && is_unary() {
            let actor_type = &method.view.name;
            let separator = if method.is_query { ":" } else { "/KEY/" };
            return Err(invalid(format!(
                "{path} returns a stream; use a gRPC or Connect streaming client, or POST \
                     /v1/{system}/{actor_type}{separator}{name}"
            )));
        }
        Ok(ResolvedCall { api: Arc::clone(&self.api), auth, method })
    }
}

// === impl ResolvedCall ===

impl ResolvedCall {
    fn of(context: &mut RequestContext) -> Self {
        context.extensions_mut().remove().expect("`serve` inserted the extension")
    }

    fn call(
        &self,
        context: &RequestContext,
        body: Bytes,
        format: CodecFormat,
    ) -> Result<InvokeRequest, CallError> {
        let data = if format == CodecFormat::Json {
            let text = json_text(&body).map_err(|failure| failure.error)?;
            transcode::message_from_text(&self.method.input, text)?.encode_to_vec().into()
        } else {
            body
        };
        let mut call = self.method.call(context.headers(), None, data)?;
        call.timeout_ms = effective_timeout_ms(call.timeout_ms, context.time_remaining());
        Ok(call)
    }

    fn response(
        &self,
        reply: InvokeResponse,
        format: CodecFormat,
    ) -> Result<EncodedBody, CallError> {
        let data: Bytes = if format == CodecFormat::Json {
            self.method.json(reply)?.into()
        } else {
            self.method.response(reply)?.data
        };
        Ok(data.into())
    }
}

// === impl Methods ===

impl Dispatcher for Methods {
    fn lookup(&self, _: &str) -> Option<MethodDescriptor> {
        Some(self.0)
    }

    fn call_unary(
        &self,
        _: &str,
        mut context: RequestContext,
        request: Payload,
        format: CodecFormat,
    ) -> UnaryResult {
        let resolved = ResolvedCall::of(&mut context);
        let call = resolved.call(&context, request.bytes().clone(), format);
        let answer = async move {
            let reply = resolved.api.gateway.call(&resolved.auth, call?).await?;
            Ok(response(ReplyMetadata::from_reply(&reply), resolved.response(reply, format)?))
        };
        Box::pin(answer.map_err(|error: CallError| for_rpc(&error)))
    }

    fn call_server_streaming(
        &self,
        _: &str,
        mut context: RequestContext,
        request: Bytes,
        format: CodecFormat,
    ) -> StreamingResult {
        let resolved = ResolvedCall::of(&mut context);
        let call = resolved.call(&context, request, format);
        let answer = async move {
            let (head, messages) = resolved.api.stream(resolved.auth.clone(), call?).await?;
            let messages: EncodedStream = Box::pin(messages.map(move |message| {
                message
                    .and_then(|reply| resolved.response(reply, format))
                    .map_err(|error| for_rpc(&error))
            }));
            Ok(response(ReplyMetadata::from_reply(&head), messages))
        };
        Box::pin(answer.map_err(|error: CallError| for_rpc(&error)))
    }

    fn call_client_streaming(
        &self,
        _: &str,
        _: RequestContext,
        _: RequestStream,
        _: CodecFormat,
    ) -> UnaryResult {
        Box::pin(async { Err(client_streaming_error()) })
    }

    fn call_bidi_streaming(
        &self,
        _: &str,
        _: RequestContext,
        _: RequestStream,
        _: CodecFormat,
    ) -> StreamingResult {
        Box::pin(async { Err(client_streaming_error()) })
    }
}

fn response<B>(
    ReplyMetadata { headers, trailers }: ReplyMetadata,
    body: B,
) -> connectrpc::Response<B> {
    connectrpc::Response { body, headers, trailers, compress: None }
}

fn client_streaming_error() -> ConnectError {
    ConnectError::unimplemented(
        "client streaming is not supported; an action takes exactly one request",
    )
}
