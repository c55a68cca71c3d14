//! `callboard purge`: finds the selected actors and their related data, asks for confirmation, and deletes them.

mod calls;

use std::collections::{BTreeSet, HashMap};

use callboard_proto::{
    control::v1::{
        DeleteScheduleRequest, DropDeadLetterRequest, ListDeadLettersRequest, ListSchedulesRequest,
        PurgeActorsRequest,
    },
    types::v1::ActorId,
};
use callboard_types::limits;
use clap::{ArgGroup, Args};
use futures::future::try_join_all;
use serde::Serialize;

use self::calls::PendingCalls;
use super::{failed_item, projections::Sources, selection::Selection};
use crate::{
    args::Global,
    commands::projections::catch_up,
    confirm::confirm,
    connection::Connection,
    failure::{Exit, Failure},
    output::{Confirmation, Printable},
    progress::Progress,
};

/// The server's maximum page size.
const PAGE_SIZE: u32 = 1_000;
/// The number of schedules or dead letters that are deleted concurrently.
const CONCURRENT_DELETES: usize = 64;
/// The maximum number of actors that one command purges. The command keeps all their keys in memory, so that it deletes
/// only the actors that the user confirmed.
const ACTORS_MAX: usize = 5_000_000;

/// The arguments of `callboard purge`.
#[derive(Args)]
#[command(
    group(ArgGroup::new("whose").args(["types", "keys", "prefix", "tags"]).required(true).multiple(true)),
    after_help = "Deletes the state, tags, history and log of the selected actors. Also deletes the pending calls to\nthese \
                  actors (tells, timers and accepted calls), the schedules that call them, and dead letters from or to them.\nThe actors' keys remain stored, and recent replies \
                  remain until they expire. Stop traffic to the actors \
         first, because any\nlater call creates the actor again.\n\nExamples:\n  callboard purge --tag \
         customer=acme --dry-run\n  callboard purge --prefix acme/ --yes"
)]
pub(crate) struct PurgeArgs {
    #[command(flatten)]
    selection: Selection,

    /// List the items that would be deleted, without deleting them
    #[arg(long)]
    dry_run: bool,

    /// Also delete the undelivered tells and broadcasts that the selected actors have sent to others
    #[arg(long)]
    sent: bool,

    /// Skip the confirmation prompt
    #[arg(short, long)]
    yes: bool,
}

/// The type and key of each actor.
type Actors = BTreeSet<(String, String)>;

/// The selected actors of one system.
struct Scope<'a> {
    global: &'a Global,
    connection: &'a Connection,
    selection: &'a Selection,
    actors: Actors,
    /// True if the side effects that the actors have sent are deleted too.
    sent: bool,
}

/// The items to delete with the actors.
#[derive(Default)]
struct PurgePlan {
    pending: PendingCalls,
    schedules: Vec<String>,
    dead_letters: Vec<String>,
}

/// One item in the output of a dry run.
#[derive(Serialize)]
struct Item {
    resource: &'static str,
    name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    details: String,
}

