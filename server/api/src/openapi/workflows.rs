//! Describes the built-in actions and the signals of a workflow's runs.

use std::collections::HashSet;

use callboard_data_plane::transcode::JSON;
use callboard_schema::descriptors::Descriptors;
use callboard_types::{TypeView, workflows::*};
use prost_reflect::DescriptorPool;
use serde_json::{Value, json};

use super::{Document, Operation, content, parameters, path::Path, schemas::Side};
use crate::services::Service;

impl Document<'_> {
    pub(super) fn add_run_actions(
        &mut self,
        view: &TypeView,
        service: Option<&Service>,
        run: &Path,
        skipped: &HashSet<&str>,
    ) {
        let name = &*view.name;
        let actions = &view.definition.actions;
        let pool = match service {
            Some(service) => service.descriptor.parent_pool().clone(),
            None => {
                let descriptors = Descriptors::read(&view.descriptor_set).unwrap_or_default();
                self.schemas.begin_type(name, descriptors.pool());
                descriptors.pool().clone()
            }
        };
        let input = self.value_schema(view, &pool, RUN, Side::Request);
        let result = self.value_schema(view, &pool, RUN, Side::Reply);
        let none = json!({ "type": "null" });
        let text = json!({ "type": "string" });
        let reason = object(&[], &json!({ "reason": text }));
        let flag = json!({ "type": "boolean" });
        let retry = object(&[], &json!({ "force": flag, "keepErrors": flag, "skipSignal": text }));
        let signal = object(&["signal"], &json!({ "signal": text, "value": {}, "input": input }));
        let fork = object(&["from", "before"], &json!({ "from": text, "before": text }));
        for action in actions
            .keys()
            .map(String::as_str)
            .chain(UNLISTED_ACTIONS)
            .filter(|it| !skipped.contains(it))
        {
            let mut operation = match action {
                EXECUTE => continue,
                START | START_NEW => call(Some(&input), &started()),
                RUN => call(Some(&input), &result),
                RESULT => call(None, &result),
                STATUS => call(None, &status()),
                CANCEL | TERMINATE => call(Some(&reason), &none),
                RETRY => call(Some(&retry), &with_repeats(object(&[], &json!({})))),
                FORK => call(Some(&fork), &with_repeats(started())),
                SIGNAL_WITH_START => call(Some(&signal), &started()),
                CUSTOM_STATUS => call(None, &json!({})),
                _ => call(Some(&self.value_schema(view, &pool, action, Side::Request)), &none),
            };
            match action {
                RUN | RESULT => operation.remove_async(),
                CANCEL | TERMINATE | RETRY => {
                    operation.json["requestBody"]["required"] = false.into();
                }
                _ => {}
            }
            self.add(run.clone().literal(action), (name, action), operation);
        }
        if is_undeclared_signal(actions.keys().map(String::as_str), SIGNAL_PREFIX) {
            let signal = json!({ "type": "string", "description": "The name of the signal." });
            let path = run.clone().prefixed_variable(SIGNAL_PREFIX, "name", signal);
            self.add(path, (name, "signal"), call(Some(&json!({})), &none));
        }
    }

    /// Returns the schema of an action's argument or reply, from its message or from its JSON Schema.
    fn value_schema(
        &mut self,
        view: &TypeView,
        pool: &DescriptorPool,
        action: &str,
        side: Side,
    ) -> Value {
        let Some(types) = view.definition.actions.get(action) else { return json!({}) };
        let declared = view.definition.annotations.schemas.get(action).cloned().unwrap_or_default();
        let (message, schema, suffix) = match side {
            Side::Request => (&types.input_type, &declared.argument, "Argument"),
            Side::Reply => (&types.output_type, &declared.reply, "Result"),
        };
        match pool.get_message_by_name(message) {
            Some(message) => self.schemas.message(&message, side),
            None => self.schemas.declared(&format!("{}-{action}-{suffix}", view.name), schema),
        }
    }
}

impl Operation {
    /// Removes `Prefer: respond-async`, for an action that needs a waiting caller.
    pub(super) fn remove_async(&mut self) {
        self.parameters.retain(|it| *it != parameters::prefer_header());
        if let Some(responses) = self.json["responses"].as_object_mut() {
            responses.remove("202");
        }
    }
}

fn call(argument: Option<&Value>, reply: &Value) -> Operation {
    let mut operation = Operation::of_call("POST", &content(JSON, reply));
    if let Some(schema) = argument {
        let is_required = *schema != json!({});
        operation.json["requestBody"] =
            json!({ "required": is_required, "content": content(JSON, schema) });
    }
    operation
}

fn object(required: &[&str], properties: &Value) -> Value {
    json!({ "type": "object", "required": required, "properties": properties })
}

fn started() -> Value {
    let text = json!({ "type": "string" });
    let properties = json!({ "id": text, "status": text, "created": { "type": "boolean" } });
    object(&["id", "status", "created"], &properties)
}

fn with_repeats(mut reply: Value) -> Value {
    reply["properties"]["repeats"] = json!({ "type": "array", "items": { "type": "string" } });
    reply["properties"]["moreRepeats"] = json!({ "type": "integer" });
    reply["properties"]["warnings"] = status()["properties"]["warnings"].take();
    reply["properties"]["incomplete"] = json!({ "type": "boolean" });
    reply
}

fn status() -> Value {
    let text = json!({ "type": "string" });
    let time = json!({ "type": ["integer", "null"], "format": "int64" });
    let waiting = json!({ "name": text, "kind": text, "state": text, "dueAt": time });
    let properties = json!({
        "id": text,
        "status": text,
        "startedAt": { "type": "integer", "format": "int64" },
        "finishedAt": time,
        "waiting": { "type": "array", "items": object(&["name", "kind", "state"], &waiting) },
        "reason": { "type": ["string", "null"] },
        "customStatus": {},
        "failing": { "type": "boolean" },
        "warnings": { "type": "array", "items": object(&[], &json!({ "reason": text, "message": text })) },
        "unreadSignals": { "type": "object", "additionalProperties": { "type": "integer" } },
    });
    object(&["id", "status", "startedAt", "waiting"], &properties)
}
