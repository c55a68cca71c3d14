//! `callboard dead-letters …`: manages dead letters. A dead letter records a side effect or channel message that could
//! not be delivered, or an asynchronous call that failed permanently.

mod bulk;
mod filter;

use std::collections::BTreeMap;

use callboard_proto::{
    control::v1::{
        DeadLetter, DropDeadLetterRequest, ListDeadLettersRequest, RetryDeadLetterRequest,
    },
    json::Json,
};
use clap::{Args, Subcommand};
use serde::Serialize;

use self::{bulk::BulkAction, filter::FilterArgs};
use crate::{
    actor_ref::name_of,
    args::Global,
    connection::Connection,
    failure::Failure,
    output::{self, Confirmation, Printable},
    payload,
};

const PAGE_DEFAULT: u32 = 100;
const PAGE_MAX: u32 = 1_000;

/// The subcommands of `callboard dead-letters`.
#[derive(Subcommand)]
pub(crate) enum DeadLettersCommand {
    /// List the system's dead letters, oldest first
    List(ListArgs),
    /// Retry one dead letter, or all that match a filter. A dead letter is deleted once its target has stored the call
    /// or run it successfully
    #[command(override_usage = "callboard dead-letters retry <ID | --all | FILTER OPTIONS...>")]
    Retry(SelectArgs),
    /// Delete one dead letter, or all that match a filter
    #[command(
        override_usage = "callboard dead-letters drop <ID | --all --yes | FILTER OPTIONS... --yes>"
    )]
    Drop(DropArgs),
}

/// The arguments of `callboard dead-letters list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Maximum number of dead letters to show, up to 1,000
    #[arg(long, default_value_t = PAGE_DEFAULT, value_name = "N")]
    limit: u32,
    /// The id of the last dead letter on the previous page. The list continues after it
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TOKEN")]
    after: String,
}

/// Selects one dead letter by id, or many by filter.
#[derive(Args)]
pub(crate) struct SelectArgs {
    /// Id of the dead letter, as shown by `list`
    #[arg(value_name = "ID", conflicts_with_all = ["FilterArgs", "all"])]
    #[arg(required_unless_present_any = ["FilterArgs", "all"])]
    id: Option<String>,
    /// Select all dead letters of the system
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArgs,
}

/// The arguments of `callboard dead-letters drop`.
#[derive(Args)]
pub(crate) struct DropArgs {
    #[command(flatten)]
    letters: SelectArgs,
    /// Confirm the deletion of all matching dead letters
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DeadLetterOutput {
    id: String,
    source: String,
    target: String,
    action: String,
    channel: String,
    request_id: String,
    reason: String,
    message: String,
    attempts: u32,
    created_at_ms: i64,
    died_at_ms: i64,
    /// The stored argument. A protobuf argument is shown as base64.
    argument: Json,
    /// The origin of a connector's event.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
}

impl From<DeadLetter> for DeadLetterOutput {
    fn from(letter: DeadLetter) -> Self {
        let error = letter.error.unwrap_or_default();
        Self {
            id: letter.id,
            source: letter.source.as_ref().map(name_of).unwrap_or_default(),
            target: letter.target.as_ref().map(name_of).unwrap_or_default(),
            action: letter.action,
            channel: letter.channel,
            request_id: letter.request_id,
            reason: error.reason,
            message: error.message,
            attempts: letter.attempts,
            created_at_ms: letter.created_at_ms,
            died_at_ms: letter.died_at_ms,
            metadata: letter.metadata.into_iter().collect(),
            argument: payload::to_display_json(&letter.payload.unwrap_or_default(), &[]),
        }
    }
}

impl DeadLetterOutput {
    /// Returns the target actor or channel for display.
    fn recipient(&self) -> String {
        if self.channel.is_empty() {
            self.target.clone()
        } else {
            format!("channel {}", self.channel)
        }
    }
}

impl Printable for DeadLetterOutput {
    const KIND: &'static str = "DeadLetter";
    const COLUMNS: &'static [&'static str] =
        &["ID", "SOURCE", "TARGET", "ACTION", "REASON", "ATTEMPTS", "DIED"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.id.clone(),
            self.source.clone(),
            self.recipient(),
            if self.action.is_empty() { "-".into() } else { self.action.clone() },
            self.reason.clone(),
            self.attempts.to_string(),
            output::time(self.died_at_ms),
        ]
    }

    fn name(&self) -> String {
        self.id.clone()
    }
}

// === impl DeadLettersCommand ===

impl DeadLettersCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        match self {
            Self::List(args) => args.run(global, &connection).await,
            Self::Retry(SelectArgs { id: Some(id), .. }) => {
                let request = RetryDeadLetterRequest { id: id.clone() };
                connection.call(connection.dead_letters().retry_dead_letter(request)).await?;
                global.reporter().note(&format!("the retry of {id} was accepted"));
                global.confirm(&Confirmation::new("retried", "dead-letter", &id))
            }
            Self::Drop(DropArgs { letters: SelectArgs { id: Some(id), .. }, .. }) => {
                let request = DropDeadLetterRequest { id: id.clone() };
                connection.call(connection.dead_letters().drop_dead_letter(request)).await?;
                global.reporter().note(&format!("dropped {id}"));
                global.confirm(&Confirmation::new("dropped", "dead-letter", &id))
            }
            Self::Retry(args) => BulkAction::Retry.run(global, &connection, &args.filter).await,
            Self::Drop(DropArgs { letters, yes: true }) => {
                BulkAction::Drop.run(global, &connection, &letters.filter).await
            }
            Self::Drop(_) => {
                Err(Failure::usage("this permanently deletes all matching dead letters")
                    .advice("check the filter with `callboard dead-letters list`, then add --yes"))
            }
        }
    }
}

impl ListArgs {
    async fn run(self, global: &Global, connection: &Connection) -> Result<(), Failure> {
        let mut request = ListDeadLettersRequest {
            system: global.system.clone(),
            source_type: self.filter.source_type(),
            filter: Some(self.filter.to_proto()),
            page_size: if self.limit == 0 { PAGE_DEFAULT } else { self.limit.min(PAGE_MAX) },
            page_token: self.after,
        };
        let mut client = connection.dead_letters();
        let mut letters = Vec::new();
        // With a filter, the node may return partial pages, so keep fetching until the limit is reached.
        loop {
            let page = connection.call(client.list_dead_letters(request.clone())).await?;
            let count = u32::try_from(page.letters.len()).unwrap_or(u32::MAX);
            letters.extend(page.letters.into_iter().map(DeadLetterOutput::from));
            request.page_size = request.page_size.saturating_sub(count);
            request.page_token = page.next_page_token;
            if request.page_size == 0 || request.page_token.is_empty() {
                if letters.is_empty() {
                    self.filter.check_names(connection, &global.system).await?;
                }
                return Ok(global.printer().list(&letters, !request.page_token.is_empty())?);
            }
        }
    }
}
