//! Reads and validates the tools and the call history that a host declares for a type.

use std::collections::BTreeSet;

use callboard_proto::types::v1 as pb;
use callboard_types::{
    CallError, ErrorKind,
    annotations::JsonSchemas,
    call_history::CallHistory,
    limits,
    queries::Features,
    tools::{CANCEL_SUFFIX, KeyPattern, STATUS_SUFFIX, Tool, ToolAction},
    workflows::RUN,
};

pub(super) fn read(from: &pb::ActorTypeDefinition) -> Result<Features, CallError> {
    let call_history = from.call_history.map(|settings| CallHistory {
        is_recording: true,
        payloads: settings.payloads,
        max_age_ms: match settings.max_age_ms {
            0 => limits::CALL_HISTORY_AGE_DEFAULT_MS,
            age_ms => age_ms,
        },
    });
    let mut features = Features { call_history, ..Features::default() };
    let is_keyed = matches!(from.kind(), pb::Kind::Unnamed | pb::Kind::Unspecified);
    let actions = from.actions.iter().map(|it| (&it.name, &it.tool, is_keyed, it.streaming));
    let queries = from.queries.iter().map(|it| (&it.name, &it.tool, false, false));
    let mut names = BTreeSet::new();
    for (action, options, is_keyed, is_streaming) in actions.chain(queries) {
        let Some(options) = options else { continue };
        let mut tool = Tool {
            name: options.name.clone(),
            description: options.description.clone(),
            key: options.key.clone(),
            action: action_of(from, action),
        };
        if tool.name.is_empty() {
            let name = if from.workflow.is_some() {
                from.name.clone()
            } else {
                format!("{}_{action}", from.name)
            };
            tool.name = name.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
        }
        let checked = match names.insert(tool.name.clone()) {
            false => Err("two tools have this name".to_owned()),
            true if is_streaming => Err("a streaming action cannot be a tool".to_owned()),
            true => check(&tool, is_keyed, from.workflow.is_some()),
        };
        checked.map_err(|problem| {
            let text = format!("the tool {:.80?} of {action:.80} is invalid: {problem}", tool.name);
            CallError::new(ErrorKind::InvalidArgument, text)
        })?;
        features.tools.insert(action.clone(), tool);
    }
    Ok(features)
}

fn action_of(from: &pb::ActorTypeDefinition, name: &str) -> Option<ToolAction> {
    let is_query = from.queries.iter().any(|query| query.name == name);
    let name = if from.workflow.is_some() { RUN } else { name };
    let action = from.actions.iter().find(|action| action.name == name && !is_query)?;
    Some(ToolAction {
        input_type: action.input_type.trim_start_matches('.').to_owned(),
        output_type: action.output_type.trim_start_matches('.').to_owned(),
        schemas: JsonSchemas {
            argument: action.input_json_schema.as_str().into(),
            reply: action.output_json_schema.as_str().into(),
        },
        read_only: action.read_only,
    })
}

fn check(tool: &Tool, is_keyed: bool, is_workflow: bool) -> Result<(), String> {
    let suffix = if is_workflow { STATUS_SUFFIX.len().max(CANCEL_SUFFIX.len()) } else { 0 };
    let name_max = limits::TOOL_NAME_BYTES_MAX - suffix;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if tool.name.len() > name_max || !tool.name.bytes().all(is_allowed) {
        return Err(format!(
            "give it a name of at most {name_max} ASCII letters, digits, '_', '-' or '.'"
        ));
    }
    if tool.description.len() > limits::TOOL_DESCRIPTION_BYTES_MAX {
        return Err(format!(
            "its description exceeds {} bytes",
            limits::TOOL_DESCRIPTION_BYTES_MAX
        ));
    }
    if !is_keyed && !tool.key.is_empty() {
        return Err("only an action of a keyed type, or a workflow, can have a key".to_owned());
    }
    if tool.key.len() > limits::KEY_BYTES_MAX {
        return Err(format!("its key exceeds {} bytes", limits::KEY_BYTES_MAX));
    }
    let pattern = KeyPattern::parse(&tool.key).map_err(|rule| format!("in its key, {rule}"))?;
    if is_workflow && !pattern.takes_key() {
        return Err("its key must contain {key}, because each call starts a new run".to_owned());
    }
    Ok(())
}
