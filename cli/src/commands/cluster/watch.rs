//! `callboard cluster status --watch`, and a helper that waits for a condition on the cluster's status.

use std::time::Duration;

use callboard_proto::control::v1::{ClusterEventKind, WatchClusterStatusRequest};
use callboard_types::Millis;
use serde::Serialize;
use tokio_stream::StreamExt;

use crate::{
    args::Global,
    commands::cluster::status::Cluster,
    connection::Connection,
    failure::{Exit, Failure, Retry},
    output::{self, Format, Printable},
};

/// The delay before a broken watch stream is reopened.
const PAUSE: Duration = Duration::from_millis(500);

/// A cluster event in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    /// When the CLI received the event, in Unix milliseconds.
    at_ms: i64,
    event: String,
    node_id: u64,
    text: String,
}

impl Printable for Event {
    const KIND: &'static str = "ClusterEvent";
    const COLUMNS: &'static [&'static str] = &["TIME", "EVENT", "TEXT"];

    fn cells(&self) -> Vec<String> {
        vec![output::time(self.at_ms), self.event.clone(), self.text.clone()]
    }

    fn name(&self) -> String {
        self.event.clone()
    }

    fn describe(&self, out: &mut dyn std::io::Write) -> std::io::Result<()> {
        writeln!(
            out,
            "{}  {:<16}  {}",
            output::time(self.at_ms),
            self.event,
            output::visible(&self.text)
        )
    }
}

/// Prints the cluster's status and then its events, until the user interrupts or the connected node stops.
pub(super) async fn run(connection: &Connection, global: &Global) -> Result<(), Failure> {
    let request = WatchClusterStatusRequest {};
    let mut stream = connection.cluster().watch_cluster_status(request).await?.into_inner();
    let mut printer = global.printer();
    let mut first = true;
    while let Some(message) = stream.next().await {
        let message = message?;
        if first {
            printer.one(&Cluster::fetch(connection).await?)?;
            if global.output == Format::Table {
                printer.text("\n")?;
            }
        }
        first = false;
        for event in message.events {
            let name = ClusterEventKind::try_from(event.kind).unwrap_or_default().as_str_name();
            let name = name.strip_prefix("CLUSTER_EVENT_KIND_").unwrap_or(name);
            printer.one(&Event {
                at_ms: Millis::now().0,
                event: name.to_lowercase().replace('_', "-"),
                node_id: event.node_id,
                text: event.text,
            })?;
        }
    }
    Err(Failure::new(
        Exit::Unavailable,
        "WATCH_ENDED",
        "the node closed the watch stream; it may be shutting down",
    )
    .retry(Retry::Safe)
    .advice("watch another node with --server"))
}

/// Waits until the cluster's status, as reported by the connected node, satisfies a condition.
pub(super) async fn until(
    connection: &Connection,
    mut condition: impl FnMut(&Cluster) -> bool,
) -> Result<(), Failure> {
    loop {
        let request = WatchClusterStatusRequest {};
        let mut stream = connection.cluster().watch_cluster_status(request).await?.into_inner();
        while let Some(Ok(message)) = stream.next().await {
            if message.status.is_some_and(|status| condition(&Cluster::new(status, None))) {
                return Ok(());
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}
