//! Stores the events of HTTP requests. Every process accepts requests, and concurrent requests share a commit.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};

use super::{
    deduplicator::Deduplicator,
    target::Target,
    timing::{IDLE_INTERVAL, LAG_INTERVAL},
    writer::BATCH_ITEMS_MAX,
};
use crate::{
    broker::{Received, Source},
    definition::Definition,
    directory::{Endpoint, Handle, Submission},
    error::Result,
    listener::{text, unavailable},
};

/// The maximum number of requests that wait for a commit. Further requests get 503.
const WAITING_MAX: usize = 1_024;
/// How long a request waits for a source that is starting, for example after `apply`.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a request waits for its commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Stores the events of webhook requests in batches. A request whose batch is dropped gets the response 503.
pub(super) async fn run(target: Arc<Target>, definition: &Definition) -> Result<()> {
    let task = Arc::clone(&target.task);
    let Some(mut store) = task.unless_stopped(Deduplicator::load(target)).await? else {
        return Ok(());
    };
    task.monitor().assign([0]);
    let (sender, mut requests) = mpsc::channel(WAITING_MAX);
    let mut next_reload = Instant::now();
    while !(requests.is_closed() && requests.is_empty()) {
        if task.stop.is_cancelled() {
            requests.close();
        } else if Instant::now() >= next_reload
            // A webhook never reconnects, so this is how it notices a rotated secret.
            && let Source::Webhook(webhook) = definition.source(task.context())?
        {
            task.handle.endpoint.send_replace(Endpoint::Open(webhook.into(), sender.clone()));
            next_reload = Instant::now() + LAG_INTERVAL;
        }
        let mut batch: Vec<Submission> = Vec::new();
        let _ = timeout(IDLE_INTERVAL, requests.recv_many(&mut batch, BATCH_ITEMS_MAX)).await;
        // Some senders never retry, so events are stored even while their type has no host.
        let can_store = store.writer.admit(false).await > 0;
        store.writer.report();
        if !can_store || batch.is_empty() {
            continue;
        }

        let mut items =
            store.route(batch.iter_mut().flat_map(|it| it.events.drain(..)).collect())?;
        store.store(&mut items).await?;
        for Submission { reply, .. } in batch {
            // The sender may have disconnected.
            let _ = reply.send(());
        }
    }
    Ok(())
}

/// Answers a request to a webhook.
pub(crate) async fn respond(handle: &Handle, request: &Request<Bytes>) -> Response<Bytes> {
    let mut endpoint = handle.endpoint.subscribe();
    let is_open = |it: &Endpoint| matches!(it, Endpoint::Open(_, sender) if !sender.is_closed());
    let open =
        timeout(START_TIMEOUT, endpoint.wait_for(is_open)).await.map(|it| it.map(|it| it.clone()));
    let Ok(Ok(Endpoint::Open(webhook, sender))) = open else { return unavailable() };
    match webhook.receive(request) {
        Received::Handshake(response) => response,
        Received::Refused(status, cause) => {
            handle.monitor.error(&format!("a request was refused with HTTP {status}: {cause}"));
            if status == StatusCode::SERVICE_UNAVAILABLE {
                unavailable()
            } else {
                text(status, &cause)
            }
        }
        Received::Events(events, _body) => {
            let (reply, stored) = oneshot::channel();
            if sender.try_send(Submission { events, reply, _body }).is_ok()
                && timeout(COMMIT_TIMEOUT, stored).await == Ok(Ok(()))
            {
                // Knative reads a body as a reply event, and counts the delivery as failed if it is none.
                let mut response = Response::default();
                *response.status_mut() = StatusCode::ACCEPTED;
                response
            } else {
                unavailable()
            }
        }
    }
}
