//! `callboard.control.v1.DeadLettersService`: lists, retries and drops the dead letters in the shared store.

mod batch;
mod filter;
mod retried_call;
mod running;

use std::sync::Arc;

use callboard_proto::control::v1::{
    DeadLetter, DeadLetterFilter, DropDeadLetterRequest, DropDeadLetterResponse,
    DropDeadLettersRequest, DropDeadLettersResponse, ListDeadLettersRequest,
    ListDeadLettersResponse, RetryDeadLetterRequest, RetryDeadLetterResponse,
    RetryDeadLettersRequest, RetryDeadLettersResponse,
    dead_letters_service_server::DeadLettersService,
};
use callboard_statestore::{DeadLetterRow, StateStore};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{
    ActorId, CallError, ErrorKind, Target, Tick,
    actor_id::{check_field, check_name},
    limits,
};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use self::{batch::Batch, filter::Scan, retried_call::RetriedCall, running::RunningRetries};
use super::{control::page_size, convert};
use crate::{
    channels::Publication,
    deliveries::{
        BroadcastItem, CallItem, Item,
        dead_letter::{DeadLetterBody, Origin},
    },
    fanout::{FanOutQueue, PublishJob, PublishWaiter},
    router::{Router, not_synced},
    store::read_error,
    transcode,
};

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub struct DeadLetters {
    router: Router,
    store: Arc<dyn StateStore>,
    fan_out: FanOutQueue,
    running: RunningRetries,
}

impl std::fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DeadLetters").finish_non_exhaustive()
    }
}

impl DeadLetters {
    /// Creates the service. The fan-out queue is used to retry channel messages.
    #[must_use]
    pub fn new(router: Router, store: Arc<dyn StateStore>, message: FanOutQueue) -> Self {
        Self { router, store, fan_out: message, running: RunningRetries::default() }
    }

    /// Checks that the caller may access the dead letters of a system or source type, and starts a scan of them.
    fn scan(
        &self,
        auth: &AuthContext,
        system: &str,
        source_type: String,
        filter: Option<DeadLetterFilter>,
    ) -> Result<Scan, CallError> {
        let system = convert::system_or_default(system);
        let target = match source_type.as_str() {
            "" => Target::system(system),
            source_type => Target::of_type(system, source_type),
        };
        self.router.admit(auth, &target)?;
        check_name("system", system)?;
        if !source_type.is_empty() {
            check_name("source type", &source_type)?;
        }
        Ok(Scan::new(
            Arc::clone(&self.store),
            system.into(),
            source_type,
            filter.unwrap_or_default(),
        ))
    }

    async fn list(
        &self,
        auth: &AuthContext,
        request: ListDeadLettersRequest,
    ) -> Result<ListDeadLettersResponse, CallError> {
        let scan = self.scan(auth, &request.system, request.source_type, request.filter)?;
        check_field("page_token", &request.page_token, limits::REQUEST_ID_BYTES_MAX)?;
        let page = scan.page(request.page_token, page_size(request.page_size)).await?;
        Ok(ListDeadLettersResponse {
            letters: page.letters,
            next_page_token: page.next.unwrap_or_default(),
        })
    }

    /// Starts or continues a bulk operation.
    fn batch(&self, scan: Scan, page_token: &str) -> Result<Batch, CallError> {
        if !self.router.clock().is_set() {
            return Err(not_synced());
        }
        Batch::new(scan, page_token, self.router.clock().advanced_now())
    }

    async fn retry_all(
        &self,
        auth: &AuthContext,
        request: RetryDeadLettersRequest,
    ) -> Result<RetryDeadLettersResponse, CallError> {
        let scan = self.scan(auth, &request.system, request.source_type, request.filter)?;
        let batch = self.batch(scan, &request.page_token)?;
        let end = batch.run(|id| async move { self.retry(auth, &id).await }).await?;
        Ok(RetryDeadLettersResponse {
            retried: end.done,
            failures: end.failures,
            next_page_token: end.next_page_token,
        })
    }

    async fn drop_all(
        &self,
        auth: &AuthContext,
        request: DropDeadLettersRequest,
    ) -> Result<DropDeadLettersResponse, CallError> {
        let scan = self.scan(auth, &request.system, request.source_type, request.filter)?;
        let batch = self.batch(scan, &request.page_token)?;
        let end = batch.run(|id| async move { self.drop_one(auth, &id).await }).await?;
        Ok(DropDeadLettersResponse {
            dropped: end.done,
            failures: end.failures,
            next_page_token: end.next_page_token,
        })
    }

