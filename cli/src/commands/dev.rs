//! `callboard dev`: runs a local node for development.

use std::{ffi::OsString, path::PathBuf, process::ExitCode};

use callboard_server::config::ClusterConfig;
use clap::Args;

use crate::{
    args::Global,
    commands::{
        config,
        node::{self, Ready},
        proxy::ProxyOptions,
    },
    failure::Failure,
    output,
};

/// The log filters for `-q`, no flag, `-v` and `-vv`. Openraft logs errors when it stops during a write.
const LOG_LEVELS: [&str; 4] =
    ["error,openraft=off", "warn,openraft=error", "info,openraft=error", "debug"];

/// The arguments of `callboard dev`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard dev\n  \
    callboard dev --watch -- python3 main.py\n  \
    callboard dev --ephemeral --port 0 -- node build/main.js\n  \
    callboard dev --proxy http://127.0.0.1:8080 -- python3 counter.py")]
pub(crate) struct DevArgs {
    /// Port for callers and hosts on loopback; 0 picks a free port [default: 7070]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,

    /// Port for health checks and metrics on loopback; 0 picks a free port [default: 7071]
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,

    /// Data directory; created if it does not exist [default: callboard-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,

    /// Keep the data in a temporary directory that is deleted on exit, and let tests advance the node's clock
    #[arg(long, conflicts_with = "data")]
    ephemeral: bool,

    /// Replay each workflow after every operation, to reveal code that behaves differently in a replay
    #[arg(long)]
    always_replay: bool,

    /// Restart the command when a source file in the current directory changes. The actors keep their states
    #[arg(long, requires = "command")]
    watch: bool,

    /// File or directory in which any change also restarts the command, repeatable
    #[arg(long, value_name = "PATH", requires = "watch")]
    watch_path: Vec<PathBuf>,

    /// Command to run alongside the node, usually a host. The command receives the node's address in CALLBOARD_SERVER.
    /// Without --watch, the node stops when the command exits
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    /// URL of an HTTP endpoint that runs actors. The node's process also runs `callboard proxy` for it
    #[arg(long, value_name = "URL", help_heading = "Proxy options")]
    proxy: Option<String>,

    #[command(flatten)]
    proxy_options: ProxyOptions,
}

// === impl DevArgs ===

impl DevArgs {
    /// Runs the node.
    pub(super) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        let has_proxy = self.proxy.is_some() || self.proxy_options.spawn;
        if !has_proxy && self.proxy_options.listen.is_some() {
            return Err(Failure::usage(
                "--listen sets the proxy's address, so it needs --proxy or --spawn",
            )
            .advice("set the node's port with --port"));
        }
        let proxy = has_proxy.then_some((&self.proxy_options, self.proxy.as_deref()));
        let folder = self.ephemeral.then(tempfile::tempdir).transpose()?;
        let data = folder.as_ref().map(|folder| folder.path().to_owned()).or(self.data);
        // A developer who undoes an edit expects the earlier query at once.
        let mut flags = vec![("node.rollback_delay_ms", "0".to_owned())];
        flags.extend(self.always_replay.then(|| ("workflows.always_replay", "true".to_owned())));
        if let Some(data) = &data {
            flags.push(("node.data", data.display().to_string()));
        }
        for (key, port) in [("listen.gateway", self.port), ("listen.admin", self.admin_port)] {
            flags.extend(port.map(|port| (key, format!("127.0.0.1:{port}"))));
        }
        let mut loaded = config::load(None, &flags)?;
        let listen = &loaded.config.listen;
        if ![listen.gateway, listen.admin].iter().all(|address| address.ip().is_loopback()) {
            return Err(Failure::usage("callboard dev listens on loopback only")
                .advice("use `callboard serve` to accept connections from other machines"));
        }
        config::warn(&loaded, global);
        config::set_log_filter(&mut loaded, global, LOG_LEVELS);
        let talk = global.reporter();
        let ephemeral = self.ephemeral;
        let has_tls = !loaded.config.listen.tls_cert.as_os_str().is_empty();
        // A test that inherits a production node's environment must not take over that node's backup.
        if ephemeral {
            loaded.config.backup.url.clear();
        }
        // The environment can select a database or a cluster that outlives this node.
        let has_test_clock = ephemeral
            && loaded.config.store.url.is_empty()
            && loaded.config.cluster == ClusterConfig::default();
        let watch = self.watch.then_some(self.watch_path.as_slice());
        let dev = node::DevNode { command: &self.command, proxy, watch, has_test_clock };
        let has_host = !self.command.is_empty() || proxy.is_some();
        node::run(&loaded.config, global, node::Role::Dev(&dev), |ready| {
            if talk.level >= 0 {
                output::print_stderr(&welcome(ready, ephemeral, has_tls, has_host));
            }
        })
    }
}

/// Returns the startup message, with the node's addresses and the next steps.
fn welcome(ready: &Ready, ephemeral: bool, has_tls: bool, has_host: bool) -> String {
    let Ready { address, admin_address, data, started_in_ms, .. } = ready;
    let data = if ephemeral { "temporary".into() } else { data.display().to_string() };
    let scheme = if has_tls { "https://" } else { "" };
    let web = if has_tls { "https" } else { "http" };
    let server = match address.port() {
        7070 if !has_tls => String::new(),
        _ => format!("CALLBOARD_SERVER={scheme}{address} "),
    };
    let first_step = if has_host {
        "Wait until your host has started."
    } else {
        "Start a host for your actors. It connects to CALLBOARD_SERVER, by default 127.0.0.1:7070."
    };
    format!(
        "Callboard {version} is ready after {started_in_ms} ms

  gateway  {scheme}{address}
  console  {web}://{address}/console/
  OpenAPI  {web}://{address}/openapi.json
  metrics  http://{admin_address}/metrics
  data     {data}

{first_step}
Then list the types and call an actor:

  {server}callboard types list
  {server}callboard invoke TYPE/KEY ACTION -d JSON

Ctrl-C stops the node. It is for development; `callboard serve` is for production.
",
        version = env!("CARGO_PKG_VERSION"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_welcome_names_an_address_that_is_not_the_default_in_its_commands() {
        let ready = |port| Ready {
            address: ([127, 0, 0, 1], port).into(),
            admin_address: ([127, 0, 0, 1], 7071).into(),
            peer_address: None,
            node_id: 1,
            data: "callboard-data".into(),
            pid: 1,
            started_in_ms: 120,
        };
        let text = welcome(&ready(5000), false, false, false);
        assert!(text.contains("CALLBOARD_SERVER=127.0.0.1:5000 callboard invoke"), "{text}");
        let text = welcome(&ready(7070), false, false, true);
        assert!(text.contains("\n  callboard invoke") && !text.contains("Start a host"), "{text}");
        let text = welcome(&ready(7070), false, true, false);
        assert!(text.contains("CALLBOARD_SERVER=https://127.0.0.1:7070 callboard"), "{text}");
    }
}
