//! The chaos test runs a cluster of real processes in a private network, calls it, and injects overlapping faults. All
//! calls and replies are recorded in one history with one clock, and [`crate::check`] searches that history for
//! violated guarantees.
//!
//! The network is [`crate::net`]. Each node, the database and each host has its own address, and the nemesis (the fault
//! injector) controls the switch between them. The clients run in this process. Like the SDKs, they retry retryable
//! errors with the same request id, on any node.

pub mod actors;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod database;
pub mod dead_letters;
pub mod disk;
pub mod failover;
pub mod full_database;
pub mod health;
pub mod history;
pub mod host;
pub mod hunt;
pub mod ledgers;
pub mod marks;
pub mod nemesis;
pub mod node;
pub mod plan;
pub mod process;
pub mod report;
pub mod rolling;
pub mod run;
pub mod schedules;
pub mod self_test;
pub mod side_effects;
pub mod testbed;
pub mod writes;

use std::{path::PathBuf, time::Duration};

pub use crate::Error;
pub(crate) use crate::now;

/// The configuration of a chaos run.
#[derive(Debug, Clone)]
pub struct Options {
    /// The `callboard` binary.
    pub node_bin: PathBuf,
    /// Hosts to run, each with the command that starts it.
    pub hosts: Vec<HostCommand>,
    /// The directory for data, logs and the history.
    pub folder: PathBuf,
    /// The seed for all random choices.
    pub seed: u64,
    /// How long to inject faults.
    pub duration: Duration,
    /// The initial number of nodes. With one node, the run uses SQLite and skips the faults that need a cluster.
    pub nodes: u8,
    /// The shared database, if there are several nodes.
    pub database: database::Engine,
    /// True if the database's disk is small enough to be filled.
    pub small_database_disk: bool,
    /// The number of clients. Each makes one call at a time.
    pub clients: u32,
    /// Calls per second, over all clients.
    pub rate: u32,
    /// The percentage of calls that trigger side effects.
    pub side_effect_percent: u32,
    /// If true, every call without side effects goes to a counter actor. Counters are the most direct way to detect
    /// that two nodes own the same actor.
    pub counters_only: bool,
    /// The kinds of faults to inject.
    pub kinds: Vec<plan::Kind>,
    /// The planted bug to enable in the nodes, if any.
    pub planted: Option<String>,
}

/// The command that starts a host. The host receives the nodes' addresses in `CALLBOARD_SERVER`, separated by commas.
#[derive(Debug, Clone)]
pub struct HostCommand {
    /// The name used in messages and file names.
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The working directory.
    pub folder: PathBuf,
}

impl HostCommand {
    /// Parses NAME:FOLDER:COMMAND.
    ///
    /// # Errors
    /// Returns a usage message if a part is missing.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(3, ':');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(name), Some(folder), Some(command)) => Ok(Self {
                name: name.into(),
                folder: folder.into(),
                command: command.split_whitespace().map(str::to_owned).collect(),
            }),
            _ => Err("expected NAME:FOLDER:COMMAND".into()),
        }
    }
}

/// The time within which the cluster must serve again after all faults are healed.
pub const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// How long a client retries one call.
///
/// This is longer than the test suites inject faults for. A node that starts slowly may be killed again before it
/// completes a chain of calls, so some calls can succeed only after the faults have stopped.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(120);
