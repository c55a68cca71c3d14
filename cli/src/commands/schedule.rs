//! `callboard schedule …`.

mod create;
mod display;
mod list;
mod named;
mod preview;
mod times;
mod update;

use callboard_proto::control::v1::{GetActorTypeRequest, ScheduleSpec, schedule_spec::When};
use callboard_types::{
    definition::DEFAULT_READS,
    workflows::{EXECUTE, RUN, START, START_NEW, is_undeclared_signal},
};
use clap::Subcommand;

use crate::{
    args::Global,
    connection::Connection,
    failure::{Exit, Failure},
};

/// The subcommands of `callboard schedule`.
#[derive(Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Create a schedule that calls an action once or repeatedly
    // Boxed because these arguments are much larger than those of the other variants.
    Create(Box<create::CreateArgs>),
    /// Change when a schedule fires or which action it calls. The schedule's run counters, and any options that you
    /// omit, stay unchanged
    Update(Box<update::UpdateArgs>),
    /// List the schedules of the system by name
    List(list::ListArgs),
    /// Show a schedule, when it is due next, and how often it fired
    Get(named::NamedArgs),
    /// Pause a schedule
    Pause(named::NamedArgs),
    /// Resume a paused schedule. Runs that were due during the pause count as missed
    Resume(named::NamedArgs),
    /// Fire a schedule immediately, in addition to its regular times
    Trigger(named::TriggerArgs),
    /// Delete a schedule. Also succeeds if the schedule does not exist, because it may have ended by itself
    Delete(named::DeleteArgs),
    /// Show when a schedule would fire, without creating it
    Preview(preview::PreviewArgs),
}

// === impl ScheduleCommand ===

impl ScheduleCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Create(args) => args.run(global).await,
            Self::Update(args) => args.run(global).await,
            Self::List(args) => args.run(global).await,
            Self::Get(args) => args.get(global).await,
            Self::Pause(args) => args.pause(global).await,
            Self::Resume(args) => args.resume(global).await,
            Self::Trigger(args) => args.run(global).await,
            Self::Delete(args) => args.run(global).await,
            Self::Preview(args) => args.run(global).await,
        }
    }
}

/// Warns if no host has registered the action that a schedule calls. This is not an error, because the host may be
/// deployed later. Also warns if a recurring schedule would start only one run of a workflow.
async fn check_action(connection: &Connection, global: &Global, spec: &ScheduleSpec) {
    let Some(target) = &spec.target else { return };
    let name = &target.r#type;
    let action = spec.action.as_str();
    let system = if target.system.is_empty() { &global.system } else { &target.system };
    let request =
        GetActorTypeRequest { system: system.clone(), r#type: name.clone(), ..Default::default() };
    let problem = match connection.call(connection.types().get_actor_type(request)).await {
        Ok(found) => {
            let definition = found.r#type.and_then(|it| it.definition).unwrap_or_default();
            let mut actions: Vec<_> =
                definition.actions.iter().map(|it| it.name.as_str()).collect();
            let is_recurring = !matches!(spec.when, Some(When::AtMs(_) | When::DelayMs(_)))
                && spec.max_firings != 1;
            if is_recurring && actions.contains(&EXECUTE) && matches!(action, START | RUN) {
                global.reporter().warn(&format!(
                    "\"{action}\" always uses the same run id, so later firings start nothing while that run is stored; \
                     use \"{START_NEW}\" to start a run each time"
                ));
            }
            if is_undeclared_signal(actions.iter().copied(), action) {
                return;
            }
            actions.retain(|it| *it != EXECUTE);
            let has_default_reads = !actions.iter().any(|it| DEFAULT_READS.contains(it));
            if actions.contains(&action) || (has_default_reads && DEFAULT_READS.contains(&action)) {
                return;
            }
            format!("type {name} has no action \"{action}\" (it has: {})", actions.join(", "))
        }
        Err(failure) if failure.exit() == Exit::NotFound => {
            format!("system {system} has no type {name} with an action \"{action}\"")
        }
        // Ignore other errors: the schedule is already stored, and its creator may lack permission to view types.
        Err(_) => return,
    };
    global
        .reporter()
        .warn(&format!("{problem}; the scheduled calls fail until a host registers the action"));
}
