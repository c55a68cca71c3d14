//! Authorizes requests for schedules, and redacts schedules in responses.

use callboard_proto::control::v1 as pb;
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, ClusterView, ErrorKind, Permission, Target,
    workflows::{START_NEW, example_new_id},
};

use super::convert;
use crate::machine::schedules::{Schedule, Spec};

fn system_of<'a>(own: &'a str, spec: &'a Spec) -> &'a str {
    if spec.system.is_empty() { own } else { &spec.system }
}

/// Returns the target of a schedule's call. `own` is the system that the schedule belongs to.
fn target<'a>(own: &'a str, spec: &'a Spec) -> Target<'a> {
    Target::actor(system_of(own, spec), &spec.actor_type, &spec.key).action(&spec.action)
}

/// Checks that the caller has the method's permission for the call that the schedule makes.
pub(super) fn check(
    auth: &AuthContext,
    view: &ClusterView,
    own_system: &str,
    spec: &Spec,
) -> Result<(), CallError> {
    let target = target(own_system, spec);
    auth.check(&target)?;
    // The caller also needs access to the schedule's own system, which can differ from the target's. The schedule
    // occupies a name in its own system, counts toward that system's quota, and may even create that system.
    auth.check_within(own_system)?;
    let system = system_of(own_system, spec);
    // A type that is not registered yet may become a workflow.
    if spec.action == START_NEW
        && view.type_of(system, &spec.actor_type).is_none_or(|it| it.definition.is_workflow())
    {
        let new_id = example_new_id(&spec.key);
        auth.check(&Target::actor(system, &spec.actor_type, &new_id).action(START_NEW))?;
    }

    // Only hosts and operators may schedule an internal action. Otherwise any caller could run it through a schedule.
    let is_internal = view.is_internal(system, &spec.actor_type, &spec.action);
    let is_allowed = |permission| auth.may(permission, &target);
    let manages = auth.needs == Permission::Schedule;
    if !manages || !is_internal || is_allowed(Permission::Host) || is_allowed(Permission::Operate) {
        return Ok(());
    }
    let text = format!(
        "action {} of type {} is internal, so only operators and the type's hosts may manage schedules that call \
         the action; nothing was done",
        spec.action, spec.actor_type
    );
    let error = CallError::new(ErrorKind::PermissionDenied, text).with("action", &spec.action);
    auth.audit_refusal(auth.needs, &target.to_string(), &error);
    Err(error)
}

/// Removes the schedule's target from a permission error, because the schedule may belong to another user. The audit
/// log still shows the target.
pub(super) fn without_target(refusal: CallError, name: &str) -> CallError {
    if refusal.kind != ErrorKind::PermissionDenied {
        return refusal;
    }
    let text = format!(
        "the schedule {name:?} calls an action for which the caller has no permission; nothing was done"
    );
    CallError::new(ErrorKind::PermissionDenied, text)
}

/// Builds the schedule that is returned in the response to a change.
///
/// A caller without the view permission gets a redacted schedule, which still has its times and counters. The argument
/// and metadata are included only if the caller sent the same values in its request (`sent`).
pub(super) fn response(
    auth: &AuthContext,
    schedule: &Schedule,
    sent: Option<&Spec>,
) -> pb::Schedule {
    let spec = schedule.spec();
    let mut response = convert::schedule(schedule);
    let target = target(schedule.system(), &spec);
    if auth.may(Permission::View, &target) {
        return response;
    }
    if !auth.sees(&target) {
        // Return only what the caller sent. If the request is a retry, the name may by now belong to another caller's
        // schedule.
        return convert::from_request(&response.system, response.name, sent.cloned());
    }
    if !response.last_error.is_empty() {
        "the last call failed; reading the error requires the viewer role"
            .clone_into(&mut response.last_error);
    }
    let was_sent =
        sent.is_some_and(|it| it.argument == spec.argument && it.metadata == spec.metadata);
    if let Some(spec) = response.spec.as_mut().filter(|_| !was_sent) {
        spec.argument = None;
        spec.metadata.clear();
    }
    response
}
