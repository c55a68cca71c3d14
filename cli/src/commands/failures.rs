//! `callboard failures [TYPE[/KEY]]`.

use callboard_proto::control::v1::ListFailuresRequest;
use callboard_types::limits;
use clap::{Args, value_parser};

use crate::{
    actor_ref::ActorRef, args::Global, commands::turn::Turn, failure::Failure, output::Format,
};

/// The arguments of `callboard failures`.
#[derive(Args)]
pub(crate) struct FailuresArgs {
    /// Show only failures of this type or actor. Default: the whole system
    #[arg(value_name = "TYPE[/KEY]")]
    actor: Option<ActorRef>,

    /// Show only failures of the call with this request id, which appears in the caller's error
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    request_id: String,

    /// Maximum number of failures to show
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = value_parser!(u32).range(1..=i64::from(limits::FAILURES_LISTED_MAX)))]
    limit: u32,
}

// === impl FailuresArgs ===

impl FailuresArgs {
    /// Prints recent failures, newest first.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let actor_id = self.actor.as_ref().filter(|actor| !actor.key.is_empty());
        let actor_id = actor_id.map(|actor| actor.in_system(&global.system));
        let (r#type, key) =
            self.actor.map(|actor| (actor.actor_type, actor.key)).unwrap_or_default();
        // Request one extra failure to detect whether the list is truncated.
        let request = ListFailuresRequest {
            system: global.system.clone(),
            r#type,
            key,
            limit: self.limit + 1,
            request_id: self.request_id.trim().to_owned(),
        };
        let answer = connection.call(connection.insight().list_failures(request)).await?;
        global.reporter().warn_unresponsive_nodes(&answer.silent_nodes);
        let truncated = answer.failures.len() > self.limit as usize;
        let turns: Vec<Turn> =
            answer.failures.into_iter().take(self.limit as usize).map(Turn::from).collect();
        if turns.is_empty() {
            connection.check_system(&global.system).await?;
            if let Some(actor) = actor_id {
                connection.check_actor(actor).await?;
            }
            global.reporter().note(match self.request_id.as_str() {
                "" => "no recent failures",
                _ => "no recent failure has this request id; search the nodes' logs for the id",
            });
        }
        let mut printer = global.printer();
        match global.output {
            Format::Table => turns.iter().try_for_each(|turn| printer.one(turn))?,
            _ => printer.list(&turns, truncated)?,
        }
        Ok(())
    }
}
