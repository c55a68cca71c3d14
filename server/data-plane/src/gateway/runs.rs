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
    (action, argument): (&str, &Payload),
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
    if action == SIGNAL_WITH_START {
        for part in &signal_with_start::actions(argument)? {
            auth.check_for(
                Permission::Call,
                &Target::actor(&view.system, &view.name, id).action(part),
            )?;
            view.definition.annotations.check_public(&view.name, part)?;
        }
    }
    if action.starts_with(SIGNAL_PREFIX) || action == SIGNAL_WITH_START {
        workflow.usage().check_log_growth()?;
    }
    Ok(())
}
