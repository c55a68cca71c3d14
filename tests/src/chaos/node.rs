//! A node of a chaos run, with its process, disk, clock and network namespace.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::{Error, clock::Clock, disk::Disk, process::Process};
use crate::net::{self, Namespace, Port};

/// The timeout for a node's graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(40);

/// The number of spare nodes that can join during a run.
pub const SPARE: u8 = 2;

/// The TCP port of a node's gateway.
pub const GATEWAY: u16 = 7070;
const ADMIN: u16 = 7071;
const PEER: u16 = 7072;

/// The settings that all nodes of a run share.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The `callboard` binary.
    pub bin: PathBuf,
    /// The run's directory.
    pub folder: PathBuf,
    /// The preloaded library that offsets the clock.
    pub clock: PathBuf,
    /// The store URL. Empty for SQLite in the node's directory.
    pub store: String,
    /// The number of nodes that bootstrap the cluster, or 0 for a single node.
    pub bootstrap: u8,
    /// True to use disks that support power cuts.
    pub power_cuts: bool,
    /// The planted bug, if any.
    pub planted: Option<String>,
}

/// A node.
#[derive(Debug)]
pub struct Node {
    /// The node's switch port.
    pub port: Port,
    setup: Setup,
    namespace: Namespace,
    disk: Disk,
    clock: Clock,
    process: Process,
    /// True if the node joins an existing cluster instead of bootstrapping one.
    joins: bool,
}

/// Returns the gateway address of the node at a port.
#[must_use]
pub fn gateway(port: Port) -> String {
    format!("{}:{GATEWAY}", net::address(port))
}

/// Returns the admin address of the node at a port.
#[must_use]
pub fn admin(port: Port) -> String {
    format!("{}:{ADMIN}", net::address(port))
}

impl Node {
    /// Creates a node with a new disk, without starting it.
    ///
    /// # Errors
    /// Fails if the disk cannot be mounted.
    pub fn create(port: Port, setup: &Setup, namespace: Namespace) -> Result<Self, Error> {
        let disk = setup.folder.join(format!("node-{port}"));
        let disk = Disk::create(&disk, setup.power_cuts)?;
        let clock = Clock::create(&setup.clock, &setup.folder.join(format!("node-{port}.clock")))?;
        let log = setup.folder.join(format!("node-{port}.log"));
        let process = Process::new(&format!("node {port}"), &log);
        Ok(Self { port, setup: setup.clone(), namespace, disk, clock, process, joins: false })
    }

    /// Returns the node's gateway address.
    #[must_use]
    pub fn gateway(&self) -> String {
        gateway(self.port)
    }

    /// Starts the node unless it is already running. Does not wait until it serves.
    ///
    /// # Errors
    /// Fails if the process cannot be spawned.
    pub fn start(&mut self) -> Result<(), Error> {
        let setup = &self.setup;
        let ip = net::address(self.port);
        let mut command = Command::new(&setup.bin);
        command
            .arg("serve")
            .arg("--insecure")
            .args(["--listen", &self.gateway(), "--admin", &admin(self.port)])
            .arg("--data")
            .arg(self.disk.path().join("data"));
        let mut set = |key: &str, value: String| {
            command.arg("--set").arg(format!("{key}={value}"));
        };
        if setup.bootstrap > 0 {
            let expected = if self.joins { 0 } else { setup.bootstrap };
            let last = if self.joins { setup.bootstrap + SPARE } else { setup.bootstrap };
            let peers = (1..=last)
                .filter(|port| !self.joins || *port != self.port)
                .map(|port| format!("{}:{PEER}", net::address(port)))
                .collect::<Vec<_>>();
            set("listen.peer", format!("{ip}:{PEER}"));
            set("cluster.peers", peers.join(","));
            set("cluster.bootstrap_expect", expected.to_string());
            set("cluster.secret", "the secret of the chaos test, long enough".into());
            set("store.url", setup.store.clone());
        }
        if let Some(planted) = &setup.planted {
            command.env("CALLBOARD_PLANTED", planted);
        }
        self.clock.apply_to(&mut command);
        self.namespace.confine(&mut command);
        self.process.start(command)
    }

    /// Makes the node join an existing cluster when it starts, instead of bootstrapping one.
    pub fn joins(&mut self) {
        self.joins = true;
    }

    /// Returns the node's process.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Sends SIGTERM to the node. Returns true if it shut down gracefully.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent.
    pub async fn shut_down(&mut self) -> Result<bool, Error> {
        self.process.stop(libc::SIGTERM, SHUTDOWN_TIMEOUT).await
    }

    /// Returns the node's wall clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Sets the binary for later starts.
    pub fn set_bin(&mut self, bin: &Path) {
        self.setup.bin = bin.into();
    }

    /// Returns the node's disk.
    #[must_use]
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Deletes the node's data, to simulate a new machine.
    ///
    /// # Errors
    /// Fails if the data directory cannot be removed.
    pub fn wipe_disk(&self) -> Result<(), Error> {
        let data = self.disk.path().join("data");
        if data.exists() {
            fs::remove_dir_all(data).map_err(Error::io("wiping a disk"))?;
        }
        Ok(())
    }
}
