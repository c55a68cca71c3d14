//! `callboard export [FILE]`.

pub(super) mod writer;

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, IsTerminal as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use callboard_proto::control::v1::ListSystemsRequest;
use clap::Args;

use super::{
    line::{self, Record},
    selection::{Scan, Selection},
};
use crate::{
    args::Global,
    failure::Failure,
    new_file,
    output::{Confirmation, escape::Escaping},
};
use writer::Writer;

/// The arguments of `callboard export`.
#[derive(Args)]
#[command(
    after_help = "Writes one line per stored actor, ordered by system, type and key, and one line per log entry.\nThe \
         export is not a point-in-time snapshot; \
         use `callboard backup --full` for that.\n\nExamples:\n  callboard export actors.jsonl \
         --all-systems\n  callboard export --type Cart --tag customer=acme --no-logs | jq .state"
)]
pub(crate) struct ExportArgs {
    /// File to write, or - for stdout. The file is named FILE.part until it is complete. Default: stdout
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    selection: Selection,

    /// Export all systems instead of only --system
    #[arg(long)]
    all_systems: bool,

    /// Leave out the actors' logs
    #[arg(long)]
    no_logs: bool,

    /// Include the times that queries call _created and _updated, so that an import keeps them
    #[arg(long)]
    times: bool,

    /// Resume an interrupted export. If FILE.part exists, the export continues after that file's last complete actor
    #[arg(long, requires = "file")]
    resume: bool,
}

// === impl ExportArgs ===

impl ExportArgs {
    /// Writes the actors.
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let system = if self.all_systems { "" } else { &global.system };
        let mut scan = self.selection.scan(&connection, system).await?;
        let writer = |out: Box<dyn io::Write + Send>| {
            Writer::new(&connection, global.reporter(), out, !self.no_logs).with_times(self.times)
        };
        let count = match self.file.as_deref().filter(|path| *path != "-") {
            None => writer(stdout()).copy(scan).await?,
            Some(path) => {
                new_file::check_free(path)?;
                let part = path.with_added_extension("part");
                let options = path.with_added_extension("part.options");
                let file = self.open(&part, &options, system)?;
                let resumed_count = keep_whole_actors(&file, &mut scan)?;
                let copied = writer(Box::new(file.try_clone()?)).copy(scan).await;
                if copied.is_err() && file.metadata()?.len() == 0 {
                    fs::remove_file(&part).and_then(|()| fs::remove_file(&options))?;
                    return copied.map(drop);
                }
                let copied = copied.map_err(|failure| {
                    failure.advice_also("add --resume to continue the export")
                })?;
                new_file::finish(&part, path)?;
                fs::remove_file(options)?;
                resumed_count + copied
            }
        };
        global.reporter().note(&format!("exported {count} actors"));
        if !self.all_systems
            && let Ok(all) =
                connection.call(connection.systems().list_systems(ListSystemsRequest {})).await
            && all.systems.iter().any(|other| other.name != system && other.types > 0)
        {
            global.reporter().note(&format!(
                "exported only system {system}; use --all-systems to include the others"
            ));
        }
        // Without a file, the actors are the output.
        let Some(path) = self.file.as_deref().filter(|path| *path != "-") else { return Ok(()) };
        global.confirm(&Confirmation::new("wrote", "export", &path.display()).with("actors", count))
    }

    /// Opens and locks the partial file. The export's options are saved in the file `options`, so that only an export
    /// with the same options can resume it.
    fn open(&self, part: &Path, options: &Path, system: &str) -> Result<File, Failure> {
        let to_failure = |error: io::Error| new_file::unwritable(part, &error);
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(part)
            .map_err(to_failure)?;
        let part_name = part.display();
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(Failure::usage(format!("another export is writing {part_name}")));
        }
        let mut options_json = serde_json::json!({ "system": system, "selection": self.selection });
        if self.no_logs {
            options_json["noLogs"] = true.into();
        }
        if self.times {
            options_json["times"] = true.into();
        }
        let options_json = options_json.to_string();
        if file.metadata()?.len() == 0 {
            fs::write(options, options_json).map_err(to_failure)?;
        } else if !self.resume {
            return Err(Failure::usage(format!("{part_name} is an unfinished export"))
                .advice("add --resume to continue the export, or delete the file"));
        } else if fs::read_to_string(options).ok() != Some(options_json) {
            return Err(Failure::usage(format!("{part_name} was started with different options"))
                .advice(format!(
                    "use the options recorded in {}, or delete the unfinished export",
                    options.display()
                )));
        }
        Ok(file)
    }
}

/// Escapes control characters only on a terminal. Elsewhere, states keep their exact bytes.
pub(super) fn stdout() -> Box<dyn io::Write + Send> {
    if io::stdout().is_terminal() {
        Box::new(Escaping(io::stdout()))
    } else {
        Box::new(io::stdout())
    }
}

/// Truncates the file after the last actor whose line and log are complete, and positions `scan` after that actor.
/// Returns the number of actors kept.
fn keep_whole_actors(file: &File, scan: &mut Scan) -> io::Result<usize> {
    let mut reader = BufReader::new(file);
    let mut bytes = Vec::new();
    let mut count = 0;
    let mut kept_bytes = 0;
    let mut last_kept = None;
    let mut read_bytes = 0;
    let mut log_position = 0;
    while reader.read_until(b'\n', &mut bytes)? > 0
        && bytes.ends_with(b"\n")
        && let Ok(Ok(record)) = str::from_utf8(&bytes).map(line::read)
    {
        read_bytes += bytes.len() as u64;
        let (actor, position) = match record {
            Record::Actor(data) => {
                log_position = data.log_position;
                (data.actor, 0)
            }
            Record::Entry(actor, entry) => (Some(actor), entry.position),
        };
        // An actor is complete at its last log entry, or at its own line if it has no log.
        if position == log_position {
            (count, kept_bytes, last_kept) = (count + 1, read_bytes, actor);
        }
        bytes.clear();
    }
    if let Some(last_kept) = last_kept {
        scan.skip_through(&last_kept);
    }
    file.set_len(kept_bytes).map(|()| count)
}
