//! Moves the data from SQLite to the spec's database, by carrying out the steps that `machine_move` chooses.

use callboard::{
    Code,
    proto::control::v1::{
        self as proto, AbandonMoveRequest, GetStoreRequest, GetStoreResponse, MoveStatus,
        StartMoveRequest, store_service_client::StoreServiceClient,
    },
};
use kube::runtime::events::EventType;
use serde_json::json;

use super::{
    machine_move::{Attempt, Observed, Step, retry_delay},
    preflight,
    secrets::MOVE_URL,
};
use crate::{
    backoff::DELAY_MIN,
    clock::{self, Time},
    cluster::Cluster,
    context::Pass,
    kubernetes::secret::Secret,
    names,
    problem::{Problem, Result},
    resources::{
        conditions::shorten,
        system::{Move, MovePhase, Store, SystemSpec},
    },
};

const MOVING: &str = "MovingStore";

/// Takes at most one step, and succeeds only if no move remains. The node must be ready, and run with the Secret `node`.
pub(super) async fn reconcile(
    spec: &SystemSpec,
    cluster: &Cluster,
    node: &Secret,
    pass: &mut Pass<'_, SystemSpec>,
) -> Result<()> {
    if node.get("storeUrl").is_some() {
        pass.status.r#move = None;
        return Ok(());
    }
    let url = node.get(MOVE_URL);
    // The random key keeps the hash from revealing the password.
    let target = url.map(|url| names::hash(&json!([url, node.get("clusterSecret")])));
    if target.is_none() && pass.status.r#move.is_none() {
        return Ok(());
    }
    let store = get_store(cluster).await?;
    let new_move = target.clone().map(|target_hash| Move { target_hash, ..Move::default() });
    pass.status.r#move = match pass.status.r#move.clone() {
        None => new_move,
        Some(mut recorded) => {
            let latest = store.status.unwrap_or_default();
            let observed = Observed {
                target: target.as_deref(),
                is_held: spec.statestore.as_ref().is_some_and(|it| it.hold_move == Some(true)),
                recorded: &recorded,
                attempt: attempt(&latest, &recorded),
                has_switched: !store.url.starts_with("sqlite:"),
                now: clock::now(),
            };
            let step = observed.next_step();
            if !observed.has_switched
                && matches!(step, Step::Copy | Step::RecordSwitch | Step::Switch)
            {
                preflight::check_move_keys(cluster, node).await?;
            }
            take_step(step, cluster, url.unwrap_or_default(), &latest, &mut recorded).await?;
            if step == Step::Abandon {
                let message = format!("abandoned the move to {}", latest.url);
                pass.cx
                    .kubernetes
                    .event(pass.owner, EventType::Normal, "MoveAbandoned", &message)
                    .await;
            }
            if step == Step::Forget { new_move } else { Some(recorded) }
        }
    };
    let Some(recorded) = pass.status.r#move.clone() else { return Ok(()) };
    if recorded.phase == MovePhase::Restarting {
        pass.status.store = Some(Store::Database);
        pass.cx
            .kubernetes
            .event(pass.owner, EventType::Normal, "StoreMoved", "the data is in the database")
            .await;
    }
    if recorded.failure.is_some() {
        let retry_at = Time::from_secs(recorded.retry_at.unwrap_or_default());
        pass.wake_within(retry_at.saturating_sub(clock::now()).max(DELAY_MIN));
    }
    Err(describe(&recorded))
}

pub(super) async fn get_store(cluster: &Cluster) -> Result<GetStoreResponse> {
    let answer = cluster.rpc(GetStoreRequest {}, |channel, request| async move {
        StoreServiceClient::new(channel).get_store(request).await
    });
    answer.await.map_err(|error| match error.code() {
        Code::Unimplemented => Problem::new(
            "NodesTooOld",
            "the node's release cannot move its data to a database; set spec.image to a newer release",
        ),
        _ => error.into(),
    })
}

