//! `callboard.control.v1.SystemsService`.

use std::sync::Arc;

use callboard_proto::control::v1::{
    ListSystemsRequest, ListSystemsResponse, System, systems_service_server::SystemsService,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{ClusterView, Target};
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::current;

/// The service that lists systems.
#[derive(Clone, Debug)]
pub struct Systems {
    view: watch::Receiver<Arc<ClusterView>>,
}

impl Systems {
    /// Creates the service.
    #[must_use]
    pub fn new(view: watch::Receiver<Arc<ClusterView>>) -> Self {
        Self { view }
    }
}

/// Lists the systems that the caller may view.
fn list(view: &ClusterView, auth: &AuthContext) -> ListSystemsResponse {
    let seen = view.systems.iter().filter(|name| auth.sees(&Target::system(name)));
    let systems = seen.map(|name| {
        let types = view.types.iter().filter(|view| view.system == *name).count();
        System { name: name.to_string(), types: u32::try_from(types).unwrap_or(u32::MAX) }
    });
    ListSystemsResponse { systems: systems.collect() }
}

#[tonic::async_trait]
impl SystemsService for Systems {
    async fn list_systems(
        &self,
        request: Request<ListSystemsRequest>,
    ) -> Result<Response<ListSystemsResponse>, Status> {
        Ok(Response::new(list(&current(&self.view), &AuthContext::of(&request))))
    }
}
