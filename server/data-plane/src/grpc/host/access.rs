//! Authorises the calls that a host's actors make. A call is allowed if the host serves the target's system, or if the
//! host's own principal may call the target.

use std::collections::HashSet;

use callboard_proto::host::v1::WorkflowRequest;
use callboard_transport::auth::AuthContext;
use callboard_types::{ActorId, CallError, Caller, Permission, Target};

use crate::{activation::workflow::Workflow, grpc::convert::called_by};

/// A host's principal and hosted types, which determine what its actors may call.
pub(super) struct HostAccess<'a> {
    pub(super) auth: &'a AuthContext,
    /// The hosted types, as (system, type).
    pub(super) offered: &'a HashSet<(String, String)>,
}

impl HostAccess<'_> {
    /// Authorises a call that a turn makes. A target without a system is in the actor's own system.
    ///
    /// # Errors
    /// Returns `PermissionDenied` if the host neither serves the target's system nor may call the target.
    pub(super) fn check(&self, target: &ActorId, action: &str) -> Result<(), CallError> {
        if matches!(self.auth.caller, Caller::Trusted) || target.system.is_empty() {
            return Ok(());
        }
        if self.offered.iter().any(|(system, _)| **system == *target.system) {
            return Ok(());
        }
        let resource = Target::actor(&target.system, &target.actor_type, &target.key);
        self.auth.check_for(Permission::Call, &resource.action(action))
    }

    /// Validates and authorises the call that a workflow function requests, if it requests one.
    pub(super) fn check_request(&self, request: &WorkflowRequest) -> Result<(), CallError> {
        called_by(request)?.map_or(Ok(()), |(target, action)| self.check(&target, action))
    }

    /// Authorises all calls in a turn's workflow.
    ///
    /// # Errors
    /// Fails like [`check`](Self::check). The turn fails with the error.
    pub(super) fn check_all(&self, flow: &Workflow) -> Result<(), CallError> {
        flow.effects.iter().try_for_each(|effect| self.check(&effect.target, &effect.action))?;
        flow.next.as_ref().map_or(Ok(()), |next| self.check(&next.target, &next.action))
    }
}
