//! `callboard import FILE`.

use callboard_proto::control::v1::{ImportActorsRequest, ImportActorsResponse, ImportResult};
use clap::{Args, ValueEnum};
use serde::Serialize;

use super::{
    Progress, culprit,
    input::{Batch, Input},
};
use crate::{
    args::Global,
    connection::Connection,
    failure::{Exit, Failure, Retry},
    output::Noun,
};

/// What is imported, and how.
#[derive(Args)]
#[command(
    after_help = "The types must be registered: start their hosts once. A file is checked to its end before \
    anything is imported.\nAn import that was interrupted can be given again: actors that have their state already are \
    left alone.\n\nExamples:\n  \
    callboard import actors.jsonl\n  \
    callboard --context old export | callboard --context new import - --on-conflict skip"
)]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    input: Input,

    /// What to do with an actor that has another state or other tags
    #[arg(long, value_enum, default_value_t, value_name = "WHAT")]
    on_conflict: OnConflict,

    /// Check lines, types, sizes and permissions, and import nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
enum OnConflict {
    /// Leave it as it is, and stop
    #[default]
    Fail,
    /// Leave it as it is, and go on
    Skip,
    /// Overwrite it
    Replace,
}

/// How many actors came to what.
#[derive(Default, Serialize)]
struct Import {
    actors: usize,
    created: usize,
    replaced: usize,
    unchanged: usize,
    skipped: usize,
}

impl Noun for Import {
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

// === impl ImportArgs ===

impl ImportArgs {
    /// Imports the actors and shows how many they were.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let mut counts = Import::default();
        if self.dry_run || self.input.is_file() {
            let checked = self.pass(&connection, global, true, &mut 0).await;
            counts = checked.map_err(|failure| {
                failure.advice_also("mend that and import again; nothing was imported")
            })?;
        }
        if self.dry_run {
            global
                .talk()
                .note("nothing was imported; a dry run does not look for actors that exist");
        } else {
            let mut next = self.input.from_line;
            counts = self.pass(&connection, global, false, &mut next).await.map_err(|failure| {
                // What the node says about a retry is about one actor.
                failure.retry(Retry::Never).advice_also(&format!(
                    "go on with --from-line {next}: the lines before it are done, and some after it may be"
                ))
            })?;
        }
        if counts.actors == 0 {
            global.talk().warn("the input has no actors, or none that the options select");
        }
        Ok(global.printer().one(&counts)?)
    }

    /// Goes through the input once. `next` follows the first line that is not known to be done.
    async fn pass(
        &self,
        connection: &Connection,
        global: &Global,
        validate_only: bool,
        next: &mut u64,
    ) -> Result<Import, Failure> {
        let (mut counts, mut progress) = (Import::default(), Progress::new(global.talk()));
        let mut batches = self.input.batches(&global.system);
        while let Some(batch) = batches.recv().await.transpose()? {
            let Some(last) = batch.lines.last() else { continue };
            let answer = self.send(connection, &batch, validate_only).await?;
            for ((result, line), data) in answer.results().zip(&batch.lines).zip(&batch.actors) {
                match result {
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
                            "{}/{} exists with another state or other tags",
                            id.r#type,
                            id.key.escape_debug()
                        );
                        return Err(Failure::new(Exit::Conflict, "ACTOR_EXISTS", text)
                            .at(&self.input.place(*line))
                            .advice("choose --on-conflict skip or replace"));
                    }
                }
            }
            counts.actors += batch.actors.len();
            *next = last + 1;
            let done = if validate_only { "checked" } else { "imported" };
            progress.say(&format!("{done} up to line {last}"));
        }
        Ok(counts)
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
        connection.answer_retrying(send).await.map_err(|failure| {
            match culprit(&failure, &batch.lines) {
                Some(line) => failure.at(&self.input.place(*line)),
                None => failure,
            }
        })
    }
}
