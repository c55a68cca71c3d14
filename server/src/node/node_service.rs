//! Implements `callboard.control.v1.NodeService`, which reports this node's health, manages its log filter and issues
//! join tokens.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use callboard_control_plane::Handle as ControlHandle;
use callboard_proto::control::v1::{
    CreateJoinTokenRequest, CreateJoinTokenResponse, GetHealthRequest, GetHealthResponse,
    GetLogFilterRequest, GetLogFilterResponse, SetLogFilterRequest, SetLogFilterResponse,
    node_service_server::NodeService,
};
use callboard_transport::{auth::AuthContext, peer::PeerIdentity, status::to_status};
use callboard_types::{CallError, ErrorKind, Target};
use tokio::task::AbortHandle;
use tonic::{Request, Response, Status};

use crate::telemetry;

/// The current log filter.
#[derive(Debug)]
struct Filter {
    current: String,
    /// The task that restores the configured filter when a temporary one expires.
    end: Option<AbortHandle>,
}

/// The `NodeService` implementation.
#[derive(Clone, Debug)]
pub(super) struct NodeControl {
    control: ControlHandle,
    settings: Arc<str>,
    filter: Arc<Mutex<Filter>>,
    /// The node's peer credentials, which are needed to issue join tokens. `None` on a standalone node.
    identity: Option<PeerIdentity>,
}

// === impl NodeControl ===

impl NodeControl {
    /// Creates the service. `filter` is the configured `log.filter`.
    pub(super) fn new(
        control: ControlHandle,
        filter: &str,
        identity: Option<PeerIdentity>,
    ) -> Self {
        let current = Filter { current: filter.to_owned(), end: None };
        Self { control, settings: filter.into(), filter: Arc::new(Mutex::new(current)), identity }
    }

    /// Checks that the caller has the method's permission for the whole cluster.
    fn authorize<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let admitted = AuthContext::of(request).check(&Target::CLUSTER);
        admitted.map_err(|error| to_status(&error))
    }

    /// Applies a log filter. If `lasts` is not zero, restores the configured filter after that time.
    fn apply_filter(&self, filter: String, lasts: Duration) -> Result<(), String> {
        let mut known = self.filter.lock().unwrap_or_else(PoisonError::into_inner);
        telemetry::set_log_filter(&filter)?;
        tracing::info!(filter, was = known.current, ?lasts, "log filter changed");
        if let Some(end) = known.end.take() {
            end.abort();
        }
        if !lasts.is_zero() {
            let process = self.clone();
            let back = async move {
                tokio::time::sleep(lasts).await;
                // This cannot fail, because the configured filter was validated at startup.
                let _ = process.apply_filter(process.settings.to_string(), Duration::ZERO);
            };
            known.end = Some(tokio::spawn(back).abort_handle());
        }
        known.current = filter;
        Ok(())
    }
}

#[tonic::async_trait]
impl NodeService for NodeControl {
    async fn get_health(
        &self,
        request: Request<GetHealthRequest>,
    ) -> Result<Response<GetHealthResponse>, Status> {
        self.authorize(&request)?;
        let (health, status) = self.control.fresh_health().await;
        Ok(Response::new(GetHealthResponse { health: Some(health), status: Some(status) }))
    }

    async fn get_log_filter(
        &self,
        request: Request<GetLogFilterRequest>,
    ) -> Result<Response<GetLogFilterResponse>, Status> {
        self.authorize(&request)?;
        let filter = self.filter.lock().unwrap_or_else(PoisonError::into_inner).current.clone();
        Ok(Response::new(GetLogFilterResponse { filter }))
    }

    async fn set_log_filter(
        &self,
        request: Request<SetLogFilterRequest>,
    ) -> Result<Response<SetLogFilterResponse>, Status> {
        self.authorize(&request)?;
        let SetLogFilterRequest { filter, lasts_ms } = request.into_inner();
        let filter = if filter.trim().is_empty() { self.settings.to_string() } else { filter };
        self.apply_filter(filter.clone(), Duration::from_millis(lasts_ms))
            .map_err(|error| to_status(&CallError::new(ErrorKind::InvalidArgument, error)))?;
        Ok(Response::new(SetLogFilterResponse { filter }))
    }

    async fn create_join_token(
        &self,
        request: Request<CreateJoinTokenRequest>,
    ) -> Result<Response<CreateJoinTokenResponse>, Status> {
        self.authorize(&request)?;
        let Some(identity) = &self.identity else {
            let text = "this node is standalone, so other nodes cannot join it; to create a cluster, start the node \
                with --bootstrap-expect, cluster.secret and a store.url for a shared database";
            return Err(to_status(&CallError::new(ErrorKind::InvalidArgument, text)));
        };
        let issued = identity.issue_join_token(request.get_ref().lasts_ms);
        let issued = issued.map_err(|error| to_status(&error))?;
        let token = issued.expose();
        let expires_at_ms = issued.expires_at().0;
        Ok(Response::new(CreateJoinTokenResponse { token, expires_at_ms }))
    }
}
