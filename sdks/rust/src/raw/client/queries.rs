//! Queries, and reads of logs and resumable streams. Any node serves them, so they are neither routed nor
//! ordered with the calls to an actor.

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeResponse, StreamActionResponse, invoke_request::Argument,
    stream_action_response::Item,
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use serde_json::{
    json,
    value::{RawValue, to_raw_value},
};

use super::{
    Client, StreamPin, check_size,
    streams::{Responses, wait_to_resume},
    too_many_calls,
};
use crate::{
    ActorId, Error, LogEntry, LogPage, LogRead, Payload, PayloadExt, Result, Retry,
    client::reply_payload,
    codec::{Encoder, codec_error},
    query::Fields,
    raw::{BoxStream, LOG_ACTION, backoff::Backoff},
    streams::StreamPage,
};

impl Client {
    /// Runs a declared query, [`QUERY_ACTION`](crate::raw::QUERY_ACTION) or [`LOG_ACTION`], with retries.
    pub async fn query(&self, mut request: InvokeRequest) -> Result<InvokeResponse> {
        check_size("query", &request)?;
        let _permit = self.0.pending.try_acquire().map_err(|_| too_many_calls())?;
        let mut retries = self.retries(request.timeout_ms);
        retries.identify(&mut request.request_id, &mut request.created_at_ms);
        let attempts = retries.run(|(timeout_ms, age_ms)| {
            let attempt = InvokeRequest { timeout_ms, age_ms, ..request.clone() };
            async { self.send(attempt, &mut StreamPin::Primary)?.await }
        });
        attempts.await
    }

    /// Starts a live query, and waits up to `timeout_ms` for its first page. Every item is a whole page.
    ///
    /// The stream reconnects after lost connections, and ends only with an error that cannot be retried.
    pub async fn watch(
        &self,
        request: InvokeRequest,
    ) -> Result<BoxStream<'static, Result<Payload>>> {
        let start = (LiveCall::open(self.clone(), request).await?, WatchedPage::default());
        let pages = stream::try_unfold(start, |(mut call, mut page)| async {
            let current = page.update(call.next().await?)?;
            Ok(Some((current, (call, page))))
        });
        Ok(pages.boxed())
    }

    /// Follows an actor's log, starting after a position. The stream reconnects as in [`watch`](Self::watch).
    pub async fn follow_log(
        &self,
        actor: ActorId,
        after: u64,
    ) -> Result<BoxStream<'static, Result<LogEntry>>> {
        let pages = self.follow_log_pages(actor, LogRead::default().after(after)).await?;
        Ok(pages.map_ok(|page| stream::iter(page.entries).map(Ok)).try_flatten().boxed())
    }

    /// Like [`follow_log`](Self::follow_log), but yields whole pages, which may be empty. With
    /// [`LogRead::with_deletions`], a page also arrives when entries or the actor are deleted.
    pub async fn follow_log_pages(
        &self,
        actor: ActorId,
        read: LogRead,
    ) -> Result<BoxStream<'static, Result<LogPage>>> {
        let actor = Some(actor);
        let action = LOG_ACTION.into();
        let argument = Some(log_argument(read)?);
        let request = InvokeRequest { actor, action, argument, ..InvokeRequest::default() };
        let call = LiveCall::open(self.clone(), request).await?;
        let pages = stream::try_unfold(call, move |mut call| async move {
            let page: LogPage = call.next().await?.json()?;
            if let Some(last) = page.entries.last() {
                call.request.argument = Some(log_argument(read.after(last.position))?);
            }
            Ok(Some((page, call)))
        });
        Ok(pages.boxed())
    }

    /// Follows a resumable stream, starting after a position, until it has ended. It reconnects as in
    /// [`watch`](Self::watch).
    pub async fn follow_stream(
        &self,
        stream: ActorId,
        after: u64,
    ) -> Result<BoxStream<'static, Result<StreamPage>>> {
        let argument = |after| {
            Encoder::JSON.encode("argument", &json!({"after": after})).map(Argument::Payload)
        };
        let request = InvokeRequest {
            actor: Some(stream),
            action: "read".into(),
            argument: Some(argument(after)?),
            ..InvokeRequest::default()
        };
        let call = LiveCall::open(self.clone(), request).await?;
        let pages = stream::try_unfold(Some(call), move |call| async move {
            let Some(mut call) = call else { return Ok(None) };
            let page: StreamPage = call.next().await?.json()?;
            call.request.argument = Some(argument(page.position)?);
            let goes_on = !page.is_last();
            Ok(Some((page, goes_on.then_some(call))))
        });
        Ok(pages.boxed())
    }

    async fn open_live(
        &self,
        mut request: InvokeRequest,
    ) -> Result<(Item, Responses<StreamActionResponse>)> {
        let mut retries = self.retries(request.timeout_ms);
        retries.identify(&mut request.request_id, &mut request.created_at_ms);
        let attempts = retries.run(|(timeout_ms, age_ms)| {
            self.open_action(InvokeRequest { timeout_ms, age_ms, ..request.clone() })
        });
        attempts.await
    }
}

