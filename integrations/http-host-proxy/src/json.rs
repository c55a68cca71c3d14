//! Callboard's own dialect: the endpoint answers GET with a manifest, and POST with the result of a turn.

mod attempts;
mod callbacks;
mod empty;
mod execution;
mod failure;
mod idle;
mod late_callbacks;
mod manifest;
mod operation;
mod redeploy;
mod relay;
mod requests;
mod response;
mod result;
mod stream_write;
mod turn;
mod value;
mod version_check;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use callboard_proto::types::v1::ActorTypeDefinition;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::{sync::Semaphore, time::timeout};

use crate::{
    Error, HttpUrl, Settings,
    endpoint::{Endpoint, Fault},
    hosting::{Hosting, Registration, RunTurn as _},
    listener::{Request, Response, Routes},
    monitor::{CheckError, Monitored},
    payload::JSON,
};
use callbacks::Callbacks;
use manifest::Manifest;
use redeploy::{Discoveries, Names};
use relay::Relay;
use version_check::VersionCheck;

/// The time limit for reading the manifest. It allows for the cold start of a serverless function.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The header of the manifest that has a hash of the workflow code. An older proxy would reject a field.
const BUILD_HEADER: &str = "callboard-build";

/// The endpoint's description of its code.
#[derive(Clone, PartialEq)]
struct Declared {
    version: Option<String>,
    build: Option<String>,
    types: Vec<ActorTypeDefinition>,
}

pub(crate) struct JsonProxy {
    system: String,
    endpoint: Arc<Endpoint>,
    limit: Arc<Semaphore>,
    callbacks: Arc<Callbacks>,
    discoveries: Arc<Discoveries>,
    hosting: Arc<Hosting>,
    /// The manifest that the nodes accepted last.
    registered: Mutex<Option<Declared>>,
    /// False if the proxy has started the endpoint, which then cannot be redeployed on its own.
    is_remote: bool,
}

impl JsonProxy {
    pub(crate) fn new(
        settings: &Settings,
        callback_url: Option<&HttpUrl>,
        is_child: bool,
        listen: SocketAddr,
    ) -> Result<Self, Error> {
        let Settings { endpoint: url, secret, endpoint_ca, .. } = settings;
        if secret.is_none() && !url.is_loopback() {
            return Err(Error::Settings(format!(
                "requests to {url} must be signed, because it is not on loopback; set CALLBOARD_ENDPOINT_SECRET to \
                 the same random text for the proxy and the endpoint"
            )));
        }
        let own_url: HttpUrl = listen.to_string().parse()?;
        let endpoint =
            Arc::new(Endpoint::new(url.clone(), JSON, secret.clone(), endpoint_ca.as_deref())?);
        let hosting = Arc::new(Hosting::new(settings));
        let callback_url = callback_url.unwrap_or(&own_url).to_string();
        Ok(Self {
            system: settings.system.clone(),
            discoveries: Discoveries::new(Arc::clone(&endpoint)).into(),
            endpoint,
            limit: Semaphore::new(settings.concurrency.get().into()).into(),
            callbacks: Callbacks::new(&callback_url, !is_child, &hosting).into(),
            hosting,
            registered: Mutex::default(),
            is_remote: !is_child,
        })
    }

    async fn register_changes(&self) -> Result<(), CheckError> {
        let declared = self.discover().await?;
        if self.registered.lock().as_ref() == Some(&declared) {
            return Ok(self.hosting.resume().await?);
        }
        let Declared { version, build, types } = declared.clone();
        self.discoveries.set_version(version.clone());
        let version_check = version.clone().filter(|_| self.is_remote).map(|version| {
            VersionCheck::new(version, Arc::clone(&self.endpoint), Arc::clone(&self.discoveries))
        });
        let handler = Relay {
            version_check,
            versions: types.iter().map(|it| (it.name.clone(), it.state_version)).collect(),
            names: Names::new(&self.system, &types, Arc::clone(&self.discoveries)).into(),
            endpoint: Arc::clone(&self.endpoint),
            limit: Arc::clone(&self.limit),
            callbacks: Arc::clone(&self.callbacks),
        }
        .into_handler();
        let nodes = self.hosting.nodes();
        // A rejection is fatal, as it is for any host. The endpoint already runs the new code, so the old types must
        // not stay registered.
        self.hosting
            .register(Registration { system: self.system.clone(), version, build, types, handler })
            .await?;
        *self.registered.lock() = Some(declared);
        // The turns that wait for the new types may run on any of these nodes.
        self.hosting.wait_for_nodes(&nodes).await;
        Ok(())
    }

