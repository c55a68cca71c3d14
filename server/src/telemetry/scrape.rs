//! All metrics of a node as Prometheus text: the process's, and those that are asked for only when somebody looks.

use std::{
    fmt::Write as _,
    sync::{Arc, OnceLock},
    time::Duration,
};

use callboard_data_plane::{
    insight::{BOUNDS_MICROS, add_up},
    metrics::OTLP_DROPPED_TOTAL,
    plane::Handle as DataHandle,
};
use callboard_proto::control::v1::{ActionActivity, Timing, TypeActivity};
use callboard_statestore_sql::SqlStore;
use callboard_types::{Lease, Tick};
use metrics::{describe_counter, describe_gauge, gauge};
use tokio::sync::Mutex;

/// From a call's arrival at its actor until its turn began, without pauses before retries, by `system`, `type` and `action`.
pub(super) const TURN_WAIT_SECONDS: &str = "callboard_turn_wait_seconds";
/// From the beginning of a turn until its host's answer was back, by `system`, `type` and `action`.
pub(super) const TURN_HOST_SECONDS: &str = "callboard_turn_host_seconds";
/// From a host's answer until the turn was durable, by `system`, `type` and `action`.
pub(super) const TURN_COMMIT_SECONDS: &str = "callboard_turn_commit_seconds";
/// Turns that failed, by `system`, `type`, `action` and `reason`.
const TURN_FAILURES_TOTAL: &str = "callboard_turn_failures_total";
/// Actors in memory, by `system` and `type`.
const TYPE_ACTORS_ACTIVE: &str = "callboard_type_actors_active";
/// Actors that hold calls, by `system` and `type`.
const TYPE_ACTORS_BUSY: &str = "callboard_type_actors_busy";
/// Actors that hold calls and have ended none for five seconds, by `system` and `type`.
const TYPE_ACTORS_STUCK: &str = "callboard_type_actors_stuck";
/// Calls that wait in mailboxes or run, by `system` and `type`.
const TYPE_MAILBOX_CALLS: &str = "callboard_type_mailbox_calls";
/// Accepted calls that wait in the store for room in memory, by `system` and `type`.
const TYPE_STORED_CALLS: &str = "callboard_type_stored_calls";
/// Host sessions that offer a type, by `system` and `type`.
const TYPE_HOST_SESSIONS: &str = "callboard_type_host_sessions";
/// 1 while the node may answer for its shards.
const LEASE_HELD: &str = "callboard_lease_held";
/// 0 while commits fail.
const STORE_UP: &str = "callboard_store_up";
/// The size of the database as it says itself, at most a minute ago; every node of a cluster says the same.
const STORE_SIZE_BYTES: &str = "callboard_store_size_bytes";

/// How often the database is asked for its size at most, in milliseconds.
const SIZE_EVERY_MS: u64 = 60_000;
/// The same after it would not say: some that speak PostgreSQL never do.
const SIZE_AGAIN_MS: u64 = 3_600_000;
/// How long a scrape waits for it.
const SIZE_TIMEOUT: Duration = Duration::from_secs(2);

/// Cheap to clone. Until the node has its parts, there are the process's metrics only.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scraper(Arc<OnceLock<Parts>>);

#[derive(Debug)]
struct Parts {
    data: DataHandle,
    lease: Lease,
    store: Arc<SqlStore>,
    size_due: Mutex<Tick>,
}

impl Scraper {
    pub(crate) fn open(&self, data: DataHandle, lease: Lease, store: Arc<SqlStore>) {
        describe_gauge!(LEASE_HELD, "1 while the node may answer for its shards");
        describe_gauge!(STORE_UP, "0 while commits fail");
        describe_gauge!(STORE_SIZE_BYTES, "The size of the database");
        describe_counter!(OTLP_DROPPED_TOTAL, "What did not reach the OTLP collector");
        self.0.get_or_init(|| Parts { data, lease, store, size_due: Mutex::default() });
    }

    pub(crate) async fn text(&self) -> String {
        let mut types = Vec::new();
        if let Some(parts) = self.0.get() {
            let is_up = parts.data.store_failure().is_none();
            gauge!(STORE_UP).set(u8::from(is_up));
            gauge!(LEASE_HELD).set(u8::from(parts.lease.holds_at(Tick::now())));
            if is_up {
                parts.measure_store().await;
            }
            types = add_up(parts.data.insight.own_activity().await);
        }
        // Thousands of series take long enough to hold up a heartbeat.
        let render = move || {
            let handle = super::metrics();
            handle.run_upkeep();
            handle.render() + &of_types(&types)
        };
        tokio::task::spawn_blocking(render).await.unwrap_or_default()
    }
}

