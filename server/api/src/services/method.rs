//! A method of a user's service. Converts its requests to calls, and replies to its responses.

use std::sync::Arc;

use bytes::Bytes;
use callboard_data_plane::{call::Payload, convert, transcode};
use callboard_proto::{
    gateway::v1::{
        InvokeRequest, InvokeResponse, invoke_request::Argument, invoke_response::Reply,
    },
    types::v1 as pb,
};
use callboard_schema::wire;
use callboard_types::{CallError, ErrorKind, Kind, TypeView, limits, workflows};
use http::HeaderMap;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, MethodDescriptor,
    prost_types::method_options::IdempotencyLevel,
};

use super::{
    Registration,
    rule::{FieldPath, dotted},
};
use crate::{error::invalid, headers};
use callboard_schema::key_field::is_key;

#[derive(Debug)]
pub(crate) struct Method {
    pub(crate) view: Arc<TypeView>,
    pub(crate) descriptor: MethodDescriptor,
    /// The action that the method calls. It has the method's name, except in a workflow.
    pub(crate) action: String,
    is_workflow: bool,
    pub(crate) input: MessageDescriptor,
    pub(crate) output: MessageDescriptor,
    /// The request field that contains the actor's key.
    pub(crate) key: Option<FieldPath>,
    pub(crate) read_only: bool,
    /// True if the method is a declared query, which addresses the whole type instead of one actor.
    pub(crate) is_query: bool,
}

impl Method {
    /// Creates a method. `bound` lists the fields that appear in the paths of its HTTP rules.
    ///
    /// A nested field counts as the actor's key only if it is in `bound`. Otherwise it might be the key of another
    /// actor that the request merely mentions.
    pub(super) fn new(
        Registration { view, queries }: &Registration,
        descriptor: &MethodDescriptor,
        bound: &[FieldPath],
    ) -> Self {
        let input = descriptor.input();
        let output = descriptor.output();
        let top_level = input.fields().map(|field| vec![field]);
        let key =
            top_level.chain(bound.iter().cloned()).find(|path| path.last().is_some_and(is_key));
        let is_query = queries.queries.contains_key(descriptor.name());
        let key = key.filter(|_| view.definition.kind == Kind::Unnamed && !is_query);
        let options = descriptor.method_descriptor_proto().options.as_ref();
        let is_workflow = view.definition.is_workflow() && !is_query;
        let name = descriptor.name();
        let action = if is_workflow {
            callboard_schema::options::workflow_action(descriptor)
        } else {
            name.to_owned()
        };
        let is_marked =
            options.is_some_and(|it| it.idempotency_level() == IdempotencyLevel::NoSideEffects);
        let read_only = if is_workflow {
            matches!(&*action, workflows::RESULT | workflows::CUSTOM_STATUS)
        } else {
            is_query || is_marked
        };
        Self {
            view: Arc::clone(view),
            descriptor: descriptor.clone(),
            action,
            is_workflow,
            input,
            output,
            key,
            read_only,
            is_query,
        }
    }

