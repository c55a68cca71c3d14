//! Serves a sink as an actor type. The outbox of each emitting actor gives it order, retries and dead letters.
//!
//! The type is a pool, because a pool has no keys, and so all events of one actor share one queue. The process hosts the
//! type only while the broker is connected. Events then wait for a host, without using up their attempts.

use std::{sync::Arc, time::Duration};

use callboard::{
    Code, Host, Metadata,
    raw::{BoxFuture, Handler, Registration, TurnHandle, TurnInput, TurnOutput},
};
use callboard_connect_api::{Counts, SINK_TYPE_PREFIX, State};
use callboard_proto::types::v1::{
    ActionDefinition, ActorId, ActorTypeDefinition, Durability, Kind, Payload, RetryPolicy,
};
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use crate::{
    actors::{self, dead_letter},
    broker::{Sink, in_time},
    definition::Definition,
    error::{Error, Result, SendError},
    event::{self, Outgoing, PROTOBUF_TYPE, RESERVED_METADATA},
    process,
    task::Task,
};

/// The second spelling is that of a proto method, through which typed actors emit protobuf.
const ACTIONS: [&str; 2] = ["emit", "Emit"];
/// The maximum number of events that one sink sends concurrently. A pool's size cannot change after its registration.
const CONCURRENCY: u32 = 128;
/// The events that may wait at each instance. Each one occupies a delivery slot of a node, which other actors need too.
const MAILBOX_LIMIT: u32 = 6;
/// The number of attempts for an event that the broker keeps refusing, and the longest pause. Together they last 16 hours.
const ATTEMPTS_MAX: u32 = 1_000;
const PAUSE_MAX_MS: u64 = 60_000;
/// The longest delay that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

fn type_name(task: &Task) -> String {
    format!("{SINK_TYPE_PREFIX}{}", task.name)
}

pub(crate) async fn run(task: &Arc<Task>, definition: &Definition) -> Result<()> {
    let Some(sink) = task.unless_stopped(Box::pin(connect(task, definition))).await? else {
        return Ok(());
    };
    let (disconnected, mut causes) = mpsc::channel(1);
    let emitter = Arc::new(Emitter {
        task: Arc::clone(task),
        sink: Arc::clone(&sink),
        disconnected,
        retry_due: Mutex::default(),
    });
    let host = serve(task, emitter.clone()).await?;
    task.monitor().set_state(State::Running, None);
    let result = tokio::select! {
        () = task.stop.cancelled() => Ok(()),
        Some(cause) = causes.recv() => Err(Error::Broker(cause)),
        result = keep_checking(&*sink) => result,
        () = emitter.expire_failures() => Ok(()),
    };
    if let Err(error) = &result {
        task.monitor().set_state(State::Failing, Some(&error.to_string()));
    }
    host.drain().await;
    result
}

/// Never returns for a paused sink.
async fn connect(task: &Task, definition: &Definition) -> Result<Arc<dyn Sink>> {
    // A call to an unknown type soon becomes a dead letter, so the type must exist even if the broker is down.
    if task.process.cluster.actor_type(&definition.system, &type_name(task), "").await?.is_none() {
        serve(task, Arc::new(NotConnected)).await?.drain().await;
    }
    if task.connector.paused {
        task.monitor().set_state(State::Paused, None);
        return std::future::pending().await;
    }
    Ok(in_time("connect", definition.sink(task.context())?).await?.into())
}

pub(crate) async fn keep_checking(sink: &dyn Sink) -> Result<()> {
    loop {
        sleep(CHECK_INTERVAL).await;
        in_time("check the connection", sink.check()).await?;
    }
}

async fn serve(task: &Task, handler: Arc<dyn Handler>) -> Result<Host> {
    let retry = RetryPolicy {
        attempts_max: ATTEMPTS_MAX,
        pause_max_ms: PAUSE_MAX_MS,
        ..RetryPolicy::default()
    };
    let emit = |name| ActionDefinition {
        internal: true,
        retry: Some(retry.clone()),
        ..actors::action(name)
    };
    let pool = ActorTypeDefinition {
        durability: Durability::Volatile.into(),
        pool_max: CONCURRENCY,
        mailbox_limit: MAILBOX_LIMIT,
        ..actors::actor_type(&type_name(task), Kind::Pooled, ACTIONS.map(emit).into())
    };
    let registration = Registration {
        system: task.connector.system.clone(),
        types: vec![pool],
        ..Default::default()
    };
    let host = Host::start(
        actors::host_options(task.process.cluster.connection.clone()),
        vec![registration],
        handler,
    )?;
    process::registered(&host).await?;
    Ok(host)
}

