//! `callboard workflows retry`.

use callboard_types::workflows::RETRY;
use callboard_workflow::RetryOptions;
use clap::Args;
use futures::{StreamExt as _, stream};

use super::{
    actions::{RunClient, note_repeats},
    run_query::RunQuery,
};
use crate::{actor_ref::ActorRef, args::Global, failure::Failure, output::Confirmation};

const CONCURRENT_CALLS: usize = 16;

/// The arguments of `callboard workflows retry`.
#[derive(Args)]
#[command(after_help = "Examples:\n  callboard workflows retry Onboard/u1\n  \
    callboard workflows retry Onboard --status blocked")]
pub(crate) struct RetryArgs {
    /// Run to retry, or with --status a workflow
    #[arg(value_name = "WORKFLOW[/ID]")]
    run: ActorRef,

    /// Retry all runs with this status. Skips runs that cannot continue, such as those that have compensated
    #[arg(long, value_parser = ["failed", "blocked", "running", "compensating"])]
    status: Option<String>,

    /// Also repeat operations that may have taken effect or whose errors the function has handled, and replace children
    /// that cannot continue
    #[arg(long)]
    force: bool,

    /// Only call the function of a failed run again, and keep the errors that it has seen
    #[arg(long)]
    keep_errors: bool,

    /// Discard the signal that this operation of a blocked run has received, and wait for the next one
    #[arg(long, value_name = "OPERATION", conflicts_with_all = ["force", "keep_errors", "status"])]
    skip_signal: Option<String>,
}

impl RetryArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        if self.run.key.is_empty() != self.status.is_some() {
            return Err(Failure::usage("specify either WORKFLOW/ID, or WORKFLOW with --status"));
        }
        let workflow = &self.run.actor_type;
        let client = RunClient::connect(global, workflow).await?;
        let options = RetryOptions {
            force: self.force,
            skip_signal: self.skip_signal,
            keep_errors: self.keep_errors,
        };
        let argument = || Some(serde_json::json!(options).to_string());
        let Some(status) = &self.status else {
            let response = client.call(&self.run, RETRY, argument()).await?;
            return global.confirm(&note_repeats(global, "retried", &self.run, response));
        };
        let query = RunQuery::new(global, &client.connection, &[workflow], &[status]);
        let calls = stream::iter(query.all().await?).map(async |listed| {
            let run = listed.run();
            (client.call(&run, RETRY, argument()).await, run)
        });
        let mut calls = calls.buffer_unordered(CONCURRENT_CALLS);
        let mut retried = 0_u64;
        let mut skipped = 0_u64;
        while let Some((outcome, run)) = calls.next().await {
            match outcome {
                Ok(response) => {
                    note_repeats(global, "retried", &run, response);
                    retried += 1;
                }
                Err(failure)
                    if matches!(
                        failure.reason(),
                        "RUN_FINISHED" | "RUN_CONFLICT" | "UNKNOWN_RUN"
                    ) =>
                {
                    global.reporter().warn(&format!("skipped {run}: {failure}"));
                    skipped += 1;
                }
                Err(failure) => {
                    let advice =
                        format!("repeat the command; it has retried {retried} or more runs");
                    return Err(failure.at(&run.to_string()).advice_also(&advice));
                }
            }
        }
        global.reporter().note(&format!("runs retried: {retried}, skipped: {skipped}"));
        let done = Confirmation::new("retried", "workflow", workflow);
        global.confirm(&done.with("retried", retried).with("skipped", skipped))
    }
}
