//! `callboard cluster recover`.

use std::path::{Path, PathBuf};

use callboard_server::{
    Config,
    backup::{control_plane, newest_control_plane, show_time},
    recover::{self, Recovered},
};
use clap::Args;
use serde::Serialize;

use crate::{
    args::Global,
    commands::{backup::source, cluster::change, serve},
    failure::{Exit, Failure},
    output::Printable,
};

/// The arguments of `callboard cluster recover`.
#[derive(Args)]
#[command(
    after_help = "Use this when a majority of the voting nodes have lost their data directories:\n  1. Stop all nodes \
                  and give each an empty data directory.\n  2. Run this command on one node.\n  3. Start that node \
                  with `callboard serve`, and let the others join it.\n\nThe state store keeps its actors. The \
                  cluster gets a new id, so any node of the old cluster that uses the store exits.\nIf \
                  you pass a backup, only its cluster metadata is used. Without a backup, actor types are recreated \
                  when hosts register them."
)]
pub(crate) struct RecoverArgs {
    /// File written by `callboard backup`, or the URL or directory of scheduled backups. Default with a shared database:
    /// the newest backup at backup.url
    #[arg(long, value_name = "FILE|URL")]
    backup: Option<PathBuf>,

    #[command(flatten)]
    settings: serve::Settings,
}

/// The result of a recovery or a restore, in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Recovery<'a> {
    cluster_id: &'a str,
    former_cluster_id: &'a str,
    node_id: u64,
    data: String,
    shards: usize,
    /// The time of the restored state, for a backup at a URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
}

impl Printable for Recovery<'_> {
    const KIND: &'static str = "Recovery";
    const COLUMNS: &'static [&'static str] = &["CLUSTER"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        self.cluster_id.to_owned()
    }
}

// === impl RecoverArgs ===

impl RecoverArgs {
    /// Rebuilds the control plane in this node's data directory.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        rebuild(&self.settings, self.backup.as_deref(), global)
    }
}

/// Rebuilds the control plane in the data directory given by `settings`.
pub(in crate::commands) fn rebuild(
    settings: &serve::Settings,
    backup: Option<&Path>,
    global: &Global,
) -> Result<(), Failure> {
    let loaded = settings.load(global)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let backup = runtime.block_on(read_backup(backup, &loaded.config, global))?;
    let recovered = runtime.block_on(recover::run(&loaded.config, backup)).map_err(|error| {
        Failure::new(Exit::Conflict, "RECOVER", format!("nothing was recovered: {error}")).advice(
            "stop all nodes, and use an empty data directory, a complete backup, and this cluster's store.url",
        )
    })?;
    report(&recovered, None, &loaded.config, global)?;
    global.reporter().paragraph(
        "A projection may count its sources twice after a recovery. When the hosts have connected, run \
         `callboard projections rebuild` for each projection",
    );
    Ok(())
}

/// Reads the cluster metadata from the given backup, or else from the cluster's scheduled backups.
async fn read_backup(
    given: Option<&Path>,
    config: &Config,
    global: &Global,
) -> Result<Option<Vec<u8>>, Failure> {
    let url = match given {
        Some(path) if source::is_location(path) => path.to_string_lossy().into_owned(),
        Some(path) => {
            let unreadable =
                |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
            return control_plane(path).map(Some).map_err(unreadable);
        }
        None if config.store.is_shared() && !config.backup.url.is_empty() => {
            config.backup.url.clone()
        }
        None => return Ok(None),
    };
    let advice = "to recover without a backup, leave out --backup, and add --set backup.url=";
    let failure =
        |why: &str| source::failure(format!("nothing was recovered: {why}")).advice(advice);
    let newest = newest_control_plane(&url).await.map_err(|error| failure(&error.to_string()))?;
    let (metadata, time) =
        newest.ok_or_else(|| failure("the backup's location holds no full backup"))?;
    global
        .reporter()
        .note(&format!("using the schedules, API keys and other metadata of {}", show_time(time)));
    Ok(Some(metadata))
}

/// Prints the result of a recovery and the next steps.
pub(in crate::commands) fn report(
    recovered: &Recovered,
    time: Option<String>,
    config: &Config,
    global: &Global,
) -> Result<(), Failure> {
    let Recovered { cluster_id, former_cluster_id, node, shards } = recovered;
    let data = config.node.data.display().to_string();
    global.reporter().paragraph(&format!(
        "recovered cluster {cluster_id} with node {node} in {data}; the epochs of {shards} shards were read from the \
         store. It replaces cluster {former_cluster_id}, whose nodes can no longer use this store. Stop them if \
         they still run on another one.\nStart the node with `callboard serve` and the same settings. For a multi-node \
         cluster, add --bootstrap-expect 1, then start the other nodes with --join and empty data directories"
    ));
    let recovery =
        Recovery { cluster_id, former_cluster_id, node_id: *node, data, shards: *shards, time };
    change::print(global, &recovery)
}
