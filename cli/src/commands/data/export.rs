//! `callboard export [FILE]`.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, IsTerminal as _, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use callboard_proto::control::v1::ListSystemsRequest;
use clap::Args;

use super::{
    Progress, line,
    selection::{Scan, Selection},
};
use crate::{
    args::Global, connection::Connection, failure::Failure, new_file, output::escape::Escaping,
};

/// The arguments of `callboard export`.
#[derive(Args)]
#[command(
    after_help = "Writes one line per stored actor, ordered by system, type and key. The export is not a point-in-time \
         snapshot;\nuse `callboard backup --full` for that.\n\nExamples:\n  callboard export actors.jsonl \
         --all-systems\n  callboard export --type Cart --tag customer=acme | jq .state"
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

    /// Resume an interrupted export. If FILE.part exists, the export continues after that file's last complete line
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
        let count = match self.file.as_deref().filter(|path| *path != "-") {
            // Escape control characters only on a terminal. Elsewhere, states keep their exact bytes.
            None if io::stdout().is_terminal() => {
                copy(&connection, scan, Box::new(Escaping(io::stdout())), global).await?
            }
            None => copy(&connection, scan, Box::new(io::stdout()), global).await?,
            Some(path) => {
                new_file::check_free(path)?;
                let (part, options) =
                    (path.with_added_extension("part"), path.with_added_extension("part.options"));
                let file = self.open(&part, &options, system)?;
                let kept = keep_whole_lines(&file, &mut scan)?;
                let copied = copy(&connection, scan, Box::new(file.try_clone()?), global).await;
                if copied.is_err() && file.metadata()?.len() == 0 {
                    fs::remove_file(&part).and_then(|()| fs::remove_file(&options))?;
                    return copied.map(drop);
                }
                let copied = copied.map_err(|failure| {
                    failure.advice_also("add --resume to continue the export")
                })?;
                new_file::finish(&part, path)?;
                fs::remove_file(options)?;
                kept + copied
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
        Ok(())
    }

    /// Opens and locks the partial file. The export's options are saved in the file `options`, so that only an export
    /// with the same options can resume it.
    fn open(&self, part: &Path, options: &Path, system: &str) -> Result<File, Failure> {
        let wrong = |error: io::Error| new_file::unwritable(part, &error);
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(0o600)
            .open(part)
            .map_err(wrong)?;
        let shown = part.display();
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(Failure::usage(format!("another export is writing {shown}")));
        }
        let asked =
            serde_json::json!({ "system": system, "selection": self.selection }).to_string();
        if file.metadata()?.len() == 0 {
            fs::write(options, asked).map_err(wrong)?;
        } else if !self.resume {
            return Err(Failure::usage(format!("{shown} is an unfinished export"))
                .advice("add --resume to continue the export, or delete the file"));
        } else if fs::read_to_string(options).ok() != Some(asked) {
            return Err(Failure::usage(format!("{shown} was started with different options"))
                .advice(format!(
                    "use the options recorded in {}, or delete the unfinished export",
                    options.display()
                )));
        }
        Ok(file)
    }
}

/// Truncates the file after its last complete line and positions `scan` after that actor. Returns the number of lines
/// kept.
fn keep_whole_lines(file: &File, scan: &mut Scan) -> io::Result<usize> {
    let (mut reader, mut bytes) = (BufReader::new(file), Vec::new());
    let (mut count, mut length, mut last) = (0, 0, None);
    while reader.read_until(b'\n', &mut bytes)? > 0
        && bytes.ends_with(b"\n")
        && let Ok(Ok(data)) = str::from_utf8(&bytes).map(line::read)
    {
        (count, length, last) = (count + 1, length + bytes.len() as u64, data.actor);
        bytes.clear();
    }
    if let Some(last) = last {
        scan.skip_through(&last);
    }
    file.set_len(length).map(|()| count)
}

/// Writes each page while the node reads the next one. Returns the number of actors.
async fn copy(
    connection: &Connection,
    mut scan: Scan,
    mut out: Box<dyn Write + Send>,
    global: &Global,
) -> Result<usize, Failure> {
    let (mut count, mut progress) = (0, Progress::new(global.reporter()));
    let mut next = scan.next_page(connection).await;
    while let Some(page) = next? {
        count += page.len();
        let writing = tokio::task::spawn_blocking(move || {
            let mut lines = Vec::new();
            page.into_iter().for_each(|actor| line::write(actor, &mut lines));
            out.write_all(&lines).and_then(|()| out.flush()).map(|()| out)
        });
        next = scan.next_page(connection).await;
        out = writing.await.map_err(io::Error::other)??;
        progress.report(&format!("{count} actors so far"));
    }
    Ok(count)
}
