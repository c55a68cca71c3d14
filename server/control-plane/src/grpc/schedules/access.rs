//! Authorizes requests for schedules, and redacts schedules in responses.

use callboard_proto::control::v1 as pb;
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ClusterView, ErrorKind, Permission, Target};

use super::convert;
use crate::machine::schedules::{Schedule, Spec};

fn system_of<'a>(own: &'a str, spec: &'a Spec) -> &'a str {
    if spec.system.is_empty() { own } else { &spec.system }
}

/// Returns the target that a schedule in the system `own` calls.
fn target<'a>(own: &'a str, spec: &'a Spec) -> Target<'a> {
    Target::actor(system_of(own, spec), &spec.actor_type, &spec.key).action(&spec.action)
}

/// Checks that the caller has the method's permission for the call that the schedule makes.
pub(super) fn check(
    auth: &AuthContext,
    view: &ClusterView,
    own: &str,
    spec: &Spec,
) -> Result<(), CallError> {
    let target = target(own, spec);
    auth.check(&target)?;
    // A schedule uses a name and quota in its own system, and may even create that system.
    auth.check_within(own)?;

    // Otherwise a schedule would let any caller run an internal action.
    let is_internal = view.is_internal(system_of(own, spec), &spec.actor_type, &spec.action);
    let may = |permission| auth.may(permission, &target);
    let manages = auth.needs == Permission::Schedule;
    if !manages || !is_internal || may(Permission::Host) || may(Permission::Operate) {
        return Ok(());
    }
    let text = format!(
        "action {} of type {} is internal, so only its hosts and operators may manage its schedules; nothing was done",
        spec.action, spec.actor_type
    );
    let error = CallError::new(ErrorKind::PermissionDenied, text).with("action", &spec.action);
    auth.audit_refusal(auth.needs, &target.to_string(), &error);
    Err(error)
}

/// Removes the target from a permission error about an existing schedule, which may belong to another user. The audit
/// log keeps the target.
pub(super) fn without_target(refusal: CallError, name: &str) -> CallError {
    if refusal.kind != ErrorKind::PermissionDenied {
        return refusal;
    }
    let text = format!(
        "the caller has no permission for the call that the schedule {name:?} makes; nothing was done"
    );
    CallError::new(ErrorKind::PermissionDenied, text)
}

/// Builds the schedule for the response to a change. A caller without the view permission gets its times and counters.
/// The argument and metadata are included only if they equal those in the request (`sent`).
pub(super) fn response(
    auth: &AuthContext,
    schedule: &Schedule,
    sent: Option<&Spec>,
) -> pb::Schedule {
    let (spec, mut shown) = (schedule.spec(), convert::schedule(schedule));
    let target = target(schedule.system(), &spec);
    if auth.may(Permission::View, &target) {
        return shown;
    }
    if !auth.sees(&target) {
        // A retried request returns the schedule that currently has the name, which may belong to another caller.
        return convert::from_request(&shown.system, shown.name, sent.cloned());
    }
    if !shown.last_error.is_empty() {
        "the last call failed; reading the error requires the viewer role"
            .clone_into(&mut shown.last_error);
    }
    let was_sent =
        sent.is_some_and(|it| it.argument == spec.argument && it.metadata == spec.metadata);
    if let Some(spec) = shown.spec.as_mut().filter(|_| !was_sent) {
        spec.argument = None;
        spec.metadata.clear();
    }
    shown
}