impl Printable for Item {
    const KIND: &'static str = "PurgeItem";
    const COLUMNS: &'static [&'static str] = &["RESOURCE", "NAME", "DETAILS"];

    fn cells(&self) -> Vec<String> {
        vec![self.resource.to_owned(), self.name.clone(), self.details.clone()]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

// === impl PurgeArgs ===

impl PurgeArgs {
    /// Deletes the selected actors and their related data after confirmation.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let system = &global.system;
        if system.is_empty() {
            return Err(Failure::usage("--system is empty; nothing was deleted"));
        }
        let connection = global.connect().await?;
        if !self.dry_run {
            // Check the permission to purge by sending an empty purge first. Listing and deleting schedules need fewer
            // permissions, so an unauthorized user could otherwise delete schedules before being rejected.
            purge(&connection, &[]).await?;
        }
        let actors = self.actors(&connection, global).await?;
        let selection = &self.selection;
        let scope = Scope { global, connection: &connection, selection, actors, sent: self.sent };
        let plan = PurgePlan::find(&scope).await?;
        let counts @ [actors, schedules, dead_letters, calls] = [
            scope.actors.len(),
            plan.schedules.len(),
            plan.dead_letters.len(),
            plan.pending.calls.len(),
        ];
        let mut summary = format!(
            "{actors} actors, {schedules} schedules and {dead_letters} dead letters of system {system}"
        );
        if calls > 0 {
            summary.push_str(&format!(", and {calls} pending calls"));
        }
        if self.dry_run {
            global.printer().list(&plan.into_items(scope.actors), false)?;
            global.reporter().note(&format!("would delete {summary}"));
            return Ok(());
        }
        if !self.yes && counts != [0; 4] {
            confirm(
                &format!("this permanently deletes {summary} at {}", connection.address()),
                "list the affected items with --dry-run, then add --yes to confirm",
            )
            .await?;
        }
        let deleted = plan.delete(&scope).await;
        deleted
            .map_err(|failure| failure.advice_also("run the command again to delete the rest"))?;
        global.reporter().note(&format!("deleted {summary}"));
        let confirmation = Confirmation::new("purged", "system", system).with("actors", actors);
        let confirmation =
            confirmation.with("schedules", schedules).with("deadLetters", dead_letters);
        global.confirm(&confirmation.with("pendingCalls", calls))
    }

    async fn actors(&self, connection: &Connection, global: &Global) -> Result<Actors, Failure> {
        let mut actors = BTreeSet::new();
        let mut scan = self.selection.scan(connection, &global.system).await?.names_only();
        while let Some(page) = scan.next_page(connection).await? {
            actors.extend(
                page.into_iter().filter_map(|data| data.actor).map(|id| (id.r#type, id.key)),
            );
            if actors.len() > ACTORS_MAX {
                let text =
                    format!("more than {ACTORS_MAX} actors are selected; nothing was deleted");
                return Err(Failure::usage(text)
                    .advice("select fewer actors at a time with --type or --prefix"));
            }
        }
        // If the user gave both a type and a key, include that actor even if the scan did not find it. It may exist
        // only in memory, or it may have been deleted and still have stored replies.
        let Selection { types, keys, tags, .. } = &self.selection;
        for name in types.iter().filter(|_| tags.is_empty()) {
            for key in keys {
                if actors.insert((name.clone(), key.clone())) {
                    let key = key.escape_debug();
                    global
                        .reporter()
                        .warn(&format!("{name}/{key} has no stored state; check the key"));
                }
            }
        }
        Ok(actors)
    }
}

impl Scope<'_> {
    /// Returns true if the actor is selected. An actor that is selected by key matches even if it was never stored.
    fn has(&self, id: &ActorId) -> bool {
        (id.system.is_empty() || id.system == self.global.system)
            && (self.selection.has(id, &HashMap::new())
                || self.actors.contains(&(id.r#type.clone(), id.key.clone())))
    }
}

impl PurgePlan {
    async fn find(scope: &Scope<'_>) -> Result<Self, Failure> {
        let connection = scope.connection;
        let system = &scope.global.system;
        let mut targets = Self { pending: PendingCalls::find(scope).await?, ..Self::default() };
        let reporter = scope.global.reporter();
        reporter.warn_unresponsive_nodes(&Vec::from_iter(targets.pending.silent_nodes.clone()));
        if targets.pending.is_unsupported {
            reporter.warn("the node runs an older release, which cannot find pending calls; they may create the actors again");
        }
        let is_theirs = |id: Option<ActorId>| id.is_some_and(|id| scope.has(&id));
        let mut next = Some(String::new());
        while let Some(page_token) = next {
            let request = ListSchedulesRequest {
                system: system.to_owned(),
                page_size: PAGE_SIZE,
                page_token,
                ..Default::default()
            };
            let page = connection.call(connection.schedules().list_schedules(request)).await?;
            let schedules = page.schedules.into_iter();
            targets.schedules.extend(
                schedules.filter_map(|one| is_theirs(one.spec?.target).then_some(one.name)),
            );
            next = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
        let mut next = Some(String::new());
        while let Some(page_token) = next {
            let request = ListDeadLettersRequest {
                system: system.to_owned(),
                page_size: PAGE_SIZE,
                page_token,
                ..Default::default()
            };
            let page =
                connection.call(connection.dead_letters().list_dead_letters(request)).await?;
            let dead_letters = page.letters.into_iter();
            targets.dead_letters.extend(dead_letters.filter_map(|one| {
                (is_theirs(one.source) || is_theirs(one.target)).then_some(one.id)
            }));
            next = Some(page.next_page_token).filter(|token| !token.is_empty());
        }
        Ok(targets)
    }

    fn into_items(self, actors: Actors) -> Vec<Item> {
        let calls = self.pending.calls.into_iter().map(|call| Item {
            resource: "pending-call",
            details: calls::describe(&call),
            name: call.request_id,
        });
        let actors =
            actors.into_iter().map(|(type_name, key)| ("actor", format!("{type_name}/{key}")));
        let schedules = self.schedules.into_iter().map(|name| ("schedule", name));
        let dead_letters = self.dead_letters.into_iter().map(|id| ("dead-letter", id));
        actors
            .chain(schedules)
            .chain(dead_letters)
            .map(|(resource, name)| Item { resource, name, details: String::new() })
            .chain(calls)
            .collect()
    }

    /// Deletes the schedules, dead letters and pending calls first, and then the actors. In the opposite order, a call could
    /// recreate a deleted actor. Also, if the command is interrupted and run again, it needs the actors' tags to
    /// find the remaining items.
    async fn delete(self, scope: &Scope<'_>) -> Result<(), Failure> {
        let Scope { global, connection, .. } = *scope;
        let system = &global.system;
        let delete_schedule = async |name: &String| {
            let request = DeleteScheduleRequest {
                system: system.clone(),
                name: name.clone(),
                ..Default::default()
            };
            connection.call(connection.schedules().delete_schedule(request)).await
        };
        for names in self.schedules.chunks(CONCURRENT_DELETES) {
            try_join_all(names.iter().map(&delete_schedule)).await?;
        }
        let drop_letter = async |id: &String| {
            let request = DropDeadLetterRequest { id: id.clone() };
            match connection.call(connection.dead_letters().drop_dead_letter(request)).await {
                Err(failure) if failure.exit() != Exit::NotFound => Err(failure),
                _ => Ok(()),
            }
        };
        for ids in self.dead_letters.chunks(CONCURRENT_DELETES) {
            try_join_all(ids.iter().map(&drop_letter)).await?;
        }
        self.pending.delete(scope).await?;
        let actors = scope.actors.union(&self.pending.targets).cloned().collect();
        purge_in_order(global, connection, &actors).await?;
        self.pending.delete_later_calls(scope).await
    }
}

/// Purges the actors of a projection only after it has applied the deletions of its sources. Those changes would otherwise
/// create the actors again, with negative totals.
async fn purge_in_order(
    global: &Global,
    connection: &Connection,
    actors: &Actors,
) -> Result<(), Failure> {
    let system = &global.system;
    let mut progress = Progress::new(global.reporter());
    let sources = Sources::read(connection, system).await?;
    let mut remaining = actors.len();
    let mut changed = BTreeSet::new();
    for name in sources.in_order(actors.iter().map(|(type_name, _)| type_name.as_str())) {
        if sources.of(name).iter().any(|source| changed.contains(source.as_str())) {
            wait_for_projection(global, connection, name).await?;
            changed.insert(name);
        }
        let type_actors =
            actors.range((name.to_owned(), String::new())..).take_while(|it| it.0 == name);
        let mut ids = type_actors
            .cloned()
            .map(|(r#type, key)| ActorId { system: system.clone(), r#type, key })
            .peekable();
        if ids.peek().is_some() && !sources.of(name).is_empty() {
            global.reporter().warn(&format!(
                "{name} is a projection, and a purge marks its results. Afterwards, run `callboard projections rebuild {name}`, \
                 or `callboard projections accept {name}` if its purged actors have no other sources"
            ));
        }
        while ids.peek().is_some() {
            progress.report(&format!("{remaining} actors remaining"));
            // Keep batches small: the node loads each actor with its state, which may be large.
            let batch: Vec<_> = ids.by_ref().take(limits::LOAD_ACTORS_MAX).collect();
            purge(connection, &batch).await?;
            remaining -= batch.len();
            changed.insert(name);
        }
    }
    Ok(())
}

async fn wait_for_projection(
    global: &Global,
    connection: &Connection,
    name: &str,
) -> Result<(), Failure> {
    let caught_up = tokio::time::timeout(global.timeout, catch_up(global, connection, name)).await;
    let obstacle = caught_up.map_err(|_| {
        let text =
            format!("the projection {name} has not yet applied the deletions of its sources");
        Failure::new(Exit::Deadline, "DEADLINE_EXCEEDED", text)
            .advice(format!("first wait for it with `callboard projections list {name} --wait`"))
    })??;
    if let Some(obstacle) = obstacle {
        global.reporter().warn(&obstacle.to_string());
    }
    Ok(())
}

async fn purge(connection: &Connection, actors: &[ActorId]) -> Result<(), Failure> {
    let purge = async || {
        connection.data().purge_actors(PurgeActorsRequest { actors: actors.to_vec() }).await
    };
    let purged = connection.call_with_retry(purge).await;
    purged.map(drop).map_err(|failure| match failed_item(&failure, actors) {
        Some(id) => failure.at(&format!("{}/{}", id.r#type, id.key.escape_debug())),
        None => failure,
    })
}
