//! Retries the dead letters of a run. A turn is abandoned if its host is lost on every attempt. An accepted call or a
//! side effect must then become a dead letter, and must take effect exactly once when it is retried.

use std::time::Duration;

use callboard_proto::control::v1::DeadLetter;

use super::{
    Options,
    client::Shared,
    history::{Event, Recorder},
    testbed,
};

/// The interval for polling dead letters.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The only acceptable reason for a dead letter.
const CRASHED: &str = "TURN_CRASHED_HOST";

/// The results of retrying a run's dead letters.
#[derive(Debug, Default)]
pub struct DeadLetterReport {
    /// The number of dead letters that were retried.
    pub retried: usize,
    /// Descriptions of dead letters that had an unexpected reason.
    pub findings: Vec<String>,
}

/// Retries all dead letters until `done` completes.
pub async fn retry_until(
    done: impl Future<Output = ()>,
    options: &Options,
    shared: &Shared,
    recorder: &Recorder,
) -> DeadLetterReport {
    let mut report = DeadLetterReport::default();
    let mut done = std::pin::pin!(done);
    let mut ports = testbed::node_ports(options.nodes).into_iter().cycle();
    loop {
        tokio::select! {
            () = &mut done => return report,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        let Some(connection) = ports.next().and_then(|port| shared.usable_connection(port)) else {
            continue;
        };
        // Ignore errors, because the next poll repeats a failed listing or retry.
        for dead_letter in connection.dead_letters().await.unwrap_or_default() {
            let words = describe(&dead_letter);
            if connection.retry_dead_letter(dead_letter.id).await.is_err() {
                continue;
            }
            recorder.record(Event::Note { text: format!("retried: {words}") });
            report.retried += 1;
            if dead_letter.error.is_none_or(|error| error.reason != CRASHED) {
                report.findings.push(format!("unexpected dead letter: {words}"));
            }
        }
    }
}

fn describe(dead_letter: &DeadLetter) -> String {
    let name = |id: &Option<callboard_proto::types::v1::ActorId>| {
        id.as_ref().map_or(String::new(), |id| format!("{}/{}", id.r#type, id.key))
    };
    let error = dead_letter.error.as_ref();
    format!(
        "dead letter for request {} from {} to {}, after {} attempts: {}",
        dead_letter.request_id,
        name(&dead_letter.source),
        name(&dead_letter.target),
        dead_letter.attempts,
        error.map_or("", |error| &error.reason),
    )
}
