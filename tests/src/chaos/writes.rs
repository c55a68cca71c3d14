//! Writes beside those of the clients, to see at a given moment whether the whole cluster commits.

use std::time::Duration;

use callboard_proto::gateway::v1::{
    InvokeRequest, gateway_service_client::GatewayServiceClient, invoke_request::Argument,
};
use callboard_transport::status;
use callboard_types::{CallError, Millis, Retry};
use futures::future::try_join_all;

use super::{
    Error, GIVE_UP,
    actors::{self, REGISTER},
    cluster,
    history::Act,
};
use crate::net::Port;

/// So many actors that every node owns some.
pub const ACTORS: u8 = 24;

/// Pause before a write is sent again.
const AGAIN: Duration = Duration::from_millis(100);

/// A write to a register that no client uses.
#[must_use]
pub fn request(register: u64, deadline: Duration) -> InvokeRequest {
    let now = Millis::now().0;
    let (action, payload) = actors::request(0, &Act::Write { value: now.unsigned_abs() });
    InvokeRequest {
        actor: Some(actors::id(REGISTER, &format!("write-{register}"))),
        action: action.into(),
        argument: payload.map(Argument::Payload),
        request_id: uuid::Uuid::now_v7().to_string(),
        created_at_ms: now,
        timeout_ms: u32::try_from(deadline.as_millis()).unwrap_or(u32::MAX),
        ..InvokeRequest::default()
    }
}

/// Writes to [`ACTORS`] actors at once through all nodes, with a long deadline, until each write is acknowledged. Returns
/// the first refusal of each write that had to be sent again.
///
/// # Errors
/// If one is refused for good, or not acknowledged in time.
pub async fn everywhere(nodes: u8) -> Result<Vec<CallError>, Error> {
    let writes = (0..ACTORS).map(|actor| write(actor % nodes + 1, actor.into()));
    Ok(try_join_all(writes).await?.into_iter().flatten().collect())
}

async fn write(node: Port, register: u64) -> Result<Option<CallError>, Error> {
    let give_up = super::now() + GIVE_UP;
    let mut client = GatewayServiceClient::new(cluster::connect(node, GIVE_UP).await?);
    let request = request(register, GIVE_UP);
    let mut first = None;
    while let Err(status) = client.invoke(request.clone()).await {
        let error = status::from_status(&status);
        if error.retry() == Retry::Never || super::now() > give_up {
            return Err(Error::failed(format!("node {node} does not commit: {error}")));
        }
        first.get_or_insert(error);
        tokio::time::sleep(AGAIN).await;
    }
    Ok(first)
}
