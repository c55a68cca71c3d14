//! `callboard import FILE`.

use callboard_proto::control::v1::{
    ActorData, ImportActorsRequest, ImportActorsResponse, ImportResult,
};
use callboard_proxy::spawn::DIRECTORY_TYPE;
use clap::{Args, ValueEnum};
use serde::Serialize;
use tokio::sync::mpsc;

use super::{
    Progress, failed_item,
    input::{Batch, Input},
    spawn::{self, SpawnArgs, SpawnReader},
};
use crate::{
    args::Global,
    connection::Connection,
    failure::{Exit, Failure, Retry},
    output::Printable,
};

/// The arguments of `callboard import`.
#[derive(Args)]
#[command(
    after_help = "The actor types must be registered, so a host of each type must have connected at least once. A \
                  file is fully validated before anything is imported.\nAn interrupted import can be run again: \
                  actors that already have the imported state are left unchanged.\n\nExamples:\n  callboard import \
                  actors.jsonl\n  callboard --context old export | callboard --context new import - --on-conflict skip"
)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    input: Input,

    /// What to do when an actor already exists with a different state or different tags
    #[arg(long, value_enum, default_value_t, value_name = "WHAT")]
    on_conflict: OnConflict,

    /// Validate lines, types, sizes and permissions without importing anything
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    spawn: SpawnArgs,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum OnConflict {
    /// Keep the existing actor and stop the import
    #[default]
    Fail,
    /// Keep the existing actor and continue
    Skip,
    /// Overwrite the existing actor
    Replace,
}

/// The result of an import: how many actors had each outcome.
#[derive(Default, Serialize)]
struct Import {
    actors: usize,
    created: usize,
    replaced: usize,
    unchanged: usize,
    skipped: usize,
}

impl Printable for Import {
    const KIND: &'static str = "Import";
    const COLUMNS: &'static [&'static str] =
        &["ACTORS", "CREATED", "REPLACED", "UNCHANGED", "SKIPPED"];

    fn cells(&self) -> Vec<String> {
        [self.actors, self.created, self.replaced, self.unchanged, self.skipped]
            .map(|count| count.to_string())
            .into()
    }

    fn name(&self) -> String {
        self.actors.to_string()
    }
}

/// Where the actors come from.
enum Source<'a> {
    File(mpsc::Receiver<Result<Batch, Failure>>),
    Spawn(Box<SpawnReader<'a>>),
}

impl Source<'_> {
    async fn next(
        &mut self,
        connection: &Connection,
        system: &str,
    ) -> Result<Option<Batch>, Failure> {
        match self {
            Self::File(batches) => batches.recv().await.transpose(),
            Self::Spawn(reader) => reader.next(connection, system).await,
        }
    }
}

// === impl ImportArgs ===

impl ImportArgs {
    /// Imports the actors and prints the counts.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let mut counts = Import::default();
        if self.dry_run || self.is_from_spawn() || self.input.is_file() {
            let checked = self.pass(&connection, global, true, &mut 0).await;
            counts = checked.map_err(|failure| {
                failure.advice_also("fix the problem and import again; nothing was imported")
            })?;
        }
        if self.dry_run {
            global.reporter().note(
                "nothing was imported; a dry run does not check for conflicts with existing actors",
            );
        } else {
            let mut next = self.input.from_line;
            counts = self.pass(&connection, global, false, &mut next).await.map_err(|failure| {
                // Hide the node's retry hint, because it applies to one actor and not to the whole import.
                let failure = failure.retry(Retry::Never);
                if self.is_from_spawn() {
                    return failure.advice_also("import again; actors that already have the state are left unchanged");
                }
                failure.advice_also(&format!(
                    "continue with --from-line {next}: all earlier lines were imported, and some later lines may have \
                     been imported too"
                ))
            })?;
        }
        if counts.actors == 0 {
            global.reporter().warn("the input has no actors, or none that match the options");
        }
        Ok(global.printer().one(&counts)?)
    }

    /// Reads the whole input once, and either validates or imports it. `next` tracks the line from which to resume
    /// after a failure: all earlier lines are known to be processed.
    async fn pass(
        &self,
        connection: &Connection,
        global: &Global,
        validate_only: bool,
        next: &mut u64,
    ) -> Result<Import, Failure> {
        let (mut counts, mut progress) = (Import::default(), Progress::new(global.reporter()));
        let mut source = match SpawnReader::open(&self.spawn, &self.input).await? {
            Some(reader) => Source::Spawn(Box::new(reader)),
            None => Source::File(self.input.batches(&global.system)),
        };
        while let Some(batch) = source.next(connection, &global.system).await? {
            let Some(last) = batch.lines.last() else { continue };
            let answer = self.send(connection, &batch, validate_only).await?;
            for ((result, line), data) in answer.results().zip(&batch.lines).zip(&batch.actors) {
                match result {
                    _ if !self.is_counted(data) && result != ImportResult::Conflict => {}
                    ImportResult::Created => counts.created += 1,
                    ImportResult::Replaced => counts.replaced += 1,
                    ImportResult::Unchanged => counts.unchanged += 1,
                    ImportResult::Conflict if self.on_conflict == OnConflict::Skip => {
                        counts.skipped += 1;
                    }
                    ImportResult::Conflict | ImportResult::Unspecified => {
                        *next = *line;
                        let id = data.actor.clone().unwrap_or_default();
                        let text = format!(
                            "{}/{} already exists with a different state or different tags",
                            id.r#type,
                            id.key.escape_debug()
                        );
                        return Err(Failure::new(Exit::Conflict, "ACTOR_EXISTS", text)
                            .at(&self.place(*line, data))
                            .advice("choose --on-conflict skip or replace"));
                    }
                }
            }
            counts.actors += batch.actors.iter().filter(|data| self.is_counted(data)).count();
            *next = last + 1;
            let done = if validate_only { "checked" } else { "imported" };
            progress.report(&format!("{done} up to line {last}"));
        }
        if let Source::Spawn(reader) = source
            && validate_only
            && reader.unmatched > 0
        {
            global
                .reporter()
                .warn(&format!("rows left out because they match no type: {}", reader.unmatched));
        }
        Ok(counts)
    }

    fn is_from_spawn(&self) -> bool {
        self.spawn.from_spawn.is_some()
    }

    /// Returns false for the directory entries that accompany Spawn's rows, so that the counts match Spawn's table.
    fn is_counted(&self, data: &ActorData) -> bool {
        !self.is_from_spawn() || data.actor.as_ref().is_some_and(|id| id.r#type != DIRECTORY_TYPE)
    }

    fn place(&self, line: u64, data: &ActorData) -> String {
        match &data.actor {
            Some(id) if self.is_from_spawn() => spawn::place(&id.system, &id.key),
            _ => self.input.place(line),
        }
    }

    async fn send(
        &self,
        connection: &Connection,
        batch: &Batch,
        validate_only: bool,
    ) -> Result<ImportActorsResponse, Failure> {
        let replace = self.on_conflict == OnConflict::Replace;
        let send = async || {
            let request =
                ImportActorsRequest { actors: batch.actors.clone(), replace, validate_only };
            connection.data().import_actors(request).await
        };
        connection.call_with_retry(send).await.map_err(|failure| {
            match failed_item(&failure, &batch.lines).zip(failed_item(&failure, &batch.actors)) {
                Some((line, data)) => failure.at(&self.place(*line, data)),
                None => failure,
            }
        })
    }
}
