//! `callboard backup FILE`, and the commands for the automatic backup.

mod list;
pub(super) mod source;

use std::{
    io::Write as _,
    path::{Path, PathBuf},
};

use callboard_proto::control::v1::{
    BackupControlPlaneRequest, CreateBackupRequest, CreateBackupResponse, UploadBackupRequest,
};
use clap::{Args, Subcommand};
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use serde::Serialize;
use tonic::Status;

use crate::{
    args::Global,
    commands::{cluster::change, data},
    connection::Connection,
    failure::Failure,
    new_file,
    output::{Confirmation, Printable},
    signals::Signals,
};

/// The arguments of `callboard backup`.
#[derive(Args)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
#[command(
    after_help = "The backup contains the cluster metadata: the cluster's name, systems, actor types, schedules, API \
                  keys and access rules.\nWith --full it also contains a consistent snapshot of the state store. The \
                  cluster keeps serving during the backup.\nWithout --full, back up the state store with the \
                  database's own tools. `callboard restore FILE` accepts both kinds."
)]
pub(crate) struct BackupArgs {
    /// File to write; it must not exist
    #[arg(value_name = "FILE", required_unless_present = "upload")]
    file: Option<PathBuf>,

    /// Also back up the state store: actors, their history, stored call results, accepted asynchronous calls,
    /// undelivered side effects and dead letters
    #[arg(long)]
    full: bool,

    /// Write no file, and make the node upload a complete copy of its data to backup.url now
    #[arg(long, conflicts_with = "file")]
    upload: bool,

    #[command(subcommand)]
    command: Option<BackupCommand>,
}

/// The commands for the backup at `backup.url`.
#[derive(Subcommand)]
enum BackupCommand {
    /// Show the times that a backup can restore
    List(source::Location),
    /// Restore a backup into a temporary directory and check it, without touching the node
    Verify(data::VerifyArgs),
    /// Give actors of a running node the state, tags and log that they have in a backup
    RestoreActors(data::RestoreActorsArgs),
}

/// A backup in its output form.
#[derive(Serialize)]
struct Backup {
    file: String,
    bytes: usize,
    full: bool,
}

impl Printable for Backup {
    const KIND: &'static str = "Backup";
    const COLUMNS: &'static [&'static str] = &["FILE"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        self.file.clone()
    }
}

// === impl BackupArgs ===

impl BackupArgs {
    pub(super) async fn run(mut self, global: &Global) -> Result<(), Failure> {
        match (self.command.take(), &self.file) {
            (None, Some(path)) => self.write(path, global).await,
            (None, None) => upload(global).await,
            (Some(command), None) if !self.full && !self.upload => match command {
                BackupCommand::List(location) => list::run(&location, global).await,
                BackupCommand::Verify(args) => until_terminated(Box::pin(args.run(global))).await,
                BackupCommand::RestoreActors(args) => {
                    until_terminated(Box::pin(args.run(global))).await
                }
            },
            _ => Err(Failure::usage(
                "FILE, --full and --upload cannot be combined with a subcommand",
            )
            .advice("if the file has the name of a subcommand, write ./ before it")),
        }
    }

    /// Writes the backup. The file appears under its name only when it is complete.
    async fn write(&self, path: &Path, global: &Global) -> Result<(), Failure> {
        let to_failure = |error: std::io::Error| new_file::unwritable(path, &error);
        if self.full && *path == *"-" {
            return Err(Failure::usage(
                "a full backup cannot go to stdout: it needs a file, which is verified after it is written",
            ));
        }
        new_file::check_free(path)?;
        // The temporary file is readable only by its owner, and is deleted if the backup fails.
        let mut part = tempfile::Builder::new()
            .prefix("backup-")
            .suffix(".part")
            .tempfile_in(new_file::parent_dir(path))
            .map_err(to_failure)?;
        let connection = global.connect().await?;
        let mut pieces = self.chunks(&connection).await?;
        let mut bytes = 0;
        loop {
            let next = async { Ok(pieces.try_next().await?) };
            let Some(piece) = connection.within_timeout(next, "no backup was written").await?
            else {
                break;
            };
            if !piece.warning.is_empty() {
                global.reporter().warn(&piece.warning);
            }
            bytes += piece.chunk.len();
            part.write_all(&piece.chunk).map_err(to_failure)?;
        }
        if self.full {
            let verification = callboard_server::backup::verify(part.path());
            verification.map_err(|error| {
                Failure::from(error).at("the backup failed verification and was discarded")
            })?;
        }
        new_file::finish(part.path(), path)?;
        let holds = if self.full {
            ""
        } else {
            "; the backup contains no actors, so use --full to include them"
        };
        global
            .reporter()
            .note(&format!("wrote {} ({bytes} bytes, with a checksum){holds}", path.display()));
        change::print(global, &Backup { file: path.display().to_string(), bytes, full: self.full })
    }

    async fn chunks(
        &self,
        connection: &Connection,
    ) -> Result<BoxStream<'static, Result<CreateBackupResponse, Status>>, Failure> {
        if self.full {
            let request = CreateBackupRequest {};
            return Ok(connection.call(connection.backups().create_backup(request)).await?.boxed());
        }
        let request = BackupControlPlaneRequest {};
        let pieces = connection.call(connection.cluster().backup_control_plane(request)).await?;
        Ok(pieces
            .map_ok(|piece| CreateBackupResponse { chunk: piece.chunk, warning: String::new() })
            .boxed())
    }
}

/// Has no timeout, because the duration depends on the amount of data.
async fn upload(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let url = connection.backups().upload_backup(UploadBackupRequest {}).await?.into_inner().url;
    global.reporter().note(&format!("uploaded a complete copy to {url}"));
    global.confirm(&Confirmation::new("uploaded", "backup", &url))
}

/// Ends a command on a signal in such a way that it deletes its temporary copy of the data.
async fn until_terminated(
    command: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    Signals::listen()?.with_hangup()?.interrupt(command).await?
}
