//! `callboard invoke --stream`.

use std::io::{self, Write};

use callboard_proto::{
    gateway::v1::{
        InvokeRequest, InvokeResponse, StreamActionRequest, stream_action_response::Item,
    },
    json::Json,
};
use serde::Serialize;
use tonic::Response;

use super::ReplyDecoder;
use crate::{
    args::Global,
    failure::{Exit, Failure, Retry},
    output::{Format, Printable},
};

#[derive(Serialize)]
struct ActionMessage {
    message: Json,
}

impl Printable for ActionMessage {
    const KIND: &'static str = "ActionMessage";
    const COLUMNS: &'static [&'static str] = &["MESSAGE"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        crate::output::escape::visible_json(&self.message.to_string())
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", self.message)
    }
}

/// Makes the call and prints its messages as they arrive. Returns the final response, with all metadata that the action
/// attached.
pub(super) async fn print(
    global: &Global,
    replies: &mut ReplyDecoder<'_>,
    call: InvokeRequest,
) -> Result<InvokeResponse, Failure> {
    let connection = replies.connection;
    let request = StreamActionRequest { call: Some(call) };
    let mut items = connection.call(connection.gateway().stream_action(request)).await?;
    let mut metadata = std::collections::HashMap::new();
    while let Some(next) =
        connection.call(async { items.message().await.map(Response::new) }).await?
    {
        match next.item {
            Some(Item::Message(message)) if global.output != Format::Name => {
                metadata.extend(message.metadata);
                let message = replies.readable(message.reply).await?;
                global.printer().one(&ActionMessage { message })?;
            }
            Some(Item::End(end)) => {
                metadata.extend(end.metadata);
                return Ok(InvokeResponse { metadata, ..end });
            }
            Some(Item::Message(_)) | None => {}
        }
    }
    let text = "the stream ended before the node confirmed that the turn was committed";
    Err(Failure::new(Exit::Unavailable, "STREAM_INTERRUPTED", text).retry(Retry::SameId))
}
