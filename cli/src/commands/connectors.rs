//! `callboard connectors …`: manages the sources, sinks and bridges that `callboard-connect` runs.

mod display;
mod file;
mod scalars;
mod service;

use std::path::PathBuf;

use callboard_connect_api::{Applied, Named, Position, SeekRequest};
use clap::{Args, Subcommand};
use serde::Serialize;

use self::{
    display::{ChangeOutput, ConnectorOutput},
    service::{NOT_RUNNING, Service},
};
use crate::{
    args::Global,
    failure::{Exit, Failure},
};

/// The subcommands of `callboard connectors`.
#[derive(Subcommand)]
pub(crate) enum ConnectorsCommand {
    /// Create or update the connectors in a YAML or TOML file, and wait until they have connected
    Apply(ApplyArgs),
    /// List the connectors of all systems, with their lag, rate and last error
    List,
    /// Show a connector's definition, counters and partitions
    #[command(alias = "get")]
    Describe {
        /// Name of the connector
        name: String,
    },
    /// Stop moving events until the connector is resumed
    Pause(NameArgs),
    /// Resume a paused connector
    Resume(NameArgs),
    /// Move a source that reads a log. Moving it back delivers events again, and moving it forward skips events
    Seek(SeekArgs),
    /// Delete a connector. A source keeps its position, and continues there if it is applied again
    Delete(NameArgs),
}

/// The arguments of `callboard connectors apply`.
#[derive(Args)]
pub(crate) struct ApplyArgs {
    /// File with the sections sources, sinks and bridges, or - for stdin
    #[arg(value_name = "FILE", required_unless_present = "file")]
    path: Option<PathBuf>,
    #[arg(short, long, hide = true, conflicts_with = "path")]
    file: Option<PathBuf>,
    /// Check the settings, hosts and secrets, and show what would change. Does not check brokers or actions
    #[arg(long)]
    dry_run: bool,
    /// Also delete the connectors that the file lacks, in the systems of the file's connectors
    #[arg(long)]
    prune: bool,
    /// Return as soon as the definitions are stored
    #[arg(long)]
    no_wait: bool,
}

/// Selects the connector to change.
#[derive(Args)]
pub(crate) struct NameArgs {
    /// Name of the connector
    name: String,
    /// Return as soon as the change is stored
    #[arg(long)]
    no_wait: bool,
}

/// The arguments of `callboard connectors seek`.
#[derive(Args)]
pub(crate) struct SeekArgs {
    #[command(flatten)]
    connector: NameArgs,
    /// New position: earliest, latest, a time such as 2026-01-31T08:00:00Z, group:NAME for the offsets of a Kafka
    /// consumer group, or an offset in one partition
    position: Position,
    /// Move only this partition
    #[arg(long, value_name = "N")]
    partition: Option<u32>,
    /// Move only this topic of a source that reads several
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
}

impl ConnectorsCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        match self {
            Self::Apply(args) => args.run(global).await,
            Self::List => {
                let connectors = read_all(global).await?;
                Ok(global.printer().list(&connectors, false)?)
            }
            Self::Describe { name } => {
                let connector = read_all(global).await?.into_iter().find(|it| it.name == name);
                let connector = connector.ok_or_else(|| {
                    Failure::new(
                        Exit::NotFound,
                        "UNKNOWN_CONNECTOR",
                        format!("there is no connector {name:?}"),
                    )
                    .advice("see `callboard connectors list`")
                })?;
                Ok(global.printer().one(&connector)?)
            }
            Self::Pause(args) => args.change(global, "pause", &args.named()).await,
            Self::Resume(args) => args.change(global, "resume", &args.named()).await,
            Self::Delete(args) => args.change(global, "delete", &args.named()).await,
            Self::Seek(SeekArgs { connector, position: to, partition, topic }) => {
                let request = SeekRequest { name: connector.name.clone(), to, partition, topic };
                connector.change(global, "seek", &request).await
            }
        }
    }
}

async fn read_all(global: &Global) -> Result<Vec<ConnectorOutput>, Failure> {
    let service = Service::connect(global).await?;
    let registry = service.registry().await?;
    let status = service.status().await?;
    if status.is_none() {
        global.reporter().warn(NOT_RUNNING);
    }
    let connectors = registry.connectors.into_iter();
    Ok(connectors.map(|(name, it)| ConnectorOutput::new(name, it, status.as_ref())).collect())
}

impl ApplyArgs {
    async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut request = file::read(&self.path.or(self.file).unwrap_or_default(), &global.system)?;
        request.prune = self.prune;
        let service = Service::connect(global).await?;
        let action = if self.dry_run { "check" } else { "apply" };
        let changes: Vec<Applied> = service.call(action, &request).await?;
        let output: Vec<_> = changes.iter().map(|change| ChangeOutput { change, action }).collect();
        global.printer().list(&output, false)?;
        if self.dry_run {
            global.reporter().note("the settings, hosts and secrets are valid; brokers and actions were not checked, and nothing was changed");
        } else if !self.no_wait {
            service.wait_for(&changes, action).await?;
        }
        Ok(())
    }
}

impl NameArgs {
    fn named(&self) -> Named {
        Named { name: self.name.clone() }
    }

    async fn change(
        &self,
        global: &Global,
        action: &str,
        request: &impl Serialize,
    ) -> Result<(), Failure> {
        let service = Service::connect(global).await?;
        let change: Applied = service.call(action, request).await?;
        if !self.no_wait {
            service.wait_for(std::slice::from_ref(&change), action).await?;
        }
        Ok(global.printer().one(&ChangeOutput { change: &change, action })?)
    }
}
