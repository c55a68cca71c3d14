//! The requests that a connector process makes to Callboard's public API.

use std::time::Duration;

use bytes::Bytes;
use callboard::{ClientOptions, Code, Connection, raw::Client};
use callboard_connect_api::SYSTEM;
use callboard_proto::{
    control::v1::{
        GetActorTypeRequest, GetActorTypeResponse, GetOutboxRequest, GetOutboxResponse,
        ListHostsRequest, actor_types_service_client::ActorTypesServiceClient,
        hosts_service_client::HostsServiceClient, insight_service_client::InsightServiceClient,
    },
    gateway::v1::{
        GetStateRequest, InvokeRequest, gateway_service_client::GatewayServiceClient,
        invoke_request::Argument, invoke_response::Reply,
    },
    types::v1::{ActorId, Payload},
};
use prost::Message;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    actors::{
        self,
        cursor::{Batch, Committed},
    },
    error::{Error, Result},
};

/// The timeout of a request, including the SDK's retries. It outlasts the failover of a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of a call to the registry or the status. A report must not be much older than its time stamp.
const MANAGEMENT_TIMEOUT_MS: u32 = 5_000;

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) connection: Connection,
    pub(crate) client: Client,
}

fn unreadable(error: impl std::fmt::Display) -> Error {
    Error::Node(format!("cannot read the data of another callboard-connect version: {error}"))
}

pub(crate) fn management_actor(name: &str) -> ActorId {
    ActorId { system: SYSTEM.into(), r#type: name.into(), key: String::new() }
}

impl Cluster {
    pub(crate) fn new(connection: Connection) -> Result<Self> {
        let client =
            Client::new(ClientOptions { timeout: REQUEST_TIMEOUT, ..connection.clone().into() })?;
        Ok(Self { connection, client })
    }

    async fn call(
        &self,
        actor: ActorId,
        action: &str,
        argument: Payload,
        timeout_ms: u32,
    ) -> Result<Bytes> {
        let actor = Some(actor);
        let argument = Some(Argument::Payload(argument));
        let request = InvokeRequest {
            actor,
            action: action.into(),
            argument,
            timeout_ms,
            ..InvokeRequest::default()
        };
        match Box::pin(self.client.invoke(request)).await?.reply {
            Some(Reply::Payload(reply)) => Ok(reply.data),
            _ => Err(unreadable("the reply is empty")),
        }
    }

    /// Calls the registry or the status.
    pub(crate) async fn manage<T: DeserializeOwned>(
        &self,
        actor: &str,
        action: &str,
        argument: &impl Serialize,
    ) -> Result<T> {
        let reply = self.call(
            management_actor(actor),
            action,
            actors::json(argument),
            MANAGEMENT_TIMEOUT_MS,
        );
        serde_json::from_slice(&reply.await?).map_err(unreadable)
    }

    pub(crate) async fn commit(&self, cursor: &ActorId, batch: &Batch) -> Result<Committed> {
        let reply = self.call(cursor.clone(), "commit", actors::binary(batch.encode_to_vec()), 0);
        Committed::decode(reply.await?).map_err(unreadable)
    }

    /// Reads the committed state of a cursor or segment. An actor without a state gives the default.
    pub(crate) async fn state<T: Message + Default>(&self, actor: ActorId) -> Result<T> {
        let request = GetStateRequest { actor: Some(actor), ..GetStateRequest::default() };
        let response = self.client.rpc(request, |channel, request| async {
            GatewayServiceClient::new(channel).get_state(request).await
        });
        T::decode(Box::pin(response).await?.state.unwrap_or_default().data).map_err(unreadable)
    }

    pub(crate) async fn outbox(&self, actor: ActorId) -> Result<GetOutboxResponse> {
        let response =
            self.client.rpc(GetOutboxRequest { actor: Some(actor) }, |channel, request| async {
                InsightServiceClient::new(channel).get_outbox(request).await
            });
        Box::pin(response).await.map_err(|error| match error.code() {
            Code::Unimplemented => {
                Error::Node("the node is too old for connectors; upgrade all nodes first".into())
            }
            _ => error.into(),
        })
    }

    /// Returns a type, or `None` if no host has ever registered it. Its descriptors are omitted if they have `known_hash`.
    pub(crate) async fn actor_type(
        &self,
        system: &str,
        name: &str,
        known_hash: &str,
    ) -> Result<Option<GetActorTypeResponse>> {
        let request = GetActorTypeRequest {
            system: system.into(),
            r#type: name.into(),
            known_descriptor_hash: known_hash.into(),
        };
        let response = self.client.rpc(request, |channel, request| async {
            ActorTypesServiceClient::new(channel).get_actor_type(request).await
        });
        match Box::pin(response).await {
            Err(error) if error.code() == Code::NotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Returns true if a host of the type is connected to any node.
    pub(crate) async fn has_host(&self, system: &str, name: &str) -> Result<bool> {
        let response =
            self.client.rpc(ListHostsRequest { all_nodes: true }, |channel, request| async move {
                HostsServiceClient::new(channel).list_hosts(request).await
            });
        let type_name = format!("{system}/{name}");
        Ok(Box::pin(response)
            .await?
            .hosts
            .iter()
            .any(|host| !host.draining && host.types.contains(&type_name)))
    }
}
