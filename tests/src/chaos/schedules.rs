//! The schedule workload. Creates one-time and interval schedules ("alarms") while faults are injected, and deletes
//! some of them. Each schedule calls its own actor, which records every firing.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use callboard_proto::control::v1::{
    CreateScheduleRequest, DeleteScheduleRequest, Overlap, ScheduleSpec,
    schedule_spec::{Argument, When},
    schedules_service_client::SchedulesServiceClient,
};
use callboard_transport::status;
use callboard_types::{Millis, Retry};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::{task::JoinSet, time::timeout};
use tonic::transport::{Channel, Endpoint};

use super::{
    CALL_TIMEOUT, Error, actors, client::Shared, history::Event, node, side_effects::ALARM,
};

/// How much each firing adds.
pub const AMOUNT: u32 = 3;
/// The maximum number of concurrent schedule tasks.
const TASKS_MAX: usize = 16;
/// The range of the base pause between two new schedules, in milliseconds. The actual pause is this value times the
/// percentage of calls without side effects, so a run with more side effects also creates more schedules.
const PAUSE_MS: std::ops::Range<u64> = 3..9;
/// The delay until the first occurrence, in milliseconds.
const AHEAD_MS: std::ops::Range<i64> = 300..3_000;
/// The interval, in milliseconds.
const INTERVAL_MS: std::ops::Range<u64> = 150..600;
/// The number of firings of an interval schedule.
const FIRINGS: std::ops::Range<u32> = 4..12;
/// The delay between creating and deleting a schedule, in milliseconds.
const DELETE_MS: std::ops::Range<u64> = 0..2_500;
/// The catch-up window, in milliseconds. It is long enough that a clock jump never causes a firing to be skipped.
const WINDOW_MS: u64 = 24 * 3_600 * 1_000;
/// The timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Creates schedules until the run stops, then waits for the remaining schedule tasks.
///
/// # Errors
/// Fails if a schedule task panicked.
pub async fn run(shared: Arc<Shared>, seed: u64) -> Result<(), Error> {
    let mut random = StdRng::seed_from_u64(seed);
    let share = u64::from(100 - shared.side_effect_percent.min(99));
    let mut tasks = JoinSet::new();
    let ended = |error| Error::failed(format!("a schedule task failed: {error}"));
    while !shared.stopping.load(Ordering::Relaxed) {
        if tasks.len() >= TASKS_MAX
            && let Some(joined) = tasks.join_next().await
        {
            joined.map_err(ended)?;
        }
        // Always delete the first schedule, so that even a short run tests deletion.
        let deleted = tasks.is_empty() || random.random_ratio(1, 3);
        tasks.spawn(run_schedule(Arc::clone(&shared), random.random(), deleted));
        tokio::time::sleep(Duration::from_millis(random.random_range(PAUSE_MS) * share)).await;
    }
    while let Some(joined) = tasks.join_next().await {
        joined.map_err(ended)?;
    }
    Ok(())
}

/// Creates one schedule and, if `deleted` is true, deletes it after a delay.
async fn run_schedule(shared: Arc<Shared>, seed: u64, deleted: bool) {
    let mut random = StdRng::seed_from_u64(seed);
    let alarm = shared.next_call();
    let repeats = random.random_bool(0.5);
    let interval_ms = if repeats { random.random_range(INTERVAL_MS) } else { 0 };
    let firings = if repeats { random.random_range(FIRINGS) } else { 1 };
    let now_ms = Millis::now().0;
    let starts_ms = now_ms + random.random_range(AHEAD_MS);
    let recorder = shared.recorder();
    recorder.record(Event::Alarm { alarm, starts_ms, interval_ms, firings, now_ms });
    let argument = json!({"add": alarm, "amount": AMOUNT});
    let request = CreateScheduleRequest {
        name: name(alarm),
        spec: Some(ScheduleSpec {
            target: Some(actors::id(ALARM, &name(alarm))),
            action: "ring".into(),
            argument: Some(Argument::Payload(actors::payload(&argument))),
            when: Some(match interval_ms {
                0 => When::AtMs(starts_ms),
                every => When::IntervalMs(every),
            }),
            starts_at_ms: if repeats { starts_ms } else { 0 },
            max_firings: if repeats { u64::from(firings) } else { 0 },
            overlap: Overlap::Allow as i32,
            catchup_window_ms: WINDOW_MS,
            ..ScheduleSpec::default()
        }),
        // An attempt that timed out may arrive late. The request id keeps it from recreating a deleted schedule.
        request_id: name(alarm),
        ..CreateScheduleRequest::default()
    };
    if !send_with_retries(&shared, &mut random, &ScheduleRequest::Create(Box::new(request))).await {
        return;
    }
    recorder.record(Event::AlarmMade { alarm });
    if !deleted {
        return;
    }
    tokio::time::sleep(Duration::from_millis(random.random_range(DELETE_MS))).await;
    recorder.record(Event::AlarmDeleting { alarm });
    let request = DeleteScheduleRequest {
        name: name(alarm),
        request_id: name(alarm),
        ..DeleteScheduleRequest::default()
    };
    if send_with_retries(&shared, &mut random, &ScheduleRequest::Delete(request)).await {
        recorder.record(Event::AlarmDeleted { alarm, now_ms: Millis::now().0 });
    }
}

/// A request to the schedules service.
enum ScheduleRequest {
    Create(Box<CreateScheduleRequest>),
    Delete(DeleteScheduleRequest),
}

impl ScheduleRequest {
    async fn send(&self, mut client: SchedulesServiceClient<Channel>) -> Result<(), tonic::Status> {
        match self {
            Self::Create(request) => {
                client.create_schedule(CreateScheduleRequest::clone(request)).await.map(drop)
            }
            Self::Delete(request) => client.delete_schedule(request.clone()).await.map(drop),
        }
    }
}

/// Returns the name of a schedule, which is also the key of its actor.
#[must_use]
pub fn name(alarm: u64) -> String {
    format!("a{alarm}")
}

/// Sends a request to random nodes until it succeeds. Returns false on a permanent error or a timeout.
async fn send_with_retries(
    shared: &Shared,
    random: &mut StdRng,
    request: &ScheduleRequest,
) -> bool {
    let give_up = super::now() + CALL_TIMEOUT;
    while super::now() < give_up {
        if let Some(client) = shared.pick_port(random).and_then(connect) {
            match timeout(ATTEMPT_TIMEOUT, request.send(client)).await {
                Ok(Ok(())) => return true,
                Ok(Err(refused)) => {
                    let error = status::from_status(&refused);
                    if error.retry() == Retry::Never {
                        shared.recorder().log(format!("a schedule request was rejected: {error}"));
                        return false;
                    }
                }
                Err(_) => {}
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    false
}

fn connect(port: crate::net::Port) -> Option<SchedulesServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node::gateway(port))).ok()?;
    let channel = endpoint.connect_timeout(Duration::from_secs(2)).connect_lazy();
    Some(SchedulesServiceClient::new(channel))
}
