//! Setup and teardown of the side effect workload. Creates the subscribers before a run, and reads the actors' marks
//! (their records of turns) after all side effects have been delivered.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use callboard_proto::gateway::v1::InvokeRequest;
use callboard_types::Millis;

use super::{
    Error, Options, RECOVERY_MAX, actors,
    client::Shared,
    history::{Entry, Event, Recorder},
    report::side_effects as told,
    side_effects::{self, SUBSCRIBER, SUBSCRIBER_KEYS},
    testbed,
};
use crate::check::once::{self, Marks, Violation};

/// The time within which all side effects must be delivered once the cluster serves again.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Calls each subscriber once, so that it has a state and receives all later channel messages.
///
/// # Errors
/// Fails if a subscriber cannot be called in time.
pub async fn create_subscribers(options: &Options, shared: &Shared) -> Result<(), Error> {
    let give_up = super::now() + RECOVERY_MAX;
    for key in SUBSCRIBER_KEYS {
        let call = InvokeRequest {
            actor: Some(actors::id(SUBSCRIBER, key)),
            action: "join".into(),
            request_id: uuid::Uuid::now_v7().to_string(),
            created_at_ms: Millis::now().0,
            timeout_ms: 4_000,
            ..InvokeRequest::default()
        };
        let mut ports = testbed::node_ports(options.nodes).into_iter().cycle();
        loop {
            let connection = ports.next().and_then(|port| shared.usable_connection(port));
            let Some(connection) = connection else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };
            match connection.unary(call.clone()).await {
                Ok(_) => break,
                Err(error) if super::now() > give_up => {
                    return Err(Error::failed(format!(
                        "failed to create subscriber {key}: {error}"
                    )));
                }
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
    Ok(())
}

/// Polls the target actors until they have a record (a mark) of every expected side effect, or until the time is up.
/// Then writes each actor's marks to the history.
///
/// # Errors
/// Fails if an actor cannot be read.
pub async fn read(shared: &Shared, recorder: &Recorder, entries: &[Entry]) -> Result<(), Error> {
    let give_up = super::now() + DRAIN_TIMEOUT;
    let mut story = told::observations(entries);
    let actors: BTreeSet<String> = story
        .causes
        .values()
        .flat_map(|cause| cause.places.iter().map(|place| place.actor.clone()))
        .collect();
    let mut left = actors.clone();
    loop {
        for actor in std::mem::take(&mut left) {
            let marks = read_one(shared, &actor, give_up + RECOVERY_MAX).await?;
            story.actors.insert(actor, marks);
        }
        for violation in once::check(&story) {
            if let Violation::Missing { actor, .. } = violation {
                left.insert(actor);
            }
        }
        if left.is_empty() || super::now() > give_up {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // Read all actors again, to catch late and duplicate deliveries.
    for actor in actors {
        let Marks { total, marks } = read_one(shared, &actor, super::now() + RECOVERY_MAX).await?;
        let marks = marks.into_iter();
        let marks = marks.map(|mark| (mark.cause, mark.amount, mark.number, mark.at_ms));
        recorder.record(Event::Marks { actor, total, marks: marks.collect() });
    }
    Ok(())
}

async fn read_one(shared: &Shared, actor: &str, give_up: Instant) -> Result<Marks, Error> {
    let (kind, key) = actor.split_once('/').unwrap_or((actor, ""));
    let data = shared.read(actors::id(kind, key), give_up).await?;
    side_effects::marks(&data)
        .ok_or_else(|| Error::failed(format!("the state of {actor} is corrupt")))
}