    /// Retries a dead letter. It is deleted once its target has stored or run it, or every subscribed shard has recorded it.
    async fn retry(&self, auth: &AuthContext, id: &str) -> Result<(), CallError> {
        if !self.router.clock().is_set() {
            return Err(not_synced());
        }
        let row = self.find(auth, id).await?;
        let decoded = DeadLetterBody::decode(&row.payload)
            .and_then(|letter| Ok((Item::decode(&letter.item)?, letter.error, letter.origin)));
        let (item, error, origin) = decoded.map_err(|error| unreadable(&error))?;
        match item {
            Item::Call(item) => {
                let target = &item.target;
                let target = Target::actor(&target.system, &target.actor_type, &target.key);
                self.router.admit(auth, &target)?;
                let item = call_for_retry(*item, &error, origin, id);
                self.retry_call(id, &row.source, origin, item).await
            }
            Item::Broadcast(item) => {
                self.republish(row.source, *item).await?;
                self.delete(id).await
            }
        }
    }

    async fn delete(&self, id: &str) -> Result<(), CallError> {
        self.store.drop_dead_letter(id).await.map_err(|error| read_error(&error))?;
        Ok(())
    }

    /// Retries the call of a dead letter. If the target has already run the call, it deduplicates the retry by its
    /// request id. `item` must come from [`call_for_retry`], which assigns a new id where necessary.
    async fn retry_call(
        &self,
        id: &str,
        source: &ActorId,
        origin: Origin,
        item: CallItem,
    ) -> Result<(), CallError> {
        let target = &item.target;
        let actor_type =
            Arc::clone(self.router.catalog().require(&target.system, &target.actor_type)?);
        // The argument of a delayed call may still be JSON, because it did not match the action at the time.
        let argument = transcode::to_argument(&actor_type, &item.action, &item.argument)?;
        let item = CallItem { argument, ..item };
        let type_id = actor_type.view.id;
        let call = RetriedCall { actor_type, source: source.clone(), origin, item };
        let this = self.clone();
        let letter = id.to_owned();
        let is_stored = call.is_stored();
        let retry = async move {
            call.send(&this.router).await?;
            this.delete(&letter).await
        };
        if is_stored { retry.await } else { self.running.run(id, type_id, retry).await }
    }

    /// Republishes the message of a dead letter with its original id, so that shards that already recorded it do not
    /// record it again.
    async fn republish(&self, source: ActorId, item: BroadcastItem) -> Result<(), CallError> {
        let now = self.router.clock().now();
        if item.created_at.plus(limits::DELIVERED_WINDOW_MS) < now {
            let text = "the message is too old to be deduplicated, so a retry could deliver it to some actors twice; \
                the dead letter is kept. Drop the dead letter, or publish its payload as a new message";
            let error = CallError::new(ErrorKind::RequestExpired, text);
            return Err(error.with("window_ms", limits::DELIVERED_WINDOW_MS));
        }
        let message = Publication {
            id: item.id,
            system: Arc::clone(&source.system),
            channel: item.channel.into(),
            payload: item.payload,
            metadata: item.metadata,
            source: Some(source),
            // Use the current time, so that the message has as long to be delivered as a new one.
            published_at: now,
        };
        let (done, end) = oneshot::channel();
        let until = Tick::now().plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS);
        let job =
            PublishJob { message: Arc::new(message), until, done: PublishWaiter::Publisher(done) };
        self.fan_out.submit(job).map_err(|(_, error)| error)?;
        let end = end.await.map_err(|_| {
            let text = "the node stopped before it replied; the dead letter is kept. Retry it";
            CallError::new(ErrorKind::OutcomeUnknown, text)
        });
        end?.map(drop)
    }

    /// Loads a dead letter, and checks that the caller may access its source actor.
    async fn find(&self, auth: &AuthContext, id: &str) -> Result<DeadLetterRow, CallError> {
        check_field("id", id, limits::REQUEST_ID_BYTES_MAX)?;
        let row = self.store.dead_letter(id).await.map_err(|error| read_error(&error))?;
        let row = row.ok_or_else(|| unknown(id))?;
        let source = &row.source;
        let target = Target::actor(&source.system, &source.actor_type, &source.key);
        self.router.admit(auth, &target)?;
        Ok(row)
    }

    async fn drop_one(&self, auth: &AuthContext, id: &str) -> Result<(), CallError> {
        self.find(auth, id).await?;
        let dropped = self.store.drop_dead_letter(id).await.map_err(|error| read_error(&error))?;
        if dropped { Ok(()) } else { Err(unknown(id)) }
    }
}

/// Returns the call for retrying a dead letter.
///
/// If the target has stored the error under the original request id, reusing that id would only return the error again.
/// The call then gets a new id. The new id is derived from the dead letter's id, so retrying the same dead letter twice
/// runs the call once.
fn call_for_retry(item: CallItem, error: &CallError, origin: Origin, letter: &str) -> CallItem {
    // An accepted call always has its error stored under its id.
    let discarded = origin != Origin::Turn
        || item.is_final_error(error)
        || matches!(
            error.kind,
            ErrorKind::TurnCrashedHost
                | ErrorKind::InvalidHostAnswer
                | ErrorKind::StateTooLarge
                | ErrorKind::PayloadTooLarge
                | ErrorKind::CallCycle
                | ErrorKind::ChainTooLong
        );
    if discarded { CallItem { request_id: format!("retry-{letter}"), ..item } } else { item }
}

