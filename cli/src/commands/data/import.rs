//! `callboard import FILE`.

use callboard_proto::control::v1::{ActorData, ImportActorsRequest, ImportResult};
use callboard_proxy::spawn::DIRECTORY_TYPE;
use callboard_types::limits;
use clap::{Args, ValueEnum};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use tokio::sync::mpsc;

use super::{
    failed_item,
    input::{Batch, Input},
    log::{CONCURRENT_LOGS, StoredLog},
    projections::Projections,
    spawn::{self, SpawnArgs, SpawnReader},
    spool::Spool,
};
use crate::{
    args::Global,
    commands::workflows,
    connection::Connection,
    failure::{Exit, Failure, Retry},
    output::Printable,
    progress::Progress,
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

    /// What to do when an actor already exists with a different state, different tags or a different log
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
#[serde(rename_all = "camelCase")]
struct Import {
    actors: usize,
    created: usize,
    replaced: usize,
    unchanged: usize,
    skipped: usize,
    /// The number of log entries that were written.
    log_entries: usize,
}

impl Printable for Import {
    const KIND: &'static str = "Import";
    const COLUMNS: &'static [&'static str] =
        &["ACTORS", "CREATED", "REPLACED", "UNCHANGED", "SKIPPED", "LOG ENTRIES"];

    fn cells(&self) -> Vec<String> {
        [self.actors, self.created, self.replaced, self.unchanged, self.skipped, self.log_entries]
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
    /// Validates a file, and then replaces the actors in it. Returns the number of actors that were not skipped.
    pub(super) async fn replace_all(
        input: Input,
        connection: &Connection,
        global: &Global,
    ) -> Result<usize, Failure> {
        let args = Self {
            input,
            on_conflict: OnConflict::Replace,
            dry_run: false,
            spawn: SpawnArgs::default(),
        };
        args.pass(connection, global, true, &mut 0).await?;
        let counts = args.pass(connection, global, false, &mut 0).await?;
        Ok(counts.actors - counts.skipped)
    }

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
        let mut counts = Import::default();
        let mut progress = Progress::new(global.reporter());
        let mut source = match SpawnReader::open(&self.spawn, &self.input).await? {
            Some(reader) => Source::Spawn(Box::new(reader)),
            None => Source::File(self.input.batches(&global.system)),
        };
        let mut projections = Projections::default();
        while let Some(mut batch) = source.next(connection, &global.system).await? {
            // In a file's final pass, skip the actors of projections, unless the user selected a single type.
            if !self.is_from_spawn()
                && self.input.selection.types.len() != 1
                && (self.dry_run || !validate_only)
            {
                let skipped =
                    projections.remove_from(&mut batch, connection, global.reporter()).await?;
                counts.actors += skipped;
                counts.skipped += skipped;
            }
            if batch.actors.is_empty() {
                continue;
            }
            self.check_entry_sizes(connection, &batch).await?;
            let last = batch.last_line;
            let results = match validate_only {
                true => self.validate(connection, &batch).await.map(|()| Vec::new())?,
                false => self.apply(connection, &mut batch, &mut counts).await?,
            };
            for ((result, line), data) in results.into_iter().zip(&batch.lines).zip(&batch.actors) {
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
                            "{}/{} already exists with a different state, different tags or a different log",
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
            let verb = if validate_only { "checked" } else { "imported" };
            progress.report(&format!("{verb} up to line {last}"));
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

    async fn check_entry_sizes(
        &self,
        connection: &Connection,
        batch: &Batch,
    ) -> Result<(), Failure> {
        for (at, log) in &batch.logs {
            if let Some(line) = log.oversized_line
                && let Some(actor) = &batch.actors[*at].actor
                && workflows::find(connection, &actor.system, &actor.r#type).await?.is_none()
            {
                let limit = limits::LOG_ENTRY_BYTES_MAX;
                let text = format!("the log entry exceeds the limit of {limit} bytes");
                return Err(Failure::usage(text).at(&self.input.place(line)));
            }
        }
        Ok(())
    }

    async fn validate(&self, connection: &Connection, batch: &Batch) -> Result<(), Failure> {
        self.send(connection, batch, &Vec::from_iter(0..batch.actors.len()), true).await?;
        // One read for each type shows whether the node and the type support logs.
        let mut logs: Vec<_> = batch
            .logs
            .iter()
            .filter_map(|(at, _)| Some((*at, batch.actors[*at].actor.clone()?)))
            .collect();
        logs.dedup_by(|(_, a), (_, b)| a.system == b.system && a.r#type == b.r#type);
        for (at, actor) in logs {
            let page = StoredLog { connection, actor }.page(0).await;
            page.map_err(|failure| failure.at(&self.input.place(batch.lines[at])))?;
        }
        Ok(())
    }

    /// Imports the states of a batch and then its logs. Returns each actor's result.
    async fn apply(
        &self,
        connection: &Connection,
        batch: &mut Batch,
        counts: &mut Import,
    ) -> Result<Vec<ImportResult>, Failure> {
        let replace = self.on_conflict == OnConflict::Replace;
        let mut results = vec![ImportResult::Unspecified; batch.actors.len()];
        if !replace {
            // Compare the logs first, so that an actor with a different log does not receive the state either.
            let compared =
                self.each_log(connection, batch, async |log, spool| log.compare(spool).await);
            for (at, _) in compared.await?.into_iter().filter(|(_, resume)| resume.is_none()) {
                results[at] = ImportResult::Conflict;
            }
        }
        let chosen =
            Vec::from_iter((0..results.len()).filter(|at| results[*at] != ImportResult::Conflict));
        for (at, result) in chosen.iter().zip(self.send(connection, batch, &chosen, false).await?) {
            results[*at] = result;
        }
        batch.logs.retain(|(at, _)| results[*at] != ImportResult::Conflict);
        let imported =
            self.each_log(connection, batch, async |log, spool| log.import(spool, replace).await);
        for (at, (result, written)) in imported.await? {
            counts.log_entries += written;
            if results[at] == ImportResult::Unchanged
                || matches!(result, ImportResult::Replaced | ImportResult::Conflict)
            {
                results[at] = result;
            }
        }
        Ok(results)
    }

    /// Runs `work` concurrently for the logs of a batch. Returns each result with the index of its actor.
    async fn each_log<T>(
        &self,
        connection: &Connection,
        batch: &mut Batch,
        work: impl AsyncFn(StoredLog<'_>, &mut Spool) -> Result<T, Failure>,
    ) -> Result<Vec<(usize, T)>, Failure> {
        let actors = &batch.actors;
        let lines = &batch.lines;
        let work = &work;
        let tasks = batch.logs.iter_mut().map(|(at, spool)| async move {
            let actor = actors[*at].actor.clone().unwrap_or_default();
            match work(StoredLog { connection, actor }, spool).await {
                Ok(result) => Ok((*at, result)),
                Err(failure) => Err(failure.at(&self.input.place(lines[*at]))),
            }
        });
        stream::iter(tasks).buffer_unordered(CONCURRENT_LOGS).try_collect().await
    }

    /// Sends the states of the actors with the `chosen` indexes.
    async fn send(
        &self,
        connection: &Connection,
        batch: &Batch,
        chosen: &[usize],
        validate_only: bool,
    ) -> Result<Vec<ImportResult>, Failure> {
        let replace = self.on_conflict == OnConflict::Replace;
        let send = async || {
            let actors = chosen.iter().map(|at| batch.actors[*at].clone()).collect();
            connection
                .data()
                .import_actors(ImportActorsRequest { actors, replace, validate_only })
                .await
        };
        match connection.call_with_retry(send).await {
            Ok(answer) => Ok(answer.results().collect()),
            Err(failure) => Err(match failed_item(&failure, chosen) {
                Some(at) => failure.at(&self.place(batch.lines[*at], &batch.actors[*at])),
                None => failure,
            }),
        }
    }
}
