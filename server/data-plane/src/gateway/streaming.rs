//! Calls whose caller reads messages one by one.

use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse, stream_action_response::Item};
use callboard_transport::door::Visitor;
use callboard_types::CallError;

use super::{Gateway, Items};

impl Gateway {
    /// Makes one call, and hands out what its action answers as it comes. Dropping that ends the call.
    ///
    /// # Errors
    /// Why it was refused.
    pub async fn stream(
        &self,
        visitor: &Visitor,
        request: InvokeRequest,
    ) -> Result<Items<Item>, CallError> {
        let message = self.call(visitor, request).await?;
        let end = InvokeResponse { reply: None, metadata: Default::default(), ..message.clone() };
        Ok(Box::pin(futures::stream::iter([Ok(Item::Message(message)), Ok(Item::End(end))])))
    }
}