/// Converts a dead letter for operators. One that cannot be decoded is shown with only its id and source, so that it
/// can be dropped.
fn to_proto(row: DeadLetterRow) -> DeadLetter {
    let mut letter = DeadLetter {
        id: row.id,
        source: Some(convert::actor_id_to_proto(&row.source)),
        died_at_ms: row.died_at.0,
        ..DeadLetter::default()
    };
    let decoded =
        DeadLetterBody::decode(&row.payload).and_then(|body| Ok((Item::decode(&body.item)?, body)));
    match decoded {
        Ok((item, body)) => {
            letter.error = Some(convert::error_to_proto(&body.error));
            letter.attempts = body.attempts;
            match item {
                Item::Call(item) => {
                    letter.target = Some(convert::actor_id_to_proto(&item.target));
                    letter.action = item.action;
                    letter.metadata = item.metadata;
                    letter.payload = convert::payload_to_proto(item.argument);
                    letter.request_id = item.request_id;
                    letter.created_at_ms = item.created_at.0;
                }
                Item::Broadcast(item) => {
                    letter.channel = item.channel;
                    letter.metadata = item.metadata;
                    letter.payload = convert::payload_to_proto(item.payload);
                    letter.request_id = item.id;
                    letter.created_at_ms = item.created_at.0;
                }
            }
        }
        Err(error) => letter.error = Some(convert::error_to_proto(&unreadable(&error))),
    }
    letter.metadata.retain(|name, _| name.starts_with("event-"));
    letter
}

fn unknown(id: &str) -> CallError {
    let id: String = id.chars().take(64).collect();
    let text = format!(
        "there is no dead letter \"{}\"; it may have been retried or dropped",
        id.escape_debug()
    );
    CallError::new(ErrorKind::UnknownDeadLetter, text)
}

fn unreadable(error: &str) -> CallError {
    CallError::new(ErrorKind::Internal, format!("the dead letter cannot be read: {error}"))
}

#[tonic::async_trait]
impl DeadLettersService for DeadLetters {
    async fn list_dead_letters(
        &self,
        request: Request<ListDeadLettersRequest>,
    ) -> Result<Response<ListDeadLettersResponse>, Status> {
        let auth = AuthContext::of(&request);
        let page = self.list(&auth, request.into_inner()).await;
        page.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn retry_dead_letter(
        &self,
        request: Request<RetryDeadLetterRequest>,
    ) -> Result<Response<RetryDeadLetterResponse>, Status> {
        let retried = self.retry(&AuthContext::of(&request), &request.get_ref().id).await;
        retried.map_err(|error| to_status(&error))?;
        Ok(Response::new(RetryDeadLetterResponse {}))
    }

    async fn drop_dead_letter(
        &self,
        request: Request<DropDeadLetterRequest>,
    ) -> Result<Response<DropDeadLetterResponse>, Status> {
        let dropped = self.drop_one(&AuthContext::of(&request), &request.get_ref().id).await;
        dropped.map_err(|error| to_status(&error))?;
        Ok(Response::new(DropDeadLetterResponse {}))
    }

    async fn retry_dead_letters(
        &self,
        request: Request<RetryDeadLettersRequest>,
    ) -> Result<Response<RetryDeadLettersResponse>, Status> {
        let batch = self.retry_all(&AuthContext::of(&request), request.into_inner()).await;
        batch.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn drop_dead_letters(
        &self,
        request: Request<DropDeadLettersRequest>,
    ) -> Result<Response<DropDeadLettersResponse>, Status> {
        let batch = self.drop_all(&AuthContext::of(&request), request.into_inner()).await;
        batch.map(Response::new).map_err(|error| to_status(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::{Metadata, Payload};

    #[test]
    fn a_dead_letter_whose_turn_was_discarded_is_retried_with_a_new_id() {
        let item = CallItem {
            target: callboard_types::ActorId::parse("default", "Counter", "a").expect("valid"),
            action: "add".into(),
            argument: Payload::default(),
            request_id: "first".into(),
            created_at: callboard_types::Millis(1),
            metadata: Metadata::new(),
            hops: Vec::new(),
            chain: Vec::new(),
        };
        let id_of = |origin, kind| {
            call_for_retry(item.clone(), &CallError::new(kind, "no"), origin, "7").request_id
        };
        let id = |kind| id_of(Origin::Turn, kind);
        assert_eq!(id(ErrorKind::TurnCrashedHost), "retry-7");
        assert_eq!(id(ErrorKind::StateTooLarge), "retry-7");
        assert_eq!(id(ErrorKind::OutcomeUnknown), "first", "it may have run");
        assert_eq!(id(ErrorKind::UnknownType), "first");
        assert_eq!(id_of(Origin::Outside, ErrorKind::InvalidArgument), "retry-7", "it is stored");
    }
}
