//! gRPC reflection for Callboard's built-in services and the services currently registered in a system. tonic's
//! implementation supports only a fixed set of descriptors.

use std::{
    collections::{BTreeSet, HashSet},
    convert::Infallible,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};

use callboard_transport::{auth::AuthContext, status::to_status};
use futures::{StreamExt as _, stream::BoxStream};
use prost_reflect::{DescriptorPool, FileDescriptor};
use tonic::{
    Code, Request, Response, Status, Streaming, body::Body, server::NamedService, service::Routes,
};
use tonic_reflection::pb::{
    v1::{
        self, ErrorResponse, ExtensionNumberResponse, FileDescriptorResponse, ListServiceResponse,
        ServerReflectionRequest, ServerReflectionResponse, ServiceResponse,
        server_reflection_request::MessageRequest,
        server_reflection_response::MessageResponse,
        server_reflection_server::{ServerReflection, ServerReflectionServer},
    },
    v1alpha,
};
use tower::Service;

use crate::{api::Api, error::STANDARD_DETAILS, headers, services::System};

static BUILTIN_DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::new();
    for set in [
        callboard_proto::FILE_DESCRIPTOR_SET,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        v1::FILE_DESCRIPTOR_SET,
        v1alpha::FILE_DESCRIPTOR_SET,
    ] {
        pool.decode_file_descriptor_set(set).expect("the built-in descriptors are valid");
    }
    pool
});

/// Adds the `v1` and `v1alpha` reflection services to `routes`.
pub(crate) fn add(routes: Routes, api: &Arc<Api>) -> Routes {
    let server = ServerReflectionServer::new(Reflection(Arc::clone(api)));
    routes.add_service(Alpha(server.clone())).add_service(server)
}

struct Reflection(Arc<Api>);

#[tonic::async_trait]
impl ServerReflection for Reflection {
    type ServerReflectionInfoStream = BoxStream<'static, Result<ServerReflectionResponse, Status>>;

    async fn server_reflection_info(
        &self,
        request: Request<Streaming<ServerReflectionRequest>>,
    ) -> Result<Response<Self::ServerReflectionInfoStream>, Status> {
        let system =
            headers::system(request.metadata().as_ref()).map_err(|error| to_status(&error))?;
        let context =
            Arc::new((Arc::clone(&self.0), AuthContext::of(&request), system.into_owned()));
        Ok(Response::new(Box::pin(request.into_inner().then(move |question| {
            let context = Arc::clone(&context);
            async move {
                let (api, auth, system) = &*context;
                let question = question?;
                let services = if api.may_describe(auth, system) {
                    api.services.of(system).await
                } else {
                    Arc::default()
                };
                let response =
                    question.message_request.as_ref().and_then(|it| respond(&services, it));
                Ok(ServerReflectionResponse {
                    valid_host: question.host.clone(),
                    original_request: Some(question),
                    message_response: Some(response.unwrap_or_else(not_found)),
                })
            }
        }))))
    }
}

fn respond(system: &System, question: &MessageRequest) -> Option<MessageResponse> {
    let of_users = system.services.values().map(|service| service.descriptor.parent_pool());
    let mut pools = [&*BUILTIN_DESCRIPTORS].into_iter().chain(of_users).chain([&*STANDARD_DETAILS]);
    let file = match question {
        MessageRequest::ListServices(_) => {
            let builtin =
                BUILTIN_DESCRIPTORS.services().map(|service| service.full_name().to_owned());
            let names = system.services.keys().cloned().chain(builtin);
            let service = names.map(|name| ServiceResponse { name }).collect();
            return Some(MessageResponse::ListServicesResponse(ListServiceResponse { service }));
        }
        MessageRequest::AllExtensionNumbersOfType(name) => {
            let mut numbers = BTreeSet::new();
            for message in pools.filter_map(|pool| pool.get_message_by_name(name)) {
                numbers.extend(message.extensions().map(|one| one.number().cast_signed()));
            }
            return Some(MessageResponse::AllExtensionNumbersResponse(ExtensionNumberResponse {
                base_type_name: name.clone(),
                extension_number: numbers.into_iter().collect(),
            }));
        }
        MessageRequest::FileByFilename(name) => pools.find_map(|pool| pool.get_file_by_name(name)),
        MessageRequest::FileContainingExtension(asked) => pools.find_map(|pool| {
            let message = pool.get_message_by_name(&asked.containing_type)?;
            Some(message.get_extension(asked.extension_number.cast_unsigned())?.parent_file())
        }),
        MessageRequest::FileContainingSymbol(name) => {
            // Search the service's own descriptors first. Other types may have registered an older version of the
            // service's proto file.
            let parent = name.rsplit_once('.').unwrap_or_default().0;
            let served = system.services.get(name).or_else(|| system.services.get(parent));
            let served = served.map(|service| service.descriptor.parent_pool());
            served.into_iter().chain(pools).find_map(|pool| file_of(pool, name))
        }
    };
    let file_descriptor_proto = with_imports(file?);
    Some(MessageResponse::FileDescriptorResponse(FileDescriptorResponse { file_descriptor_proto }))
}

fn file_of(pool: &DescriptorPool, symbol: &str) -> Option<FileDescriptor> {
    let declares = |name: &str| {
        let service = pool.get_service_by_name(name).map(|it| it.parent_file());
        service
            .or_else(|| pool.get_message_by_name(name).map(|it| it.parent_file()))
            .or_else(|| pool.get_enum_by_name(name).map(|it| it.parent_file()))
            .or_else(|| pool.get_extension_by_name(name).map(|it| it.parent_file()))
    };
    // A method, field or enum value is in the same file as its parent.
    declares(symbol).or_else(|| declares(symbol.rsplit_once('.')?.0))
}

/// Encodes a file together with all its imports. Otherwise the client would request each import by name, and might get
/// another service's version of the imported file.
fn with_imports(file: FileDescriptor) -> Vec<Vec<u8>> {
    let mut waiting = vec![file];
    let mut seen = HashSet::new();
    let mut encoded = Vec::new();
    while let Some(file) = waiting.pop() {
        if seen.insert(file.name().to_owned()) {
            encoded.push(file.encode_to_vec());
            waiting.extend(file.dependencies());
        }
    }
    encoded
}

fn not_found() -> MessageResponse {
    let error_message = format!(
        "no host has registered the requested symbol or file in this system; to search another system, set the \
         header {}",
        headers::SYSTEM
    );
    MessageResponse::ErrorResponse(ErrorResponse {
        error_code: Code::NotFound.into(),
        error_message,
    })
}

/// The `v1alpha` service, which differs from `v1` only in its name.
#[derive(Clone)]
struct Alpha(ServerReflectionServer<Reflection>);

impl NamedService for Alpha {
    const NAME: &'static str = v1alpha::server_reflection_server::SERVICE_NAME;
}

impl Service<http::Request<Body>> for Alpha {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = <ServerReflectionServer<Reflection> as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path().replacen("v1alpha", "v1", 1);
        *request.uri_mut() = path.parse().unwrap_or_default();
        self.0.call(request)
    }
}