impl Parts {
    async fn measure_store(&self) {
        let now = Tick::now();
        let Some(mut due) = self.size_due.try_lock().ok().filter(|due| **due <= now) else {
            return;
        };
        *due = now.plus_millis(SIZE_EVERY_MS);
        match tokio::time::timeout(SIZE_TIMEOUT, self.store.size()).await {
            Ok(Ok(bytes)) => gauge!(STORE_SIZE_BYTES).set(bytes as f64),
            Ok(Err(callboard_statestore::Error::Unavailable(_))) | Err(_) => {}
            Ok(Err(error)) => {
                tracing::debug!(%error, "the database does not say its size");
                *due = now.plus_millis(SIZE_AGAIN_MS);
            }
        }
    }
}

type Level = fn(&TypeActivity) -> u64;
type Times = fn(&ActionActivity) -> &Option<Timing>;

const LEVELS: [(&str, &str, Level); 6] = [
    (TYPE_ACTORS_ACTIVE, "Actors in memory", |it| it.active),
    (TYPE_ACTORS_BUSY, "Actors that hold calls", |it| it.busy),
    (TYPE_ACTORS_STUCK, "Actors that hold calls and end none", |it| it.stuck),
    (TYPE_MAILBOX_CALLS, "Calls that wait in mailboxes or run", |it| it.mailbox_calls),
    (TYPE_STORED_CALLS, "Accepted calls that wait in the store", |it| it.stored_calls),
    (TYPE_HOST_SESSIONS, "Host sessions that offer the type", |it| it.sessions.into()),
];

const TIMES: [(&str, &str, Times); 3] = [
    (TURN_WAIT_SECONDS, "From a call's arrival until its turn began", |it| &it.wait),
    (TURN_HOST_SECONDS, "From then until the host's answer", |it| &it.host),
    (TURN_COMMIT_SECONDS, "From then until the turn was durable", |it| &it.commit),
];

/// Workers count into buckets of their own, which the recorder of the process has no way to take.
fn of_types(types: &[TypeActivity]) -> String {
    let mut text = String::new();
    let mut line = |line: std::fmt::Arguments<'_>| {
        writeln!(text, "{line}").expect("a string takes everything");
    };
    let of_type =
        |it: &TypeActivity| format!("system={},type={}", quoted(&it.system), quoted(&it.r#type));
    let actions = || {
        let all = types.iter().flat_map(|it| it.actions.iter().map(move |action| (it, action)));
        all.map(|(it, action)| {
            (format!("{},action={}", of_type(it), quoted(&action.action)), action)
        })
    };
    for (name, help, level) in LEVELS {
        line(format_args!("# HELP {name} {help}\n# TYPE {name} gauge"));
        types.iter().for_each(|it| line(format_args!("{name}{{{}}} {}", of_type(it), level(it))));
    }
    for (name, help, times) in TIMES {
        line(format_args!("# HELP {name} {help}\n# TYPE {name} histogram"));
        for (labels, action) in actions() {
            let Some(timing) = times(action).as_ref().filter(|it| it.count > 0) else { continue };
            let mut below = 0;
            for (bound, count) in BOUNDS_MICROS.iter().zip(&timing.buckets) {
                below += count;
                let bound = *bound as f64 / 1e6;
                line(format_args!("{name}_bucket{{{labels},le=\"{bound}\"}} {below}"));
            }
            line(format_args!("{name}_bucket{{{labels},le=\"+Inf\"}} {}", timing.count));
            line(format_args!("{name}_sum{{{labels}}} {}", timing.sum_micros as f64 / 1e6));
            line(format_args!("{name}_count{{{labels}}} {}", timing.count));
        }
    }
    let name = TURN_FAILURES_TOTAL;
    line(format_args!("# HELP {name} Turns that failed\n# TYPE {name} counter"));
    for (labels, action) in actions() {
        for (reason, count) in &action.failures {
            line(format_args!("{name}{{{labels},reason={}}} {count}", quoted(reason)));
        }
    }
    text
}

fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