    /// Builds the call for an encoded request. `key` is the actor's key, if the URL path gave it.
    pub(crate) fn call(
        &self,
        headers: &HeaderMap,
        key: Option<&str>,
        mut data: Bytes,
    ) -> Result<InvokeRequest, CallError> {
        let key = match key {
            Some(key) => key.to_owned(),
            None if self.is_query => String::new(),
            None => self.key_in(headers, &data)?,
        };
        let call = headers::call(headers)?;
        // Sort map entries, so that a retry has the same bytes as the first attempt. The node compares those bytes, but
        // a client that encodes the request again may order the entries differently. It also compares a repeated start.
        if (self.is_workflow || !call.request_id.is_empty())
            && data.len() <= limits::PAYLOAD_BYTES_MAX
        {
            let mut sorted = Vec::from(data);
            wire::sort_maps(&self.input, &mut sorted);
            data = sorted.into();
        }
        let system = self.view.system.to_string();
        let name = self.view.name.to_string();
        Ok(InvokeRequest {
            actor: Some(pb::ActorId { system, r#type: name, key }),
            action: self.action.clone(),
            argument: Some(self.argument(data)),
            ..call
        })
    }

    fn argument(&self, data: Bytes) -> Argument {
        if self.is_workflow && self.action == workflows::CANCEL {
            let field = self
                .input
                .get_field_by_name("reason")
                .filter(|it| it.kind() == prost_reflect::Kind::String);
            let reason = field.and_then(|field| wire::text_field(&data, &[field.number()]));
            return Argument::JsonText(serde_json::json!({ "reason": reason }).to_string());
        }
        let content_type = transcode::PROTOBUF.into();
        let type_url = self.input.full_name().into();
        Argument::Payload(pb::Payload { content_type, type_url, data })
    }

    /// Returns true if the method waits for the result of a workflow's run.
    pub(crate) fn awaits_run(&self) -> bool {
        self.is_workflow && matches!(&*self.action, workflows::RUN | workflows::RESULT)
    }

    /// Returns the actor key from the request's key field, or from the header if that field is empty or absent.
    fn key_in(&self, headers: &HeaderMap, data: &[u8]) -> Result<String, CallError> {
        let field = self.key.as_ref().map_or(Some(""), |path| {
            wire::text_field(data, &path.iter().map(FieldDescriptor::number).collect::<Vec<_>>())
        });
        let key = match field {
            None => {
                return Err(invalid(format!(
                    "the request is not a valid {}",
                    self.input.full_name()
                )));
            }
            Some("") => headers::actor_key(headers)?.into_owned(),
            Some(key) => key.to_owned(),
        };
        if key.is_empty() && self.view.definition.kind == Kind::Unnamed {
            let field = self.key.as_ref().map(|key| format!("the field {} or ", dotted(key)));
            let name = &self.view.name;
            let field = field.unwrap_or_default();
            let text = format!(
                "type {name} has one actor per key, but the call has no key; put the actor key in {field}the header {}",
                headers::ACTOR_KEY
            );
            return Err(CallError::new(ErrorKind::InvalidActorKey, text));
        }
        Ok(key)
    }

    /// Returns the reply as encoded protobuf. Converts it from JSON if needed, since the call may have been passed on
    /// to a JSON actor.
    pub(crate) fn response(&self, reply: InvokeResponse) -> Result<Payload, CallError> {
        let is_status = self.is_workflow && self.action == workflows::CUSTOM_STATUS;
        if self.is_workflow && !self.awaits_run() && !is_status {
            return Ok(Payload::default());
        }
        let Some(Reply::Payload(payload)) = reply.reply else { return Ok(Payload::default()) };
        let expected = self.output.full_name();
        if is_status && !payload.type_url.is_empty() && payload.type_url != expected {
            let text = format!(
                "the run's custom status is a {}, but the method returns {expected}",
                payload.type_url
            );
            return Err(CallError::new(ErrorKind::InvalidHostAnswer, text));
        }
        if !transcode::has_content_type(&payload.content_type, transcode::JSON) {
            return Ok(convert::payload_from_proto(Some(payload)));
        }
        let parsed =
            transcode::message_from_text(&self.output, &String::from_utf8_lossy(&payload.data));
        parsed.map(|message| transcode::encoded(&message)).map_err(|_| {
            let text =
                format!("the call ran, but its reply is not a valid {}", self.output.full_name());
            CallError::new(ErrorKind::InvalidHostAnswer, text)
        })
    }

    /// Returns the reply as a decoded message.
    pub(crate) fn message(&self, reply: InvokeResponse) -> Result<DynamicMessage, CallError> {
        transcode::decoded(self.output.clone(), &self.response(reply)?)
            .map_err(|it| reply_conversion_error(&it.message))
    }

    /// Returns the reply as JSON.
    pub(crate) fn json(&self, reply: InvokeResponse) -> Result<Vec<u8>, CallError> {
        transcode::message_text(&self.message(reply)?)
            .map_err(|it| reply_conversion_error(&it.message))
    }
}

/// Returns the error for a reply that cannot be converted. A retry would not help.
pub(crate) fn reply_conversion_error(why: &impl std::fmt::Display) -> CallError {
    CallError::new(
        ErrorKind::InvalidHostAnswer,
        format!("the call ran, but its reply could not be converted: {why}"),
    )
}
