//! One tool: its entry in the list, who may use it, and the call that it makes.

use std::sync::Arc;

use callboard_data_plane::catalog::TypeRuntime;
use callboard_proto::{
    gateway::v1::{InvokeRequest, invoke_request::Argument},
    types::v1::ActorId,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, Caller, Kind, Permission, Target,
    access::{ANONYMOUS, Principal},
    tools::{self, KeyPattern},
    workflows,
};
use serde_json::{Value, json, value::RawValue};

use super::{
    Context,
    arguments::Input,
    result::{self, Output},
    runs,
};
use crate::openapi::tools::Signature;

/// Stands for the id that the node would choose for a run.
const ANY_ID: &str = "00000000-0000-7000-8000-000000000000";

/// What a call of the tool does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// Calls an action or runs a query.
    Call,
    StartRun,
    ReadRun,
    CancelRun,
}

#[derive(Debug)]
pub(super) struct Tool {
    pub(super) name: String,
    /// The tool's entry in `tools/list`, as JSON.
    pub(super) listing: String,
    pub(super) operation: Operation,
    system: Arc<str>,
    actor_type: Arc<str>,
    /// The action that a caller's access rules must allow.
    action: String,
    /// `None` if the call has no key.
    key: Option<KeyPattern>,
    input: Input,
    output: Output,
}

impl Tool {
    /// Returns the tools of a type. A tool is left out if the latest registration has made its action internal.
    pub(super) fn all_of(source: &TypeRuntime) -> Vec<Arc<Self>> {
        let declared = source.queries.features.tools.iter();
        let tools = declared.filter_map(|(action, tool)| Self::of(source, action, tool)).flatten();
        let internal = &source.definition.annotations.internal;
        tools.filter(|tool| !internal.contains(&tool.action)).map(Arc::new).collect()
    }

    fn of(source: &TypeRuntime, action: &str, declared: &tools::Tool) -> Option<Vec<Self>> {
        let definition = &source.definition;
        let is_query = declared.action.is_none();
        let is_workflow = definition.is_workflow() && !is_query;
        let method = if is_workflow { workflows::RUN } else { action };
        let signature = Signature::of(source, method, declared.action.as_ref())?;
        let description = if declared.description.is_empty() {
            &signature.comment
        } else {
            &declared.description
        };
        let is_keyed = definition.kind == Kind::Unnamed && !is_query;
        let key = is_keyed.then(|| KeyPattern::parse(&declared.key)).transpose().ok()?;
        let tool = |name: String,
                    action: &str,
                    operation,
                    (input, output): (Input, Output),
                    description: &str| {
            let is_read_only = operation == Operation::ReadRun
                || declared.action.as_ref().is_none_or(|it| it.read_only);
            Self {
                listing: listing(&name, description, (&input, &output), is_read_only),
                name,
                operation,
                system: Arc::clone(&source.view.system),
                actor_type: Arc::clone(&source.view.name),
                action: action.to_owned(),
                key: key.clone(),
                input,
                output,
            }
        };
        let name = &declared.name;
        if !is_workflow {
            let key_description = format!("The key of the {} to use.", definition.name);
            let key_description =
                key.as_ref().filter(|it| it.takes_key()).map(|_| key_description.as_str());
            let forms =
                (Input::new(&signature.argument, key_description), Output::new(&signature.reply));
            return Some(vec![tool(name.clone(), action, Operation::Call, forms, description)]);
        }
        let [status, cancel] =
            [tools::STATUS_SUFFIX, tools::CANCEL_SUFFIX].map(|it| format!("{name}{it}"));
        let start_text = format!(
            "{description}\n\nStarts a run. While its status is `running`, call {status} with its id."
        );
        let status_text =
            format!("Returns the status of a run of {name}, and its result once it has completed.");
        let cancel_text = format!("Cancels a run of {name}.");
        let output = || Output::new(&runs::schema(&signature.reply));
        let start_forms = (Input::new(&signature.argument, None), output());
        Some(vec![
            tool(
                name.clone(),
                workflows::START,
                Operation::StartRun,
                start_forms,
                start_text.trim_start(),
            ),
            tool(
                status,
                workflows::STATUS,
                Operation::ReadRun,
                (Input::of_run(), output()),
                &status_text,
            ),
            tool(
                cancel,
                workflows::CANCEL,
                Operation::CancelRun,
                (Input::of_run(), output()),
                &cancel_text,
            ),
        ])
    }

