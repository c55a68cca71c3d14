//! Spawn's dialect. The application registers its actors with the proxy, and makes all its calls through the proxy.
//!
//! A named or pooled Spawn actor is an actor type of the same name. An actor that was spawned from an unnamed parent is
//! the actor `PARENT/NAME`. A projection is a named actor, and each of its rows is an actor of a second type.

mod application;
mod calls;
mod directory;
mod protos;
mod registrar;
mod relay;
mod rows;
mod value;
mod wire;

use std::{io::Write as _, path::PathBuf, sync::Arc};

use callboard_proto::types::v1::CallError;
use flate2::{Compression, write::GzEncoder};
use http::{
    HeaderValue, Method, StatusCode,
    header::{ACCEPT_ENCODING, CONTENT_ENCODING},
};
use percent_encoding::percent_decode_str;
use prost::Message;
use tokio_util::sync::CancellationToken;

use crate::{
    Error, Settings,
    endpoint::Endpoint,
    errors::invalid_request,
    hosting::Hosting,
    listener::{self, Request, Response, Routes},
    monitor::{CheckError, Monitored},
};
use calls::Calls;
use directory::Directory;
pub use directory::{DIRECTORY_TYPE, directory_entry};
use registrar::Registrar;
pub use value::to_payload;

/// The path of the registration, and the prefix of the other routes.
const API_PATH: &str = "/api/v1/system";

/// The settings that only Spawn's dialect has.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many revisions of each stateful actor are kept.
    pub history_revisions: u32,
    /// Where the registration is saved. An application registers only once, so a restarted proxy needs the file.
    pub registration_file: Option<PathBuf>,
    /// True to end after the registration, without running a turn or accepting a call.
    pub register_only: bool,
    /// True to lift the size limit for Spawn's Node SDK, which does not need it on Bun.
    pub large_requests: bool,
}

pub(crate) struct SpawnProxy {
    client: callboard::raw::Client,
    directory: Arc<Directory>,
    registrar: Registrar,
    register_only: bool,
    pub(crate) finished: CancellationToken,
}

impl SpawnProxy {
    pub(crate) fn new(settings: &Settings, options: &Options) -> Result<Self, Error> {
        let client = callboard::raw::Client::new(settings.connection.clone())?;
        let directory = Arc::new(Directory::new(client.clone()));
        let registrar = Registrar::new(settings, options, Arc::clone(&directory))?;
        let register_only = options.register_only;
        let finished = CancellationToken::new();
        Ok(Self { client, directory, registrar, register_only, finished })
    }

    /// Returns the encoded response, or `None` if there is no such route. As in Spawn, the body of a POST names the
    /// actor, and the names in the path are ignored. SDKs do not escape them.
    async fn route(&self, request: Request) -> Result<Option<Vec<u8>>, CallError> {
        let method = request.method().clone();
        let uri = request.uri().clone();
        let Some(path) = uri.path().strip_prefix(API_PATH) else { return Ok(None) };
        let application = self.registrar.application();
        let calls =
            Calls { client: &self.client, directory: &self.directory, application: &application };
        let segments: Vec<&str> = path.split('/').filter(|it| !it.is_empty()).collect();
        let response = match (method, &segments[..]) {
            (Method::POST, []) => {
                self.registrar.register(decode(request, "RegistrationRequest").await?).await?;
                if self.register_only {
                    self.finished.cancel();
                }
                let proxy_info = Some(wire::ProxyInfo {
                    protocol_major_version: 1,
                    protocol_minor_version: 2,
                    proxy_name: "callboard".to_owned(),
                    proxy_version: env!("CARGO_PKG_VERSION").to_owned(),
                });
                wire::RegistrationResponse { status: accepted(), proxy_info }.encode_to_vec()
            }
            _ if self.register_only => {
                return Err(invalid_request("the proxy runs with --register-only"));
            }
            (Method::POST, [_, "actors", "spawn"]) => {
                let request: wire::SpawnRequest = decode(request, "SpawnRequest").await?;
                calls.spawn(request.actors, revision(uri.query().unwrap_or_default())?).await?;
                wire::StatusResponse { status: accepted() }.encode_to_vec()
            }
            (Method::POST, [_, "actors", ..]) => {
                calls.invoke(decode(request, "InvocationRequest").await?).await?.encode_to_vec()
            }
            (Method::GET, [system, "actors", name]) => {
                let [system, name] =
                    [system, name].map(|it| percent_decode_str(it).decode_utf8_lossy());
                calls.state(&system, &name).await?.encode_to_vec()
            }
            _ => return Ok(None),
        };
        Ok(Some(response))
    }
}

