//! The additional checks of a client's call to a workflow.

use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, Permission, Target,
    workflows::{
        FORK, OPERATOR_ACTIONS, SIGNAL_PREFIX, SIGNAL_WITH_START, START_NEW, example_new_id,
    },
};

use crate::{activation::run::signal_with_start, call::Payload, catalog::TypeRuntime};

pub(super) fn check(
    auth: &AuthContext,
    workflow: &TypeRuntime,
    id: &str,
    action: &str,
) -> Result<(), CallError> {
    let view = &workflow.view;
    if OPERATOR_ACTIONS.contains(&action) {
        let run = Target::actor(&view.system, &view.name, id).action(action);
        auth.check_for(Permission::Operate, &run)?;
    }
    if action == START_NEW {
        let new_id = example_new_id(id);
        auth.check_for(
            Permission::Call,
            &Target::actor(&view.system, &view.name, &new_id).action(action),
        )?;
    }
    if action == FORK {
        // A fork reveals the journal of any other run.
        auth.check_for(Permission::View, &Target::of_type(&view.system, &view.name))?;
    }
    if action.starts_with(SIGNAL_PREFIX) || action == SIGNAL_WITH_START {
        workflow.usage().check_log_growth()?;
    }
    Ok(())
}

/// Checks that the caller of `signalWithStart` may call both actions that it performs.
pub(super) fn check_parts(
    auth: &AuthContext,
    workflow: &TypeRuntime,
    id: &str,
    action: &str,
    argument: &Payload,
) -> Result<(), CallError> {
    if action != SIGNAL_WITH_START {
        return Ok(());
    }
    let view = &workflow.view;
    for part in &signal_with_start::actions(argument)? {
        let target = Target::actor(&view.system, &view.name, id).action(part);
        auth.check_for(Permission::Call, &target)?;
        view.definition.annotations.check_public(&view.name, part)?;
    }
    Ok(())
}
