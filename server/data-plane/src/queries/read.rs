//! A query or a log read, independent of its caller and of the type's current metadata.

use std::collections::BTreeMap;

use bytes::Bytes;
use callboard_proto::gateway::v1::{InvokeMode, InvokeRequest, invoke_request::Argument};
use callboard_query::Request;
use callboard_types::{
    ActorId, CallError, ErrorKind,
    call_history::CALLS_ACTION,
    queries::{EXPLAIN_ENTRY, LOG_ACTION, QUERY_ACTION, RUN_AS_ENTRY},
};
use serde_json::value::RawValue;

use super::TEXT_PARAMETERS_ENTRY;
use crate::{
    budget::{Budget, MemoryCategory},
    call::{Metadata, Payload},
    catalog::TypeRuntime,
    convert, transcode,
};

/// The metadata entries that affect a result. Spawn's clients select pages with the first two.
const OPTIONS: [&str; 5] =
    ["page", "page_size", TEXT_PARAMETERS_ENTRY, EXPLAIN_ENTRY, RUN_AS_ENTRY];

/// Equal reads have equal results, so their subscribers can share the work.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Read {
    /// The type, and for a log the actor. The names have not been validated.
    pub(super) target: ActorId,
    pub(super) action: String,
    content_type: String,
    pub(super) argument: Bytes,
    options: BTreeMap<String, String>,
    /// True if an actor of the queried type makes the read.
    pub(super) is_from_own_type: bool,
}

impl Read {
    pub(super) fn new(
        target: ActorId,
        action: &str,
        argument: Payload,
        metadata: &Metadata,
    ) -> Self {
        let options = OPTIONS
            .iter()
            .filter_map(|name| Some(((*name).to_owned(), metadata.get(*name)?.clone())));
        let Payload { content_type, data: argument, .. } = argument;
        Self {
            target,
            action: action.to_owned(),
            content_type,
            argument,
            options: options.collect(),
            is_from_own_type: false,
        }
    }

    /// Converts a client's request. If its argument came as JSON, also returns whether it came as text.
    pub(super) fn of_request(
        request: &mut InvokeRequest,
        budget: &Budget,
    ) -> Result<(Self, Option<bool>), CallError> {
        if request.mode() == InvokeMode::Async || request.delay_ms > 0 || request.due_at_ms != 0 {
            let text = "a query or a log read cannot be asynchronous or delayed";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        let (mut argument, as_json) = match request.argument.take() {
            None => (Payload::default(), None),
            Some(Argument::Payload(payload)) => (convert::payload_from_proto(Some(payload)), None),
            Some(Argument::Json(value)) => (transcode::json_text(value)?, Some(false)),
            Some(Argument::JsonText(text)) => (transcode::checked_text(text)?, Some(true)),
        };
        convert::check_size(argument.data.len())?;
        convert::check_metadata(&request.metadata)?;
        // Copy the argument, because a slice would keep the client's whole message in memory during a subscription.
        argument.data = budget.hold(MemoryCategory::Calls, Bytes::copy_from_slice(&argument.data));
        let mut actor = request.actor.take().unwrap_or_default();
        if actor.r#type.is_empty() && request.action == QUERY_ACTION {
            let text = "the query names no actor type; add `FROM Type` after the columns";
            let from = Request::ad_hoc(&argument.data)?.query().from_type().map(str::to_owned);
            actor.r#type = from.ok_or_else(|| CallError::new(ErrorKind::InvalidQuery, text))?;
        }
        let system = convert::system_or_default(&actor.system).into();
        let target = ActorId { system, actor_type: actor.r#type.into(), key: actor.key.into() };
        Ok((Self::new(target, &request.action, argument, &request.metadata), as_json))
    }

    pub(super) fn is_log(&self) -> bool {
        self.action == LOG_ACTION
    }

    pub(super) fn is_calls(&self) -> bool {
        self.action == CALLS_ACTION
    }

    pub(super) fn wants_plan(&self) -> bool {
        self.options.get(EXPLAIN_ENTRY).is_some_and(|it| !it.eq_ignore_ascii_case("false"))
    }

    /// Returns the description of the principal as which a client wants to run the query.
    pub(super) fn run_as(&self) -> Option<&str> {
        self.options.get(RUN_AS_ENTRY).map(String::as_str)
    }

    /// Converts a JSON argument into the query's request message, if it has one.
    pub(super) fn convert_argument(&mut self, actor_type: &TypeRuntime) -> Result<(), CallError> {
        let payload = Payload {
            content_type: self.content_type.clone(),
            data: self.with_page_token(actor_type).unwrap_or_else(|| self.argument.clone()),
            ..Payload::default()
        };
        Payload { content_type: self.content_type, data: self.argument, .. } =
            transcode::to_argument(actor_type, &self.action, &payload)?;
        Ok(())
    }

    /// Renames `cursor` in a JSON argument if the request message calls it `page_token`. Clients without the proto cannot
    /// know that.
    fn with_page_token(&self, actor_type: &TypeRuntime) -> Option<Bytes> {
        let name = actor_type
            .input_type(&self.action)
            .filter(|_| transcode::has_content_type(&self.content_type, transcode::JSON))?;
        let input = actor_type.descriptors().ok()?.get_message_by_name(name)?;
        let token = input
            .get_field_by_json_name("pageToken")
            .filter(|_| input.get_field_by_name("cursor").is_none())?;
        let mut fields: BTreeMap<&str, &RawValue> = serde_json::from_slice(&self.argument).ok()?;
        let cursor = fields.remove("cursor")?;
        fields.entry(token.json_name()).or_insert(cursor);
        serde_json::to_vec(&fields).ok().map(Bytes::from)
    }

    /// Parses the argument of a query.
    pub(super) fn request(&self, actor_type: &TypeRuntime) -> Result<Request, CallError> {
        if self.action == QUERY_ACTION {
            return Request::ad_hoc(&self.argument);
        }
        let query = actor_type.compiled.declared(&self.action).unwrap_or_else(|| {
            let text = format!(
                "type {} no longer declares the query {}",
                actor_type.view.name, self.action
            );
            Err(CallError::new(ErrorKind::UnknownAction, text))
        })?;
        let options: Metadata = self.options.clone().into_iter().collect();
        let is_text = options.contains_key(TEXT_PARAMETERS_ENTRY);
        Request::declared(query, &self.content_type, &self.argument, &options, is_text)
    }
}
