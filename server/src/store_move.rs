//! Moves the state store to another database while the cluster serves calls. `server/decisions/store-moves.md` explains why
//! the steps are safe.
//!
//! The node that receives the request becomes the `coordinator`. It sends steps to the `participant` of every node,
//! including its own. `pointer` lets a node find the new database after a restart. This file has the two gRPC services.

mod coordinator;
mod participant;
pub(crate) mod pointer;

use std::{
    sync::{Arc, Mutex, OnceLock, atomic::Ordering},
    time::Duration,
};

use callboard_control_plane::Handle as ControlHandle;
use callboard_proto::{
    control::v1::{
        AbandonMoveRequest, AbandonMoveResponse, CheckSettingsRequest, CheckSettingsResponse,
        GetStoreRequest, GetStoreResponse, MovePhase, MoveStatus, RestoredBackup, StartMoveRequest,
        StartMoveResponse, store_service_server::StoreService,
    },
    peer::v1::{RunStepRequest, RunStepResponse, store_move_service_server::StoreMoveService},
};
use callboard_statestore::encrypted::{Encrypted, Keys};
use callboard_statestore_sql::{SharedOptions, without_password};
use callboard_transport::{auth::AuthContext, peer::PeerDialer, status::to_status};
use callboard_types::{CallError, ErrorKind, Target};
use tokio::{
    runtime,
    sync::{OnceCell, oneshot},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::{config::BackupConfig, threads};
use coordinator::Coordinator;
pub(crate) use participant::Participant;

/// How long a stopping node waits for its move to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a move ends without a switch.
#[derive(Clone, Debug)]
enum Stop {
    Abandoned,
    Failed(String),
}

impl From<callboard_statestore::Error> for Stop {
    fn from(error: callboard_statestore::Error) -> Self {
        use callboard_statestore::Error::{Fatal, OutcomeUnknown, Refused, Rejected, Unavailable};
        let (Unavailable(why) | OutcomeUnknown(why) | Rejected(why) | Fatal(why) | Refused(why)) =
            error;
        Self::Failed(why)
    }
}

impl Stop {
    fn apply(self, status: &mut MoveStatus) {
        match self {
            Self::Abandoned => status.set_phase(MovePhase::Abandoned),
            Self::Failed(why) => {
                status.set_phase(MovePhase::Failed);
                status.failure = why;
            }
        }
    }
}

fn is_running(status: &MoveStatus) -> bool {
    !matches!(
        status.phase(),
        MovePhase::Unspecified | MovePhase::Done | MovePhase::Abandoned | MovePhase::Failed
    )
}

/// A node's moves.
#[derive(Debug)]
pub(crate) struct Mover {
    pub(crate) participant: Arc<Participant>,
    control: ControlHandle,
    dialer: Option<PeerDialer>,
    restored: Option<RestoredBackup>,
    /// Stops the move that this node coordinates.
    coordinated: Mutex<Option<oneshot::Sender<Stop>>>,
    /// The thread for the copying, which starts with the first move.
    runtime: OnceCell<runtime::Handle>,
    stop: CancellationToken,
}

fn invalid(text: impl Into<String>) -> Status {
    to_status(&CallError::new(ErrorKind::InvalidArgument, text.into()))
}

fn check_admin<T>(request: &Request<T>) -> Result<(), Status> {
    AuthContext::of(request).check(&Target::CLUSTER).map_err(|error| to_status(&error))
}

impl Mover {
    pub(crate) fn new(
        participant: Participant,
        control: &ControlHandle,
        dialer: Option<PeerDialer>,
        restored: Option<RestoredBackup>,
        stop: &CancellationToken,
    ) -> Self {
        Self {
            participant: Arc::new(participant),
            control: control.clone(),
            dialer,
            restored,
            coordinated: Mutex::default(),
            runtime: OnceCell::new(),
            stop: stop.clone(),
        }
    }

    async fn runtime(&self) -> Result<&runtime::Handle, Status> {
        let start = async || {
            let (started, handle) = oneshot::channel();
            let stop = self.stop.clone();
            threads::spawn("store-move".to_owned(), move || async move {
                let _gone = started.send(runtime::Handle::current());
                stop.cancelled().await;
            })?;
            handle.await.map_err(|_| Status::internal("the thread for the move did not start"))
        };
        self.runtime.get_or_try_init(start).await
    }

    /// Ends the running move, unless it has switched. Returns its final status.
    async fn end(&self, stop: Stop) -> MoveStatus {
        let mut status = self.participant.status.subscribe();
        let coordinated = self.coordinated.lock().expect("the lock is not poisoned").take();
        if coordinated.is_none_or(|coordinator| coordinator.send(stop.clone()).is_err())
            && let Some(runtime) = self.runtime.get()
        {
            let participant = Arc::clone(&self.participant);
            let mut ended = status.borrow().clone();
            stop.apply(&mut ended);
            runtime.spawn(async move { participant.finish(ended).await });
        }
        status.wait_for(|status| !is_running(status)).await.map(|it| it.clone()).unwrap_or_default()
    }

    /// Ends the running move because this node stops.
    pub(crate) async fn shut_down(&self) {
        let stop = Stop::Failed(format!("node {} has stopped", self.control.node()));
        let _settled_at_next_start = tokio::time::timeout(STOP_TIMEOUT, self.end(stop)).await;
    }
}

#[tonic::async_trait]
impl StoreService for Mover {
    async fn start_move(
        &self,
        request: Request<StartMoveRequest>,
    ) -> Result<Response<StartMoveResponse>, Status> {
        check_admin(&request)?;
        let StartMoveRequest { url, hold } = request.into_inner();
        let url = url.trim().to_owned();
        if !SharedOptions::accepts(&url) {
            return Err(invalid("the new database's URL must start with postgres:// or mysql://"));
        }
        let runtime = self.runtime().await?;
        let participant = &self.participant;
        let mut coordinated = self.coordinated.lock().expect("the lock is not poisoned");
        let mut status = participant.status.borrow().clone();
        let shown = without_password(&url);
        if is_running(&status) {
            if status.url != shown || participant.pointer().is_moving_elsewhere(&url) {
                let other = status.url;
                return Err(invalid(format!(
                    "the store is already moving to {other}, which differs from this URL or its options; abandon that move first"
                )));
            }
            participant.is_switch_requested.fetch_or(!hold, Ordering::SeqCst);
        } else if participant.pointer().is_current(&url) {
            if status.phase() != MovePhase::Done {
                status = MoveStatus {
                    url: shown,
                    phase: MovePhase::Done.into(),
                    ..MoveStatus::default()
                };
            }
        } else {
            let id = format!("{:016x}", rand::random::<u64>());
            status = MoveStatus {
                id,
                url: shown,
                phase: MovePhase::Preparing.into(),
                ..MoveStatus::default()
            };
            participant.status.send_replace(status.clone());
            participant.is_switch_requested.store(!hold, Ordering::SeqCst);
            let (stop, stopped) = oneshot::channel();
            *coordinated = Some(stop);
            runtime.spawn(
                Coordinator::new(participant, &self.control, self.dialer.clone(), url).run(stopped),
            );
        }
        Ok(Response::new(StartMoveResponse { status: Some(status) }))
    }

    async fn get_store(
        &self,
        request: Request<GetStoreRequest>,
    ) -> Result<Response<GetStoreResponse>, Status> {
        check_admin(&request)?;
        let status = Some(self.participant.status.borrow().clone()).filter(|it| !it.id.is_empty());
        let pointer = self.participant.pointer();
        Ok(Response::new(GetStoreResponse {
            url: pointer.shown_url(),
            is_setting_outdated: pointer.is_setting_outdated(),
            status,
            restored: self.restored.clone(),
        }))
    }

    async fn abandon_move(
        &self,
        request: Request<AbandonMoveRequest>,
    ) -> Result<Response<AbandonMoveResponse>, Status> {
        check_admin(&request)?;
        let status = Some(self.end(Stop::Abandoned).await).filter(|it| !it.id.is_empty());
        Ok(Response::new(AbandonMoveResponse { status }))
    }

    async fn check_settings(
        &self,
        request: Request<CheckSettingsRequest>,
    ) -> Result<Response<CheckSettingsResponse>, Status> {
        check_admin(&request)?;
        let CheckSettingsRequest { backup_url, backup_schedule, encryption_keys } =
            request.into_inner();
        BackupConfig::check_syntax(&backup_url, backup_schedule)
            .map_err(|error| invalid(error.to_string()))?;
        if !encryption_keys.is_empty() {
            let keys =
                Keys::parse(encryption_keys.trim_start_matches('\u{feff}')).map_err(invalid)?;
            Encrypted::check(&*self.participant.store, &keys).await.map_err(
                |error| match error {
                    callboard_statestore::Error::Refused(why) => invalid(why),
                    other => {
                        to_status(&CallError::new(ErrorKind::StoreUnavailable, other.to_string()))
                    }
                },
            )?;
        }
        Ok(Response::new(CheckSettingsResponse {}))
    }
}

/// The peer service. The peer port opens before the node has a [`Mover`].
#[derive(Clone, Debug, Default)]
pub(crate) struct MoveSteps(pub(crate) Arc<OnceLock<Arc<Mover>>>);

#[tonic::async_trait]
impl StoreMoveService for MoveSteps {
    async fn run_step(
        &self,
        request: Request<RunStepRequest>,
    ) -> Result<Response<RunStepResponse>, Status> {
        let mover =
            self.0.get().ok_or_else(|| Status::failed_precondition("it is still starting"))?;
        let participant = Arc::clone(&mover.participant);
        // The step runs to its end even if the coordinator disconnects.
        let step = mover.runtime().await?.spawn(participant.serve(request.into_inner()));
        match step.await.map_err(|error| Status::internal(error.to_string()))? {
            Ok(response) => Ok(Response::new(response)),
            Err(Stop::Abandoned) => Err(Status::aborted("the move was abandoned")),
            Err(Stop::Failed(why)) => Err(Status::failed_precondition(why)),
        }
    }
}
