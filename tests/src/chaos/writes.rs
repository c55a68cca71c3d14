//! Probe writes, separate from the clients' calls, that check whether the whole cluster can commit.

use std::time::Duration;

use callboard_proto::gateway::v1::{
    InvokeRequest, gateway_service_client::GatewayServiceClient, invoke_request::Argument,
};
use callboard_transport::status;
use callboard_types::{CallError, Millis, Retry};
use futures::future::try_join_all;

use super::{
    CALL_TIMEOUT, Error,
    actors::{self, REGISTER},
    cluster,
    history::CallKind,
};
use crate::net::Port;

/// The number of probe actors, which is enough for every node to own some.
pub const ACTORS: u8 = 24;

/// The delay before a write is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Builds a write to a register that no client uses.
#[must_use]
pub fn request(register: u64, deadline: Duration) -> InvokeRequest {
    let now = Millis::now().0;
    let (action, payload) = actors::request(0, &CallKind::Write { value: now.unsigned_abs() });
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

/// Writes to [`ACTORS`] actors concurrently through all nodes, retrying until each write is acknowledged. Returns the
/// first error of each write that was retried.
///
/// # Errors
/// Fails if a write fails permanently or times out.
pub async fn write_through_all_nodes(nodes: u8) -> Result<Vec<CallError>, Error> {
    let writes = (0..ACTORS).map(|actor| write(actor % nodes + 1, actor.into()));
    Ok(try_join_all(writes).await?.into_iter().flatten().collect())
}

async fn write(node: Port, register: u64) -> Result<Option<CallError>, Error> {
    let give_up = super::now() + CALL_TIMEOUT;
    let mut client = GatewayServiceClient::new(cluster::connect(node, CALL_TIMEOUT).await?);
    let request = request(register, CALL_TIMEOUT);
    let mut first = None;
    while let Err(status) = client.invoke(request.clone()).await {
        let error = status::from_status(&status);
        if error.retry() == Retry::Never || super::now() > give_up {
            return Err(Error::failed(format!("a write through node {node} failed: {error}")));
        }
        first.get_or_insert(error);
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Ok(first)
}
