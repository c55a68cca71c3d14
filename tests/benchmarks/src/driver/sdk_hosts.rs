//! Reads `tests/benchmarks/hosts.toml`, which describes how to start a host for each SDK and which action to call.

use std::{fs::File, path::Path, process::Stdio, time::Duration};

use serde::Deserialize;
use tokio::{
    process::{Child, Command},
    time::timeout,
};

use crate::error::Error;

/// The time that a host gets to drain before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    host: Vec<SdkHost>,
}

/// A host program of one SDK.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SdkHost {
    /// The language's display name.
    pub(crate) name: String,
    /// The program and its arguments. It runs in the driver's directory, with `CALLBOARD_SERVER` and `CALLBOARD` set.
    command: Vec<String>,
    /// The actor type to call.
    #[serde(rename = "type")]
    pub(crate) actor_type: String,
    /// The action to call.
    pub(crate) action: String,
    /// The action's argument as JSON without white space.
    pub(crate) json: String,
    /// Calls in flight.
    pub(crate) in_flight: usize,
    /// The throughput of the language's gRPC runtime without an SDK, for comparison.
    pub(crate) runtime_alone: Option<String>,
    /// The throughput that this host should reach.
    pub(crate) target: Option<Target>,
}

/// A fraction of the highest throughput among earlier hosts of the list.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    pub(crate) ratio: f64,
    /// The names of the hosts to compare with.
    pub(crate) of: Vec<String>,
}

/// Reads the list.
pub(crate) fn read(path: &Path) -> Result<Vec<SdkHost>, Error> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| Error::failed(format!("cannot read {}: {error}", path.display())))?;
    let list: List = toml::from_str(&text)
        .map_err(|error| Error::failed(format!("{}: {error}", path.display())))?;
    if let Some(host) = list.host.iter().find(|host| host.json.contains(char::is_whitespace)) {
        return Err(Error::failed(format!(
            "{}: the JSON argument must not contain white space",
            host.name
        )));
    }
    Ok(list.host)
}

impl SdkHost {
    /// Starts the host in its own process group, because the command is often a script that starts another process.
    pub(crate) fn start(
        &self,
        binary: &Path,
        server: &str,
        log: &Path,
    ) -> Result<RunningHost, Error> {
        let (program, arguments) = self
            .command
            .split_first()
            .ok_or_else(|| Error::failed(format!("{}: the command is empty", self.name)))?;
        let output = File::create(log)?;
        let child = Command::new(program)
            .args(arguments)
            .env("CALLBOARD_SERVER", server)
            .env("CALLBOARD", std::path::absolute(binary)?)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Error::failed(format!("cannot start {program}: {error}")))?;
        Ok(RunningHost { child })
    }
}

/// A running host process.
pub(crate) struct RunningHost {
    child: Child,
}

impl RunningHost {
    /// Sends SIGTERM to the host's process group, then SIGKILL if it does not exit in time.
    pub(crate) async fn stop(mut self) -> Result<(), Error> {
        let Some(pid) = self.child.id() else {
            return Ok(());
        };
        signal_group("-TERM", pid).await?;
        if timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            signal_group("-KILL", pid).await?;
            self.child.wait().await?;
        }
        Ok(())
    }
}

/// Signals a process group by running `kill`, because the standard library has no function for it.
async fn signal_group(signal: &str, leader: u32) -> Result<(), Error> {
    Command::new("kill").args([signal, "--", &format!("-{leader}")]).status().await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_list_of_hosts_compares_only_with_earlier_hosts() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("hosts.toml");
        let hosts = read(&path).expect("the list is valid");
        assert!(hosts.iter().any(|host| host.target.is_some()));
        for (index, host) in hosts.iter().enumerate() {
            for name in host.target.iter().flat_map(|target| &target.of) {
                assert!(hosts[..index].iter().any(|earlier| earlier.name == *name), "{name}");
            }
        }
    }
}
