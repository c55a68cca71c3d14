//! Checks the service of a workflow.

use callboard_types::{
    limits,
    workflows::{CUSTOM_STATUS, RESULT, RUN, SIGNAL_PREFIX, START, action_of_method},
};

use super::Scope;
use crate::{
    error::Diagnostic,
    lang::Language,
    model::{ActorSettings, Method, Service, Workflow},
    names,
};

pub(super) fn check(
    service: &Service,
    settings: &ActorSettings,
    language: &dyn Language,
    diagnostics: &mut Vec<Diagnostic>,
) {
    let Some(workflow) = Workflow::of(service, settings) else {
        diagnostics.push(Diagnostic::new(
            &service.position,
            format!("workflow {} has no method Run", service.name),
            "add `rpc Run(INPUT) returns (RESULT);` with the workflow's messages",
        ));
        return;
    };
    let minimum = limits::OUTCOME_WINDOW_MS.unsigned_abs();
    if (1..minimum).contains(&workflow.retention_ms) {
        diagnostics.push(Diagnostic::new(
            &service.position,
            format!("the retention of workflow {} is too short", service.name),
            format!(
                "set retention_ms to at least {minimum}, so that a retried start finds its run"
            ),
        ));
    }
    for method in &service.methods {
        check_method(&workflow, method, diagnostics);
    }
    let mut scope = Scope::new(language);
    for Method { name, position, .. } in workflow.signals {
        scope.claim(names::screaming(name), format!("signal {name}"), position, diagnostics);
    }
}

fn check_method(
    Workflow { service, run, .. }: &Workflow<'_>,
    method: &Method,
    diagnostics: &mut Vec<Diagnostic>,
) {
    let Method { name, input, output, position, .. } = method;
    let action = action_of_method(name, method.has_reply);
    let is_signal = action.starts_with(SIGNAL_PREFIX);
    let mut report = |problem: &str, help: &str| {
        let label = if is_signal { "signal" } else { "method" };
        let message = format!("{label} {name} of workflow {} {problem}", service.name);
        diagnostics.push(Diagnostic::new(position, message, help));
    };
    if method.client_streaming || method.server_streaming {
        report("cannot use a stream", "remove 'stream'");
    }
    if action == START && *input != run.input {
        report(&format!("takes {input}, but Run takes {}", run.input), "use the request of Run");
    }
    if action == RESULT && *output != run.output {
        report(
            &format!("returns {output}, but Run returns {}", run.output),
            "use the reply of Run",
        );
    }
    let is_read = action == RESULT || action == CUSTOM_STATUS;
    if method.has_reply && action != RUN && !is_read {
        report(
            &format!("returns {output}, but only Run, Result and Status have a reply"),
            "return google.protobuf.Empty or another message without fields",
        );
    }
    if method.is_read_only() && !is_read {
        report("changes the run, so it cannot be read-only", "remove 'idempotency_level'");
    }
    if method.internal && !is_signal {
        report(
            "is marked as internal, which only signals can be",
            "remove 'internal', and restrict the workflow with an access rule",
        );
    }
}