/// Builds the event for a call or a channel message.
pub(crate) fn outgoing(
    id: String,
    sender: Option<ActorId>,
    payload: Payload,
    mut metadata: Metadata,
) -> Outgoing {
    let sender = sender.unwrap_or_default();
    let key = metadata.remove(event::KEY).unwrap_or(sender.key);
    // An action may pass on the metadata that it received, which describes another event.
    metadata.retain(|name, _| {
        let name = name.to_ascii_lowercase();
        !name.starts_with("callboard-") && !RESERVED_METADATA.contains(&&*name)
    });
    let Payload { content_type, type_url, data: payload } = payload;
    let message_type = (!type_url.is_empty()).then(|| (PROTOBUF_TYPE.to_owned(), type_url));
    let headers = metadata.into_iter().chain(message_type).collect();
    Outgoing { id, key, actor_type: sender.r#type, headers, content_type, payload }
}

pub(crate) async fn send(sink: &dyn Sink, event: &Outgoing) -> Result<(), SendError> {
    timeout(sink.timeout(), sink.send(event)).await.unwrap_or_else(|_| {
        Err(SendError::Disconnected(format!(
            "an event was not confirmed within {:?}",
            sink.timeout()
        )))
    })
}

fn unavailable(cause: &str) -> callboard::Error {
    callboard::Error::new(Code::Unavailable, "SINK_UNAVAILABLE", cause).retryable()
}

struct NotConnected;

impl Handler for NotConnected {
    fn run(&self, _: TurnInput) -> BoxFuture<'_, TurnOutput> {
        Box::pin(async { TurnOutput::error(unavailable("the sink has not connected yet")) })
    }
}

struct Emitter {
    task: Arc<Task>,
    sink: Arc<dyn Sink>,
    /// Carries the first error that requires a new connection.
    disconnected: mpsc::Sender<String>,
    /// The time by which the last refused event will have been retried.
    retry_due: Mutex<Option<Instant>>,
}

impl Handler for Emitter {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        Box::pin(async move {
            let result = if ACTIONS.contains(&&*input.handle.turn().action) {
                self.emit(&input.handle).await
            } else {
                Ok(())
            };
            result.map_or_else(TurnOutput::error, |()| TurnOutput::reply(Payload::default()))
        })
    }
}

impl Emitter {
    /// Ends the state `failing` if no retry has come. Another process has then sent the event.
    async fn expire_failures(&self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.retry_due.lock().take_if(|due| due.elapsed() > CHECK_INTERVAL).is_some() {
                self.task.monitor().set_state(State::Running, None);
            }
        }
    }

    async fn emit(&self, handle: &TurnHandle) -> callboard::Result<()> {
        let turn = handle.turn().clone();
        let monitor = self.task.monitor();
        let event =
            outgoing(turn.request_id, turn.caller, turn.payload.unwrap_or_default(), turn.metadata);
        // Heartbeats prevent a turn timeout, which would make the event a dead letter after three attempts.
        let mut sent = std::pin::pin!(send(&*self.sink, &event));
        let result = loop {
            match timeout(CHECK_INTERVAL, &mut sent).await {
                Ok(result) => break result,
                Err(_) => handle.heartbeat(),
            }
        };
        match result {
            Ok(()) => {
                monitor.count(Counts { accepted: 1, ..Counts::default() });
                monitor.set_state(State::Running, None);
                Ok(())
            }
            Err(SendError::Rejected(cause)) => {
                let cause = format!("sink {}, event {}: {cause}", self.task.name, event.id);
                monitor.count(Counts { dead_letters: 1, ..Counts::default() });
                monitor.error(&cause);
                Err(dead_letter::error("EVENT_REJECTED", cause))
            }
            Err(SendError::Retry(cause, delay)) => {
                let delay = delay.unwrap_or_default().min(RETRY_AFTER_MAX);
                *self.retry_due.lock() =
                    Some(Instant::now() + delay.max(Duration::from_millis(PAUSE_MAX_MS)));
                monitor.fail(&cause);
                Err(unavailable(&cause).retryable_after(delay))
            }
            Err(SendError::Disconnected(cause)) => {
                // If the channel is full, another turn has already reported the failure.
                let _ = self.disconnected.try_send(cause.clone());
                Err(unavailable(&cause))
            }
        }
    }
}