fn attempt(latest: &MoveStatus, recorded: &Move) -> Attempt {
    use proto::MovePhase::{
        Abandoned, CatchingUp, Copying, Done, Failed, Holding, Preparing, Switching, Unspecified,
        Verifying,
    };
    match latest.phase() {
        Preparing | Copying | CatchingUp | Verifying => Attempt::Copying,
        Holding => Attempt::Holding,
        Switching => Attempt::Switching,
        Failed if recorded.id.as_ref() == Some(&latest.id) => Attempt::Failed,
        Unspecified | Done | Abandoned | Failed => Attempt::None,
    }
}

async fn take_step(
    step: Step,
    cluster: &Cluster,
    url: &str,
    latest: &MoveStatus,
    recorded: &mut Move,
) -> Result<()> {
    match step {
        Step::Wait | Step::Forget => {}
        Step::RecordSwitch => {
            record_progress(latest, recorded);
            recorded.phase = MovePhase::Switching;
        }
        Step::RecordDone => recorded.phase = MovePhase::Restarting,
        Step::RecordFailure => record_failure(&latest.failure, recorded),
        Step::Abandon => {
            let answer = cluster.rpc(AbandonMoveRequest {}, |channel, request| async move {
                StoreServiceClient::new(channel).abandon_move(request).await
            });
            answer.await?;
        }
        Step::Copy | Step::Switch => {
            let request = StartMoveRequest { url: url.to_owned(), hold: step == Step::Copy };
            let answer = cluster.rpc(request, |channel, request| async move {
                StoreServiceClient::new(channel).start_move(request).await
            });
            let status =
                answer.await.map_err(|it| Problem::from(it).about("cannot move the store"))?.status;
            // The phase stays Switching until the outcome is known.
            if step == Step::Copy {
                record_progress(&status.unwrap_or_default(), recorded);
            }
        }
    }
    Ok(())
}

fn record_progress(status: &MoveStatus, recorded: &mut Move) {
    use proto::MovePhase::{
        Abandoned, CatchingUp, Copying, Done, Failed, Holding, Preparing, Switching, Unspecified,
        Verifying,
    };
    recorded.id = Some(status.id.clone());
    recorded.rows_total = Some(status.rows_total);
    recorded.rows_copied = Some(status.rows_copied);
    recorded.rows_verified = Some(status.rows_verified);
    recorded.retry_at = None;
    recorded.phase = match status.phase() {
        Unspecified | Preparing | Abandoned => MovePhase::Preparing,
        Copying | CatchingUp => MovePhase::Copying,
        Verifying => MovePhase::Verifying,
        Holding => MovePhase::Holding,
        Switching => MovePhase::Switching,
        Done => MovePhase::Restarting,
        Failed => return record_failure(&status.failure, recorded),
    };
    // A failure stays visible until a retry has reached the database.
    if recorded.phase != MovePhase::Preparing {
        recorded.failure = None;
    }
}

fn record_failure(cause: &str, recorded: &mut Move) {
    let failures = recorded.failures.unwrap_or(0);
    recorded.phase = MovePhase::Failed;
    recorded.failure = Some(shorten(cause).to_owned());
    recorded.failures = Some(failures.saturating_add(1));
    recorded.retry_at = Some((clock::now() + retry_delay(failures)).as_secs());
}

fn describe(recorded: &Move) -> Problem {
    if let Some(cause) = &recorded.failure {
        let message = format!("the node keeps its store, and the move will be retried: {cause}");
        return Problem::new("MoveFailed", message);
    }
    let rows = |done: Option<u64>| {
        format!("{} of about {} rows", done.unwrap_or(0), recorded.rows_total.unwrap_or(0))
    };
    let message = match recorded.phase {
        MovePhase::Preparing | MovePhase::Failed => "connecting to the database".to_owned(),
        MovePhase::Copying => format!("copied {}", rows(recorded.rows_copied)),
        MovePhase::Verifying => format!("verified {}", rows(recorded.rows_verified)),
        MovePhase::Holding => {
            "the copy is verified; the switch waits while spec.statestore.holdMove is true"
                .to_owned()
        }
        MovePhase::Switching => "switching to the database".to_owned(),
        MovePhase::Restarting => {
            "the data is in the database; the node restarts with its settings".to_owned()
        }
    };
    Problem::progress(MOVING, message)
}
