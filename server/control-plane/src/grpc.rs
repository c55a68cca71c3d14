//! The services of this plane: decode, decide on the view, encode. Nothing here holds state of its own.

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

use callboard_transport::door::Visitor;
use callboard_types::{Access, CallError, Caller, ClusterView, Target};
use tokio::sync::watch;

/// The view to answer from.
fn current(view: &watch::Receiver<Arc<ClusterView>>) -> Arc<ClusterView> {
    Arc::clone(&view.borrow())
}

/// Checks that whoever makes a request may do what concerns the whole cluster. The log tells what it was about.
fn admit(visitor: &Visitor, access: &Access, about: String) -> Result<(), CallError> {
    if let Caller::Known(who) = &visitor.caller {
        who.about.get_or_init(|| about);
    }
    visitor.check(access, &Target::CLUSTER)
}

/// A request of the node itself, as the door lets it through.
#[cfg(test)]
pub(crate) fn trusted<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(Visitor::TRUSTED);
    request
}

#[cfg(test)]
mod tests;
