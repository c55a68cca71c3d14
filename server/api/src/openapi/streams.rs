//! Describes the actions of resumable streams, and the path of call histories.

use callboard_data_plane::transcode::JSON;
use callboard_types::streams::{READ, STOP};
use serde_json::{Value, json};

use super::{Document, Operation, content, parameters::parameter, path::Path, queries};
use crate::rest::queries::CALLS;

impl Document<'_> {
    pub(super) fn add_stream_actions(&mut self, name: &str, stream: &Path) {
        let text = json!({ "type": "string" });
        let flag = json!({ "type": "boolean" });
        let position = queries::position();
        let values = json!({ "type": "array", "items": {} });
        let event = json!({ "position": position, "part": text, "values": values, "reset": flag });
        let statuses = ["absent", "open", "ended", "failed", "stopped", "expired"];
        let page = json!({
            "events": { "type": "array", "items": object(&["position", "part"], &event) },
            "position": position,
            "more": flag,
            "status": { "type": "string", "enum": statuses },
            "error": text,
        });
        let page = object(&["events", "position", "more", "status"], &page);
        let mut read = Operation::of_query("GET", &content(JSON, &page));
        read.json["description"] = "Reads or follows the stream.".into();
        read.parameters.extend([
            parameter("query", "after", false, position),
            parameter("query", "wait", false, flag),
        ]);
        self.add(stream.clone().literal(READ), (name, READ), read);
        let stop = Operation::of_call("POST", &content(JSON, &json!({ "type": "null" })));
        self.add(stream.clone().literal(STOP), (name, STOP), stop);
    }

    pub(super) fn add_call_history(&mut self, name: &str, actor: Path) {
        let text = json!({ "type": "string" });
        let optional = json!({ "type": ["string", "null"] });
        let record = json!({
            "revision": queries::position(),
            "time": { "type": "string", "format": "date-time" },
            "action": text,
            "principal": optional,
            "caller": optional,
            "requestId": text,
            "attempts": { "type": "integer" },
            "durationMs": { "type": "number" },
            "error": { "type": ["object", "null"], "properties": { "reason": text, "message": text } },
            "argument": {},
            "reply": {},
            "omitted": { "type": "array", "items": text },
        });
        let record =
            object(&["revision", "time", "action", "requestId", "attempts", "durationMs"], &record);
        let flag = json!({ "type": "boolean" });
        let page = json!({ "calls": { "type": "array", "items": record }, "more": flag, "recording": flag });
        let page = content(JSON, &object(&["calls", "more", "recording"], &page));
        let mut read =
            Operation::new("get", "The records of the actor's turns, newest first.", &page);
        read.parameters.push(parameter("query", "before", false, queries::position()));
        read.parameters.push(parameter("query", "limit", false, queries::page_size()));
        self.add(actor.literal("").verb(CALLS), (name, "calls"), read);
    }
}

fn object(required: &[&str], properties: &Value) -> Value {
    json!({ "type": "object", "required": required, "properties": properties })
}