    /// Returns true if the caller's rules allow some call of the tool.
    pub(super) fn is_listed(&self, auth: &AuthContext) -> bool {
        let of_type = Target::of_type(&self.system, &self.actor_type).action(&self.action);
        let may_call = |key: &str| {
            let actor = Target::actor(&self.system, &self.actor_type, key);
            auth.may(Permission::Call, &actor.action(&self.action))
        };
        match self.key.as_ref().map(|pattern| (pattern, pattern.around_key(principal(auth)))) {
            Some((_, Err(_))) => false,
            Some((pattern, Ok((key, _)))) if !pattern.takes_key() => may_call(&key),
            // The node chooses the id of a new run, so a rule must allow every id.
            Some((_, Ok((before, after)))) if self.operation == Operation::StartRun => {
                may_call(&[&before, ANY_ID, after].concat())
            }
            _ => {
                auth.may(Permission::Call, &of_type) || auth.may_in_part(Permission::Call, &of_type)
            }
        }
    }

    /// Like [`is_listed`](Self::is_listed), but records a refusal in the audit log.
    pub(super) fn admits(&self, auth: &AuthContext) -> bool {
        // The call then says that its key needs a caller who has signed in.
        if !auth.caller.is_subject_to_rules() || self.is_listed(auth) {
            return true;
        }
        let _ = auth.check_for(
            Permission::Call,
            &Target::of_type(&self.system, &self.actor_type).action(&self.action),
        );
        false
    }

    /// Runs the tool, and returns the fields of its result. `call` has the options of the request.
    pub(super) async fn call(
        &self,
        cx: &Context<'_>,
        arguments: Option<&RawValue>,
        call: InvokeRequest,
    ) -> Result<String, CallError> {
        let (key, argument) = self.input.split(arguments)?;
        if self.operation != Operation::Call {
            return Box::pin(runs::call(cx, (self, &self.output), (key, argument), call)).await;
        }
        let request = InvokeRequest {
            actor: Some(self.actor(&cx.auth, &key)?),
            action: self.action.clone(),
            argument: Some(Argument::JsonText(argument)),
            ..call
        };
        Ok(result::of_reply(&cx.call(request).await?, &self.output))
    }

    /// Returns the actor for the part of the key that the caller has supplied.
    pub(super) fn actor(&self, auth: &AuthContext, supplied: &str) -> Result<ActorId, CallError> {
        let around = self.key.as_ref().map(|pattern| pattern.around_key(principal(auth)));
        let (mut key, after) = around.transpose()?.unwrap_or_default();
        key.extend([supplied, after]);
        Ok(ActorId { system: self.system.to_string(), r#type: self.actor_type.to_string(), key })
    }
}

fn principal(auth: &AuthContext) -> Option<&Principal> {
    match &auth.caller {
        Caller::Known(principal) if principal.name != ANONYMOUS => Some(principal),
        _ => None,
    }
}

fn listing(
    name: &str,
    description: &str,
    (input, output): (&Input, &Output),
    is_read_only: bool,
) -> String {
    let description = if description.is_empty() { name } else { description };
    let mut entry = json!({
        "name": name,
        "description": description,
        "inputSchema": input.schema,
        "annotations": { "readOnlyHint": is_read_only },
    });
    if output.schema != Value::Null {
        entry["outputSchema"] = output.schema.clone();
    }
    entry.to_string()
}