impl Routes for SpawnProxy {
    async fn handle(&self, request: Request) -> Response {
        let encodings = request.headers().get(ACCEPT_ENCODING).and_then(|it| it.to_str().ok());
        let compresses =
            request.uri().path() == API_PATH && encodings.is_some_and(|it| it.contains("gzip"));
        let (status, body) = match Box::pin(self.route(request)).await {
            Ok(Some(body)) if compresses => return compressed(&body),
            Ok(Some(body)) => (StatusCode::OK, body),
            Ok(None) => {
                (StatusCode::NOT_FOUND, failure(&invalid_request("the proxy has no such route")))
            }
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, failure(&error)),
        };
        listener::respond(status, wire::CONTENT_TYPE, body)
    }

    fn readiness(&self) -> Result<(), String> {
        self.registrar.readiness()
    }

    fn is_registered(&self) -> bool {
        self.registrar.is_registered()
    }
}

impl Monitored for SpawnProxy {
    fn endpoint(&self) -> &Endpoint {
        &self.registrar.endpoint
    }

    fn hostings(&self) -> Vec<Arc<Hosting>> {
        self.registrar.hostings()
    }

    async fn check(&self) -> Result<(), CheckError> {
        self.registrar.check().await
    }
}

/// Responds with gzip, as Spawn does. Spawn's Java SDK reads the response to its registration twice, and its HTTP
/// client throws on the second read unless the body was compressed.
fn compressed(body: &[u8]) -> Response {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let body = encoder.write_all(body).and_then(|()| encoder.finish()).expect("memory is writable");
    let mut response = listener::respond(StatusCode::OK, wire::CONTENT_TYPE, body);
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response
}

async fn decode<M: Message + Default>(request: Request, name: &str) -> Result<M, CallError> {
    let body = listener::read_body(request).await.map_err(invalid_request)?;
    M::decode(body).map_err(|error| {
        invalid_request(format!("the request body is truncated, or is not a {name}: {error}"))
    })
}

/// Reads the query parameter `revision`. 0 means the current revision, and so does a negative number.
fn revision(query: &str) -> Result<u64, CallError> {
    let text = query.split('&').find_map(|pair| pair.strip_prefix("revision=")).unwrap_or("0");
    let invalid = |_| invalid_request(format!("the revision {text:?} is not a number"));
    Ok(text.parse::<i64>().map_err(invalid)?.try_into().unwrap_or_default())
}

fn accepted() -> Option<wire::RequestStatus> {
    Some(wire::RequestStatus { status: wire::STATUS_OK, message: "Accepted".to_owned() })
}

/// Encodes an error. Most SDKs ignore the HTTP status, and take a response without a status field for a success.
fn failure(error: &CallError) -> Vec<u8> {
    let status = if is_unknown(error) { wire::STATUS_ACTOR_NOT_FOUND } else { wire::STATUS_ERROR };
    let message = format!("{}: {}", error.reason, error.message);
    wire::StatusResponse { status: Some(wire::RequestStatus { status, message }) }.encode_to_vec()
}

/// Returns true if a call failed because its target does not exist.
fn is_unknown(error: &CallError) -> bool {
    !error.from_actor && matches!(error.reason.as_str(), "UNKNOWN_TYPE" | "UNKNOWN_SYSTEM")
}