fn log_argument(read: LogRead) -> Result<Argument> {
    Encoder::JSON.encode("argument", &read).map(Argument::Payload)
}

/// A streaming call without a deadline, which is made again after each retryable error.
struct LiveCall {
    client: Client,
    request: InvokeRequest,
    first: Option<Item>,
    responses: Responses<StreamActionResponse>,
}

impl LiveCall {
    async fn open(client: Client, request: InvokeRequest) -> Result<Self> {
        check_size("query", &request)?;
        let (first, responses) = client.open_live(request.clone()).await?;
        Ok(Self { client, request, first: Some(first), responses })
    }

    async fn next(&mut self) -> Result<Payload> {
        let mut backoff = Backoff::default();
        let mut next = match self.first.take() {
            Some(first) => Ok(first),
            None => self.client.next_action_item(&mut self.responses).await,
        };
        while let Some(error) = next.as_ref().err().filter(|error| error.retry() != Retry::Never) {
            wait_to_resume(&mut backoff, error).await;
            next = self.client.open_live(self.request.clone()).await.map(|(first, responses)| {
                self.responses = responses;
                first
            });
        }
        match next? {
            Item::Message(response) => reply_payload(response.reply),
            // Only an action ends its stream, and reconnecting would run it again.
            Item::End(_) => {
                Err(Error::invalid(format!("{:?} is an action, not a query", self.request.action)))
            }
        }
    }
}

/// The latest page of a live JSON query, to which the node's changes apply.
#[derive(Default)]
struct WatchedPage(Fields);

#[derive(Deserialize)]
struct Splice<'a> {
    index: usize,
    remove: usize,
    #[serde(borrow)]
    insert: Vec<&'a RawValue>,
}

impl WatchedPage {
    /// Returns the whole page after this message.
    fn update(&mut self, message: Payload) -> Result<Payload> {
        // The messages of a protobuf query are always whole replies.
        let Ok(mut fields) = message.json::<Fields>() else { return Ok(message) };
        let (Some(rows), Some(changes), None) =
            (self.0.get("rows"), fields.remove("changes"), fields.get("rows"))
        else {
            self.0 = fields;
            return Ok(message);
        };
        let mut rows: Vec<&RawValue> = serde_json::from_str(rows.get()).map_err(codec_error)?;
        let changes: Vec<Splice<'_>> = serde_json::from_str(changes.get()).map_err(codec_error)?;
        for Splice { index, remove, insert } in changes {
            let end = index.saturating_add(remove);
            if end > rows.len() {
                return Err(codec_error(
                    "the node changed a row that the live query does not have",
                ));
            }
            rows.splice(index..end, insert);
        }
        fields.insert("rows".to_owned(), to_raw_value(&rows).map_err(codec_error)?);
        self.0.extend(fields);
        Encoder::JSON.encode("page", &self.0)
    }
}
