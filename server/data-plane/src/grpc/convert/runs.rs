//! Expands the definition of a workflow into an actor type, and validates the calls that its functions make.

use callboard_proto::{
    host::v1::{WorkflowRequest, workflow_request::Request},
    types::v1 as pb,
};
use callboard_types::{
    ActorId, CallError, ClusterView, ErrorKind, TypeDefinition, limits, workflows::*,
};

use super::{check_action, check_metadata, target};

/// How long an idle run stays in memory, in milliseconds. A sleeping run needs only its stored timer.
const IDLE_TIMEOUT_MS: u64 = 2_000;
/// The mailbox limit, which also bounds the callers that wait for one result.
const MAILBOX_LIMIT: u32 = 10_000;

/// Replaces the definition of a workflow with that of its actor type. Other definitions stay unchanged.
///
/// # Errors
/// Fails if the definition is invalid, or if a node of the cluster does not support workflows.
pub fn expand_workflow(
    view: &ClusterView,
    given: &mut pb::ActorTypeDefinition,
) -> Result<(), CallError> {
    let invalid = |problem: &str| {
        Err(CallError::new(ErrorKind::InvalidArgument, format!("type {}: {problem}", given.name)))
    };
    if given.actions.iter().any(|action| action.name == EXECUTE) {
        return invalid(
            "the action \"$execute\" cannot be registered: names that begin with $ are reserved",
        );
    }
    let Some(mut workflow) = given.workflow.take() else { return Ok(()) };
    if view.before_version_14 {
        let text = "the cluster has a node of an earlier release, which lacks workflows; upgrade all nodes first";
        return Err(CallError::new(ErrorKind::ProtocolVersion, text));
    }
    if !given.actions.is_empty() {
        return invalid("a workflow cannot have its own actions; use signals");
    }
    if workflow.retention_ms == 0 {
        workflow.retention_ms = limits::RUN_RETENTION_DEFAULT_MS;
    } else if workflow.retention_ms < limits::OUTCOME_WINDOW_MS.unsigned_abs() {
        return invalid(
            "the retention must be at least 10 minutes, so that a retried start finds its run",
        );
    }
    *given = pb::ActorTypeDefinition {
        name: std::mem::take(&mut given.name),
        service: std::mem::take(&mut given.service),
        shards: given.shards,
        call_history: given.call_history,
        actions: actions(&workflow),
        idle_timeout_ms: IDLE_TIMEOUT_MS,
        mailbox_limit: MAILBOX_LIMIT,
        indexes: vec![pb::IndexDefinition {
            name: "byStatus".into(),
            fields: "status plaintext, startedAt number desc plaintext".into(),
        }],
        queries: queries(),
        log: Some(pb::LogSettings { internal: true, ..pb::LogSettings::default() }),
        workflow: Some(workflow),
        ..pb::ActorTypeDefinition::default()
    };
    Ok(())
}

/// Makes all actions that start a run internal if one of them is. A client could use another one otherwise.
pub fn protect_starts(definition: &mut TypeDefinition) {
    let starts = [START, START_NEW, RUN].map(String::from);
    if definition.is_workflow()
        && starts.iter().any(|it| definition.annotations.internal.contains(it))
    {
        definition.annotations.internal.extend(starts);
    }
}

fn queries() -> Vec<pb::QueryDefinition> {
    let list = |columns: &str, condition: &str| {
        format!(
            "SELECT _key AS id, status, startedAt, finishedAt{columns} WHERE status = :status{condition} ORDER BY startedAt DESC"
        )
    };
    let queries = [
        (RUNS_QUERY, list("", "")),
        ("runsByCustomStatus", list(", customStatus", " AND customStatus = :customStatus")),
        ("runStatus", "SELECT _key AS id, status, customStatus WHERE _key = :id".to_owned()),
    ];
    queries
        .map(|(name, sql)| pb::QueryDefinition { name: name.into(), sql, ..Default::default() })
        .into()
}

fn actions(workflow: &pb::WorkflowDefinition) -> Vec<pb::ActionDefinition> {
    let built_in = [EXECUTE, START, START_NEW, RUN, RESULT, STATUS, CANCEL, TERMINATE, RETRY, FORK];
    let built_in = built_in.map(|name| {
        let mut action = pb::ActionDefinition {
            name: name.into(),
            internal: name == EXECUTE,
            read_only: matches!(name, RESULT | STATUS),
            tool: workflow.tool.clone().filter(|_| name == START),
            ..pb::ActionDefinition::default()
        };
        if matches!(name, EXECUTE | START | START_NEW | RUN) {
            action.input_type.clone_from(&workflow.input_type);
            action.input_json_schema.clone_from(&workflow.input_json_schema);
        }
        if matches!(name, RUN | RESULT) {
            action.output_type.clone_from(&workflow.output_type);
            action.output_json_schema.clone_from(&workflow.output_json_schema);
        }
        action
    });
    let signals = workflow.signals.iter().cloned().map(|signal| pb::ActionDefinition {
        name: format!("{SIGNAL_PREFIX}{}", signal.name),
        input_type: signal.input_type,
        input_json_schema: signal.input_json_schema,
        ..pb::ActionDefinition::default()
    });
    built_in.into_iter().chain(signals).collect()
}

/// Returns the actor and the action that a request calls, if it calls one.
///
/// # Errors
/// Fails if the target, the action or the metadata is invalid.
pub fn called_by(request: &WorkflowRequest) -> Result<Option<(ActorId, &str)>, CallError> {
    let (call, action) = match &request.request {
        Some(Request::Call(call) | Request::Tell(call)) => (call, call.action.as_str()),
        Some(Request::Child(call)) => (call, RUN),
        _ => return Ok(None),
    };
    check_action(action)?;
    check_metadata(&call.metadata)?;
    Ok(Some((target(&call.target.clone().unwrap_or_default())?, action)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workflow() -> pb::ActorTypeDefinition {
        let workflow = Some(pb::WorkflowDefinition::default());
        pb::ActorTypeDefinition { name: "Flow".into(), workflow, ..Default::default() }
    }

    fn registered() -> TypeDefinition {
        let mut given = workflow();
        expand_workflow(&ClusterView::default(), &mut given).unwrap();
        super::super::definition(given).unwrap()
    }

    #[test]
    fn an_internal_run_cannot_be_started_by_another_action() {
        let mut definition = registered();
        definition.annotations.internal.insert(RUN.into());
        protect_starts(&mut definition);
        let is_public = |action| definition.annotations.check_public("Flow", action).is_ok();
        assert_eq!([START, START_NEW, STATUS].map(is_public), [false, false, true]);
    }

    #[test]
    fn a_cluster_with_an_earlier_release_refuses_workflows() {
        let view = ClusterView { before_version_14: true, ..ClusterView::default() };
        assert_eq!(
            expand_workflow(&view, &mut workflow()).unwrap_err().kind,
            ErrorKind::ProtocolVersion
        );
    }

    #[test]
    fn a_type_cannot_change_between_actor_and_workflow() {
        let actor = TypeDefinition::new("Flow");
        assert!(actor.conflict_with(&registered()).is_some_and(|it| it.contains("a workflow")));
        assert!(registered().conflict_with(&actor).is_some());
    }
}
