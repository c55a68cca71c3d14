//! `callboard workflows …`.

mod actions;
mod describe;
mod list;
mod retry;
pub(super) mod run_query;
pub(super) mod stored_run;
mod timeline;

use callboard_proto::{
    control::v1::{ActorType, GetActorTypeRequest},
    types::v1::ActorTypeDefinition,
};
use callboard_types::workflows::{CANCEL, EXECUTE, TERMINATE};
use callboard_workflow::LIMITER_PREFIX;
use clap::Subcommand;

use crate::{actor_ref::ActorRef, args::Global, connection::Connection, failure::Failure};

/// The subcommands of `callboard workflows`.
#[derive(Subcommand)]
pub(crate) enum WorkflowsCommand {
    /// Start a run, and optionally wait for its result
    Start(actions::StartArgs),
    /// List runs, newest first
    List(list::ListArgs),
    /// Show a run's status, what it waits for, and its timeline
    Describe(describe::DescribeArgs),
    /// Send a signal to a run
    Signal(actions::SignalArgs),
    /// Cancel a run, which then runs its compensations
    Cancel(actions::StopArgs),
    /// End a run at once, without compensation
    Terminate(actions::StopArgs),
    /// Continue a failed run, or try a blocked run or a failing step at once
    Retry(retry::RetryArgs),
    /// Create a run from another run's journal, up to an operation
    Fork(actions::ForkArgs),
}

impl WorkflowsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Start(args) => args.run(global).await,
            Self::List(args) => args.run(global).await,
            Self::Describe(args) => args.run(global).await,
            Self::Signal(args) => args.run(global).await,
            Self::Cancel(args) => args.run(global, CANCEL, "cancelled").await,
            Self::Terminate(args) => args.run(global, TERMINATE, "terminated").await,
            Self::Retry(args) => args.run(global).await,
            Self::Fork(args) => args.run(global).await,
        }
    }
}

/// Returns true if a registered type is a workflow.
pub(super) fn is_workflow(definition: &ActorTypeDefinition) -> bool {
    definition.actions.iter().any(|action| action.name == EXECUTE)
}

/// Returns a registered type if it is a workflow. Fails if there is no such type.
pub(super) async fn find(
    connection: &Connection,
    system: &str,
    name: &str,
) -> Result<Option<ActorType>, Failure> {
    let request =
        GetActorTypeRequest { system: system.into(), r#type: name.into(), ..Default::default() };
    let read = async || connection.types().get_actor_type(request.clone()).await;
    let found = connection.call_with_retry(read).await?.r#type;
    Ok(found.filter(|it| it.definition.as_ref().is_some_and(is_workflow)))
}

async fn require(connection: &Connection, system: &str, name: &str) -> Result<ActorType, Failure> {
    find(connection, system, name).await?.ok_or_else(|| {
        Failure::usage(format!("{name} is an actor type, not a workflow"))
            .advice("`callboard types list` shows the workflows")
    })
}

fn parse_run(text: &str) -> Result<ActorRef, String> {
    let run: ActorRef = text.parse()?;
    if run.key.is_empty() {
        return Err("expected WORKFLOW/ID".into());
    }
    if run.key.starts_with(LIMITER_PREFIX) {
        return Err("this is a limit, not a run; read it with `callboard state get`".into());
    }
    Ok(run)
}
