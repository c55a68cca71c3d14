//! The chaos test: a cluster of real processes in a network of their own, clients that call it, and faults that overlap.
//! Everything that clients sent and were told goes into one history, by one clock, and [`crate::check`] looks in it for
//! broken promises.
//!
//! The network is [`crate::net`]: each node, the database and each host has an address of its own, and the switch between
//! them does what the nemesis says. The clients run in this process, and retry as SDKs do: with the same request id, on
//! any node, where the answer allows it.

pub mod actors;
pub mod alarms;
pub mod cast;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod database;
pub mod disk;
pub mod failover;
pub mod full_database;
pub mod history;
pub mod host;
pub mod hunt;
pub mod ledgers;
pub mod letters;
pub mod marks;
pub mod nemesis;
pub mod node;
pub mod plan;
pub mod process;
pub mod rolling;
pub mod run;
pub mod self_test;
pub mod talk;
pub mod verdict;
pub mod writes;

use std::{path::PathBuf, time::Duration};

pub use crate::Error;
pub(crate) use crate::now;

/// What to test, and how hard.
#[derive(Debug, Clone)]
pub struct Options {
    /// The `callboard` binary.
    pub node_bin: PathBuf,
    /// Hosts to run, each with the command that starts it.
    pub hosts: Vec<HostCommand>,
    /// Where data, logs and the history go.
    pub folder: PathBuf,
    /// Seed of everything that is drawn.
    pub seed: u64,
    /// How long faults are made.
    pub duration: Duration,
    /// Nodes at the start. One node means SQLite and only the faults that make sense for it.
    pub nodes: u8,
    /// What more than one node share.
    pub database: database::Engine,
    /// True if the database's disk is small enough to be filled.
    pub small_database_disk: bool,
    /// Clients, each with one call at a time.
    pub clients: u32,
    /// Calls per second, over all clients.
    pub rate: u32,
    /// Of a hundred calls, how many set something going.
    pub talk: u32,
    /// True if all calls without side effects go to counters, which show two owners of one actor most directly.
    pub counters_only: bool,
    /// The faults that may be made.
    pub kinds: Vec<plan::Kind>,
    /// The planted bug that the nodes are to have, if any.
    pub planted: Option<String>,
}

/// How a host is started. The node's addresses are in `CALLBOARD_SERVER`, separated by commas.
#[derive(Debug, Clone)]
pub struct HostCommand {
    /// For people and file names.
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Where it runs.
    pub folder: PathBuf,
}

impl HostCommand {
    /// Reads NAME:FOLDER:COMMAND.
    ///
    /// # Errors
    /// How to write it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(3, ':');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(name), Some(folder), Some(command)) => Ok(Self {
                name: name.into(),
                folder: folder.into(),
                command: command.split_whitespace().map(str::to_owned).collect(),
            }),
            _ => Err("write it as NAME:FOLDER:COMMAND".into()),
        }
    }
}

/// How long the cluster may take until it serves, once everything is healed.
pub const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// How long a client tries to get an answer for one call: longer than the faults of a test suite last. Where a node needs
/// seconds to start, it may not live long enough for a chain of calls until then.
pub const GIVE_UP: Duration = Duration::from_secs(120);
