//! The control plane's gRPC services. They decode requests, consult the cluster view and encode responses, and hold no
//! state.

pub mod access;
pub mod actor_types;
pub mod cluster;
pub mod evolution;
pub mod membership;
pub mod peer;
pub mod quotas;
pub mod schedules;
pub mod systems;

use std::sync::Arc;

use callboard_types::ClusterView;
use tokio::sync::watch;

/// Returns the latest view.
fn current(view: &watch::Receiver<Arc<ClusterView>>) -> Arc<ClusterView> {
    Arc::clone(&view.borrow())
}

/// Builds a request with a trusted caller, as the auth layer would.
#[cfg(test)]
pub(crate) fn trusted<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(callboard_transport::auth::AuthContext::TRUSTED);
    request
}

#[cfg(test)]
mod tests;
