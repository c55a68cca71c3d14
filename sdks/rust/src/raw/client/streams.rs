//! Requests whose response is a stream: streaming actions and subscriptions.

use callboard_proto::gateway::v1::{
    InvokeRequest, StreamActionRequest, StreamActionResponse, SubscribeRequest, SubscribeResponse,
    stream_action_response::Item as ActionItem, subscribe_response::Item as ChannelItem,
};
use futures::{StreamExt, stream};
use tokio::time::sleep;
use tonic::Streaming;

use super::{Client, check_size, gateway, nodes::Route};
use crate::{
    Code, Error, Result, Retry,
    raw::{BoxStream, backoff::Backoff},
};

/// A response stream, and the route on which it was opened.
pub(super) type Responses<T> = (Streaming<T>, Route);

impl Client {
    /// Calls a streaming action and waits for its first item. The last item of the stream is `End` or an error.
    ///
    /// The call is retried only until the first item arrives. The timeout applies to the whole stream, and dropping the
    /// stream cancels the call.
    pub async fn stream(
        &self,
        mut request: InvokeRequest,
    ) -> Result<BoxStream<'static, Result<ActionItem>>> {
        check_size("call", &request)?;
        let mut retries = self.retries(request.timeout_ms);
        retries.identify(&mut request.request_id, &mut request.created_at_ms);
        let request_id = Some(Box::<str>::from(request.request_id.as_str()));
        let identify = move |error| Error { request_id: request_id.clone(), ..error };
        let opening = retries.run(|(timeout_ms, age_ms)| {
            self.open_action(InvokeRequest { timeout_ms, age_ms, ..request.clone() })
        });
        let (first, responses) = opening.await.map_err(&identify)?;
        let continues = |item: &ActionItem| matches!(item, ActionItem::Message(_));
        let open = continues(&first).then(|| (self.clone(), retries, responses));
        let rest = stream::unfold(open, move |open| async move {
            let (client, retries, mut responses) = open?;
            let item = retries.attempt(client.next_action_item(&mut responses)).await;
            let open = item.as_ref().is_ok_and(continues).then_some((client, retries, responses));
            Some((item, open))
        });
        let rest = rest.map(move |item| item.map_err(&identify));
        Ok(stream::iter([Ok(first)]).chain(rest).fuse().boxed())
    }

    pub(super) async fn open_action(
        &self,
        call: InvokeRequest,
    ) -> Result<(ActionItem, Responses<StreamActionResponse>)> {
        let request = StreamActionRequest { call: Some(call) };
        let open = |channel| async { gateway(channel).stream_action(request).await };
        let mut responses = self.0.nodes.routed_rpc(open).await?;
        Ok((self.next_action_item(&mut responses).await?, responses))
    }

    pub(super) async fn next_action_item(
        &self,
        responses: &mut Responses<StreamActionResponse>,
    ) -> Result<ActionItem> {
        self.next_item(responses, |response| response.item).await
    }

    /// Subscribes to channels, and waits up to the client's timeout for the confirmation, which is the first item.
    ///
    /// The stream then resumes after lost connections, and ends only with an error that cannot be retried.
    pub async fn subscribe(
        &self,
        request: SubscribeRequest,
    ) -> Result<BoxStream<'static, Result<ChannelItem>>> {
        let (first, responses) = self.retries(0).run(|_| self.open_channels(&request)).await?;
        let mut subscription = Subscription { client: self.clone(), request, responses };
        subscription.remember_position(&first);
        let rest = stream::try_unfold(subscription, |mut subscription| async {
            Ok(Some((subscription.next().await?, subscription)))
        });
        Ok(stream::iter([Ok(first)]).chain(rest).fuse().boxed())
    }

    async fn open_channels(
        &self,
        request: &SubscribeRequest,
    ) -> Result<(ChannelItem, Responses<SubscribeResponse>)> {
        let open = |channel| async { gateway(channel).subscribe(request.clone()).await };
        let mut responses = self.0.nodes.routed_rpc(open).await?;
        Ok((self.next_item(&mut responses, |response| response.item).await?, responses))
    }

    /// Returns the next item, skipping the kinds that newer protocol versions have added.
    async fn next_item<T, I>(
        &self,
        (stream, route): &mut Responses<T>,
        item: fn(T) -> Option<I>,
    ) -> Result<I> {
        let error = loop {
            match stream.message().await.map(|response| response.map(item)) {
                Ok(Some(Some(item))) => return Ok(item),
                Ok(Some(None)) => {}
                Ok(None) => break Error::connection_lost("the node closed the stream early"),
                Err(status) => break status.into(),
            }
        };
        Err(self.0.nodes.failed(route, error))
    }
}

pub(super) async fn wait_to_resume(backoff: &mut Backoff, error: &Error) {
    tracing::debug!(?error, "the subscription was interrupted; resuming");
    let unavailable = error.code() == Code::Unavailable;
    let delay = if unavailable { backoff.reconnect() } else { backoff.rejection() };
    sleep(delay.max(error.retry_after().unwrap_or_default())).await;
}

struct Subscription {
    client: Client,
    request: SubscribeRequest,
    responses: Responses<SubscribeResponse>,
}

impl Subscription {
    async fn next(&mut self) -> Result<ChannelItem> {
        let mut backoff = Backoff::default();
        let mut next = self.client.next_item(&mut self.responses, |response| response.item).await;
        while let Some(error) = next.as_ref().err().filter(|error| error.retry() != Retry::Never) {
            wait_to_resume(&mut backoff, error).await;
            next = self.client.open_channels(&self.request).await.map(|(first, responses)| {
                self.responses = responses;
                first
            });
        }
        next.inspect(|item| self.remember_position(item))
    }

    fn remember_position(&mut self, item: &ChannelItem) {
        let token = match item {
            ChannelItem::Subscribed(subscribed) => &subscribed.resume_token,
            ChannelItem::Message(message) => &message.resume_token,
            ChannelItem::Missed(_) => return,
        };
        if !token.is_empty() {
            self.request.resume_token.clone_from(token);
        }
    }
}
