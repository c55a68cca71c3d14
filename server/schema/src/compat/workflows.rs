//! The interface of a workflow, whose actions are not named after the methods of its service.

use callboard_types::{
    evolution::{Interface, Signature},
    workflows::*,
};
use prost_reflect::ServiceDescriptor;

pub(super) fn is_workflow(interface: &Interface) -> bool {
    interface.actions.contains_key(EXECUTE)
}

/// Returns true if the action has the input or the result of `run`, so that comparing it would repeat each finding.
pub(super) fn repeats_run(action: &str) -> bool {
    matches!(action, EXECUTE | START | START_NEW | RESULT)
}

/// Adds the actions that a node registers for the service, so that a proto file can be compared with a registered type.
pub(super) fn add_actions(interface: &mut Interface, service: &ServiceDescriptor) {
    let mut add = |action: &str, input: &str, output: &str| {
        let signature =
            Signature { input_type: input.into(), output_type: output.into(), streaming: false };
        interface.actions.entry(action.to_owned()).or_insert(signature);
    };
    for method in service.methods() {
        let action = crate::options::workflow_action(&method);
        let input = method.input();
        let output = method.output();
        if action == RUN {
            add(RUN, input.full_name(), output.full_name());
            add(RESULT, "", output.full_name());
            for action in [EXECUTE, START, START_NEW] {
                add(action, input.full_name(), "");
            }
        } else if action.starts_with(SIGNAL_PREFIX) {
            add(&action, input.full_name(), "");
        }
    }
    for action in [STATUS, CANCEL].into_iter().chain(OPERATOR_ACTIONS) {
        add(action, "", "");
    }
}
