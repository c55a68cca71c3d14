//! The node's state and the helpers that all protocol adapters share.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_data_plane::{
    budget::{Budget, MemoryCategory},
    catalog::TypeRuntime,
    gateway::{Gateway, Items},
};
use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse, stream_action_response::Item};
use callboard_transport::auth::{AuthContext, Authenticator};
use callboard_types::{CallError, ErrorKind, Permission, limits};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::BodyExt as _;
use tonic::body::Body;

use crate::{error::invalid, services::Services};

/// How long a caller may take to send the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) gateway: Gateway,
    pub(crate) authenticator: Authenticator,
    pub(crate) services: Services,
}

/// A partly received request body. Its bytes count against the memory budget for calls until it is dropped.
struct PartialBody<'a> {
    data: Vec<u8>,
    charged_bytes: i64,
    memory: &'a Budget,
}

impl Drop for PartialBody<'_> {
    fn drop(&mut self) {
        self.memory.adjust(MemoryCategory::Calls, -self.charged_bytes);
    }
}

impl Api {
    /// Rejects a caller that has no permission at all in `system`. Call this first, so that a response cannot reveal
    /// what the system contains.
    pub(crate) fn check_system_access(
        &self,
        auth: &AuthContext,
        system: &str,
    ) -> Result<(), CallError> {
        auth.check_within(system)
    }

    /// Returns true if the caller may see which services `system` has.
    pub(crate) fn may_describe(&self, auth: &AuthContext, system: &str) -> bool {
        Permission::ALL.into_iter().any(|any| auth.may_within(any, system))
    }

    /// Returns the registered type with this name.
    pub(crate) fn type_of(&self, system: &str, name: &str) -> Option<Arc<TypeRuntime>> {
        self.gateway.router().catalog().type_of(system, name).cloned()
    }

    /// Reads a request body, enforcing the limits on size, time and memory.
    pub(crate) async fn read_body(&self, mut body: Body) -> Result<Bytes, CallError> {
        let memory = self.gateway.router().budget();
        let mut arriving = PartialBody { data: Vec::new(), charged_bytes: 0, memory };
        let reading = async {
            while let Some(frame) = body.frame().await {
                let frame = frame
                    .map_err(|_| invalid("the request body ended unexpectedly; nothing was run"))?;
                let Some(data) = frame.data_ref() else { continue };
                if arriving.data.len() + data.len() > limits::MESSAGE_BYTES_MAX {
                    return Err(too_large());
                }
                arriving.data.extend_from_slice(data);
                if arriving.data.len() >= limits::MEMORY_WEIGHED_BYTES_MIN {
                    memory.admit()?;
                    let chunk_bytes = i64::try_from(data.len()).unwrap_or_default();
                    memory.adjust(MemoryCategory::Calls, chunk_bytes);
                    arriving.charged_bytes += chunk_bytes;
                }
            }
            Ok(())
        };
        let late = "timed out while reading the request body; nothing was run";
        let result = tokio::time::timeout(BODY_TIMEOUT, reading).await;
        result.map_err(|_| CallError::new(ErrorKind::DeadlineExceeded, late))??;
        Ok(std::mem::take(&mut arriving.data).into())
    }

    /// Wraps a reply so that its bytes count against the memory budget until the caller has read them.
    pub(crate) fn charge_reply(&self, reply: impl Into<Bytes>) -> Bytes {
        self.gateway.router().budget().hold(MemoryCategory::Replies, reply.into())
    }

    /// Calls a streaming action. Returns its first item, from which the response headers are built, and the stream of
    /// its messages.
    ///
    /// Waiting for the first item lets every protocol report an immediate failure as an error status.
    pub(crate) async fn stream(
        &self,
        auth: AuthContext,
        call: InvokeRequest,
    ) -> Result<(InvokeResponse, Items<InvokeResponse>), CallError> {
        let items = self.gateway.stream(&auth, call).await?;
        let mut items = self.while_authorized(auth, items);
        let first = items.try_next().await?;
        let head = first.as_ref().map(|(Item::Message(one) | Item::End(one))| one.clone());
        let messages = stream::iter(first.map(Ok)).chain(items).try_filter_map(|item| {
            std::future::ready(Ok(if let Item::Message(one) = item { Some(one) } else { None }))
        });
        Ok((head.unwrap_or_default(), messages.boxed()))
    }

    /// Wraps a stream so that it ends with an error when the caller's credentials or permissions are revoked.
    pub(crate) fn while_authorized<T: Send + 'static>(
        &self,
        auth: AuthContext,
        items: Items<T>,
    ) -> Items<T> {
        let mut items = items.take_until(self.authenticator.until_revoked(auth));
        Box::pin(stream::poll_fn(move |cx| {
            items.poll_next_unpin(cx).map(|item| item.or_else(|| items.take_result().map(Err)))
        }))
    }
}

pub(crate) fn too_large() -> CallError {
    let limit = limits::MESSAGE_BYTES_MAX;
    let text = format!("the request body exceeds the limit of {limit} bytes; nothing was run");
    CallError::new(ErrorKind::PayloadTooLarge, text).with("limit", limit)
}
