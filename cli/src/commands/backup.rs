//! `callboard backup FILE`.

use std::{io::Write as _, path::PathBuf};

use callboard_proto::control::v1::{
    BackupControlPlaneRequest, CreateBackupRequest, CreateBackupResponse,
};
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use serde::Serialize;
use tonic::Status;

use crate::{
    args::Global, commands::cluster::change, connection::Connection, failure::Failure, new_file,
    output::Printable,
};

/// The arguments of `callboard backup`.
#[derive(Args)]
#[command(
    after_help = "The backup contains the cluster metadata: the cluster's name, systems, actor types, schedules, API \
                  keys and access rules.\nWith --full it also contains a consistent snapshot of the state store. The \
                  cluster keeps serving during the backup.\nWithout --full, back up the state store with the \
                  database's own tools. `callboard restore FILE` accepts both kinds."
)]
pub(crate) struct BackupArgs {
    /// File to write; it must not exist
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Also back up the state store: actors, their history, stored call results, accepted asynchronous calls,
    /// undelivered side effects and dead letters
    #[arg(long)]
    full: bool,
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
    /// Writes the backup. The file appears under its name only when it is complete.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let path = &self.file;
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
