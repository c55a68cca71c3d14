//! `callboard publish CHANNEL`.

use std::io::{self, Write};

use callboard_proto::gateway::v1::{PublishRequest, publish_request::Message};
use clap::Args;
use serde::Serialize;
use uuid::Uuid;

use crate::{
    args::Global,
    commands::invoke::{age_ms, created_at_ms, milliseconds, name_and_value, retry_with_same_id},
    failure::Failure,
    output::{Format, Printable},
    payload,
};

/// The arguments of `callboard publish`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard publish news -d '{\"title\": \"It rains\"}'\n  \
    callboard publish news -d @message.json --key message-17")]
pub(crate) struct PublishArgs {
    /// Name of the channel. Channels do not need to be created first
    channel: String,

    /// The message as JSON. Use @FILE to read it from a file, or - to read it from stdin
    #[arg(short, long, value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    data: Option<String>,

    /// Request id (idempotency key): messages with the same id are published once. Prefer a UUIDv7, because its
    /// timestamp tells the node when the first attempt was made. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,

    /// Metadata to send with the message, repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    metadata: Vec<(String, String)>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Publication {
    channel: String,
    request_id: String,
    types: u32,
}

impl Printable for Publication {
    const KIND: &'static str = "Publication";
    const COLUMNS: &'static [&'static str] = &["CHANNEL", "REQUEST ID", "TYPES"];

    fn cells(&self) -> Vec<String> {
        vec![self.channel.clone(), self.request_id.clone(), self.types.to_string()]
    }

    fn name(&self) -> String {
        self.request_id.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", crate::name::encode(&self.request_id))
    }
}

// === impl PublishArgs ===

impl PublishArgs {
    /// Publishes the message and prints its request id.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let message = payload::argument(self.data.as_deref())?;
        let request_id = self.key.unwrap_or_else(|| Uuid::now_v7().to_string());
        let request = PublishRequest {
            age_ms: age_ms(&request_id),
            system: global.system.clone(),
            channel: self.channel.clone(),
            message: message.map(|json| Message::Payload(payload::json_payload(json))),
            created_at_ms: created_at_ms(&request_id),
            request_id: request_id.clone(),
            metadata: self.metadata.into_iter().collect(),
            timeout_ms: milliseconds(global.timeout),
        };
        let connection = global.connect().await?;
        let answer = connection
            .call(connection.gateway().publish(request))
            .await
            .map_err(|failure| retry_with_same_id(failure, &request_id))?;
        if global.output == Format::Table {
            let text = match answer.types {
                0 => "published; no actor type subscribes to the channel".to_owned(),
                1 => "published; one actor type subscribes".to_owned(),
                types => format!("published; {types} actor types subscribe"),
            };
            global.reporter().note(&text);
        }
        let channel = self.channel;
        let request_id = answer.request_id;
        let types = answer.types;
        Ok(global.printer().one(&Publication { channel, request_id, types })?)
    }
}

#[cfg(test)]
mod tests {
    use crate::output::Printer;

    use super::*;

    fn printed(format: Format) -> String {
        let publication = Publication {
            channel: "news".into(),
            request_id: "0193a0c4-0000-7000-8000-000000000001".into(),
            types: 2,
        };
        let mut out = Vec::new();
        Printer::new(format, &mut out).one(&publication).expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("output is text")
    }

    #[test]
    fn the_json_contract_of_a_publication_holds() {
        insta::assert_snapshot!(printed(Format::Json), @r#"
        {
          "apiVersion": "callboard.io/cli/v1",
          "kind": "Publication",
          "channel": "news",
          "requestId": "0193a0c4-0000-7000-8000-000000000001",
          "types": 2
        }
        "#);
    }

    #[test]
    fn text_output_shows_the_request_id_for_retries() {
        assert_eq!(printed(Format::Table), "0193a0c4-0000-7000-8000-000000000001\n");
    }
}
