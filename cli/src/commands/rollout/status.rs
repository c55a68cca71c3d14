//! Prints the status of rollouts.

use std::{
    collections::BTreeSet,
    io::{self, Write},
};

use callboard_proto::control::v1::{Evolution, Host, ListHostsRequest};
use serde::Serialize;

use crate::{
    args::Global,
    commands::types::evolution,
    connection::Connection,
    failure::Failure,
    output::{self, Printable},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Rollout {
    r#type: String,
    versions: Vec<Version>,
    /// The percentage shared by the versions that have no weight.
    rest_percent: u32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    /// The host version. Empty for hosts that report none.
    version: String,
    percent: Option<u32>,
    /// The number of hosts of this version on the connected node.
    hosts: usize,
    pinned_keys: Vec<String>,
    pinned_prefixes: Vec<String>,
}

impl Rollout {
    fn new(system: &str, evolution: Evolution, hosts: &[Host]) -> Self {
        let offered = format!("{system}/{}", evolution.r#type);
        let hosts = hosts.iter().filter(|host| !host.draining && host.types.contains(&offered));
        let running: Vec<&String> = hosts.map(|host| &host.version).collect();
        let percents = evolution.weights.unwrap_or_default().percents;
        let configured = percents.keys().chain(evolution.pins.iter().map(|pin| &pin.version));
        let names: BTreeSet<&String> = configured.chain(running.iter().copied()).collect();
        let versions = names.into_iter().map(|version| {
            let [pinned_keys, pinned_prefixes] = [false, true].map(|prefix| {
                let pins = evolution
                    .pins
                    .iter()
                    .filter(|pin| pin.version == *version && pin.prefix == prefix);
                pins.map(|pin| pin.key.clone()).collect()
            });
            Version {
                version: version.clone(),
                percent: percents.get(version).copied(),
                hosts: running.iter().filter(|running| **running == version).count(),
                pinned_keys,
                pinned_prefixes,
            }
        });
        let rest_percent = 100_u32.saturating_sub(percents.values().sum());
        Self { versions: versions.collect(), rest_percent, r#type: evolution.r#type }
    }
}

impl Version {
    fn pins(&self) -> Vec<String> {
        let prefixes = self.pinned_prefixes.iter().map(|prefix| format!("{prefix}*"));
        self.pinned_keys.iter().cloned().chain(prefixes).collect()
    }
}

impl Printable for Rollout {
    const KIND: &'static str = "Rollout";
    const COLUMNS: &'static [&'static str] = &["TYPE", "WEIGHTS", "PINS"];

    fn cells(&self) -> Vec<String> {
        let weights =
            self.versions.iter().filter_map(|it| Some(format!("{}={}", it.version, it.percent?)));
        let pins = self.versions.iter().flat_map(Version::pins).count();
        vec![self.name(), weights.collect::<Vec<_>>().join(" "), pins.to_string()]
    }

    fn name(&self) -> String {
        self.r#type.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let rest = || format!("rest ({}%)", self.rest_percent);
        let rows = self.versions.iter().map(|it| {
            vec![
                if it.version.is_empty() { "-".into() } else { it.version.clone() },
                it.percent.map_or_else(rest, |percent| format!("{percent}%")),
                it.hosts.to_string(),
                it.pins().join(" "),
            ]
        });
        output::columns(out, &["VERSION", "WEIGHT", "HOSTS", "PINS"], rows)
    }
}

async fn hosts(connection: &Connection) -> Result<Vec<Host>, Failure> {
    Ok(connection.call(connection.hosts().list_hosts(ListHostsRequest::default())).await?.hosts)
}

/// Shows the rollout of one type.
pub(super) async fn show(
    global: &Global,
    connection: &Connection,
    evolution: Evolution,
) -> Result<(), Failure> {
    let rollout = Rollout::new(&global.system, evolution, &hosts(connection).await?);
    let is_wanted = |it: &Version| it.percent > Some(0) || !it.pins().is_empty();
    for Version { version, .. } in
        rollout.versions.iter().filter(|it| it.hosts == 0 && is_wanted(it))
    {
        global.reporter().note(&format!(
            "no host of version {version} is connected, so the actors assigned to {version} run on hosts of other versions"
        ));
    }
    let mut connected = rollout.versions.iter().filter(|it| it.hosts > 0).peekable();
    if connected.peek().is_some() && connected.all(|it| it.percent == Some(0)) {
        global.reporter().note("only hosts with weight 0 are connected: they run all actors");
    }
    Ok(global.printer().one(&rollout)?)
}

/// Lists the rollouts of the system.
pub(super) async fn list(global: &Global, connection: &Connection) -> Result<(), Failure> {
    let hosts = hosts(connection).await?;
    let mut evolutions = evolution::list(connection, &global.system, "").await?;
    evolutions
        .retain(|it| !it.pins.is_empty() || it.weights.iter().any(|it| !it.percents.is_empty()));
    let rollouts: Vec<_> = evolutions
        .into_iter()
        .map(|evolution| Rollout::new(&global.system, evolution, &hosts))
        .collect();
    if rollouts.is_empty() {
        global.reporter().note("no type has a rollout; start one with `callboard rollout set`");
    }
    Ok(global.printer().list(&rollouts, false)?)
}