    async fn discover(&self) -> Result<Declared, Fault> {
        let response = timeout(DISCOVERY_TIMEOUT, self.endpoint.get()).await;
        let response = response.map_err(|_| Fault::TimedOut(DISCOVERY_TIMEOUT))??;
        let body = crate::without_bom(response.body());
        let invalid =
            |cause: &dyn std::fmt::Display| Fault::of_body(body, "a valid manifest", cause);
        let manifest: Manifest = parse(body).map_err(|error| invalid(&error))?;
        if manifest.types.is_empty() {
            return Err(invalid(&"`types` is empty"));
        }
        if let Some(name) = manifest.types.iter().find_map(manifest::ActorType::name_if_incomplete)
        {
            return Err(invalid(&format!(
                "the type {name:?} needs `actions`, `workflow` or `stream`"
            )));
        }
        let mut types: Vec<ActorTypeDefinition> =
            manifest.types.into_iter().map(Into::into).collect();
        types.sort_by(|a, b| a.name.cmp(&b.name));
        let build = response.headers().get(BUILD_HEADER).and_then(|it| it.to_str().ok());
        Ok(Declared {
            version: manifest.version,
            build: build.map(|it| format!("{it:.64}")),
            types,
        })
    }
}

impl Monitored for JsonProxy {
    fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    fn hostings(&self) -> Vec<Arc<Hosting>> {
        vec![Arc::clone(&self.hosting)]
    }

    async fn check(&self) -> Result<(), CheckError> {
        self.discoveries.serve(self.register_changes()).await
    }
}

impl Routes for JsonProxy {
    async fn handle(&self, request: Request) -> Response {
        self.callbacks.handle(request).await
    }

    fn readiness(&self) -> Result<(), String> {
        self.hosting.readiness()
    }
}

/// Parses one of the protocol's documents. An error names the field.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    let body = if empty::is_empty_list(body) { b"{}" } else { body };
    // serde would read an array as the fields in their order.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err("expected a JSON object".to_owned());
    }
    serde_json::from_slice(body).map_err(|error| {
        // Tracking the path is slower, so it is done only after a failure.
        let reader = &mut serde_json::Deserializer::from_slice(body);
        let located = serde_path_to_error::deserialize::<_, T>(reader).err();
        located.map_or_else(|| error.to_string(), |error| error.to_string())
    })
}

#[cfg(test)]
mod tests {
    use schemars::generate::SchemaSettings;
    use serde_json::json;

    use super::*;

    /// With `INSTA_UPDATE=always`, rewrites the file like the golden files of other tests.
    #[test]
    fn the_published_schema_describes_the_documents() {
        let mut received = SchemaSettings::draft2020_12().into_generator();
        received.subschema_for::<Manifest>();
        received.subschema_for::<result::TurnResult>();
        received.subschema_for::<callbacks::Call>();
        received.subschema_for::<callbacks::CallResult>();
        received.subschema_for::<stream_write::StreamWrite>();
        received.subschema_for::<operation::WorkflowRequest>();
        received.subschema_for::<response::WorkflowResponse>();
        received.subschema_for::<attempts::AttemptUpdate>();
        received.subschema_for::<late_callbacks::MissedOperation>();
        let mut sent = SchemaSettings::draft2020_12().for_serialize().into_generator();
        sent.subschema_for::<turn::Turn<'_>>();
        let mut definitions = received.take_definitions(true);
        definitions.extend(sent.take_definitions(true));
        let schema = json!({
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "$comment": "@generated by the tests of integrations/http-host-proxy/src/json.rs",
            "title": "Callboard's HTTP host protocol",
            "description": "The documents are Manifest, Turn, TurnResult, Call, CallResult, StreamWrite, WorkflowRequest, WorkflowResponse, AttemptUpdate and MissedOperation in $defs.",
            "$defs": definitions,
        });
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/http-host.schema.json");
        if std::env::var("INSTA_UPDATE").is_ok_and(|value| value == "always") {
            std::fs::write(path, format!("{schema:#}\n")).unwrap();
        }
        let published: serde_json::Value =
            serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert!(
            published == schema,
            "the schema is outdated; run this test with INSTA_UPDATE=always"
        );
    }

    #[test]
    fn the_examples_of_the_manual_are_accepted() {
        let blocks = include_str!("../../../docs/http-hosts.md").split("```json").skip(1);
        let blocks: Vec<_> = blocks.map(|block| block.split("```").next().unwrap()).collect();
        let [manifest, _turn, result, error, call, projection, append, tools, workflow, step] =
            blocks[..]
        else {
            panic!("{blocks:?}")
        };
        serde_json::from_str::<Manifest>(projection).unwrap();
        serde_json::from_str::<Manifest>(tools).unwrap();
        serde_json::from_str::<Manifest>(workflow).unwrap();
        serde_json::from_str::<operation::WorkflowRequest>(step).unwrap();
        serde_json::from_str::<Manifest>(manifest).unwrap();
        serde_json::from_str::<callbacks::Call>(call).unwrap();
        let tags = &Default::default();
        let before = result::Before { state: None, state_version: 2, declared_version: 2, tags };
        for text in [result, error, append] {
            serde_json::from_str::<result::TurnResult>(text).unwrap().into_output(&before).unwrap();
        }
    }
}
