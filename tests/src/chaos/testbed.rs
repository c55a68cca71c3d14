//! The processes of a run. Each has its own network namespace, and one switch connects them all.

use std::{path::Path, process::Command, sync::Arc, time::Duration};

use tokio::sync::Mutex;

use super::{
    Error, HostCommand, Options, clock,
    database::Database,
    history::Recorder,
    node::{self, Node, Setup},
    plan::Kind,
    process::Process,
};
use crate::net::{Namespace, Port, Ports, Switch};

/// The database's switch port.
pub const DATABASE: Port = 20;

/// The first host's switch port.
pub const FIRST_HOST: Port = 30;

/// The switch port of this process, which runs the clients.
pub const CLIENTS: Port = 60;

/// The timeout for a host's graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// A host process.
#[derive(Debug)]
pub struct Host {
    /// The host's switch port.
    pub port: Port,
    command: HostCommand,
    servers: String,
    namespace: Namespace,
    process: Process,
}

impl Host {
    /// Starts the host, unless it is already running.
    ///
    /// # Errors
    /// Fails if the process cannot be spawned.
    pub fn start(&mut self) -> Result<(), Error> {
        let [program, arguments @ ..] = self.command.command.as_slice() else {
            return Err(Error::failed("a host has no command"));
        };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(&self.command.folder)
            .env("CALLBOARD_SERVER", &self.servers);
        self.namespace.confine(&mut command);
        self.process.start(command)
    }

    /// Kills the host with SIGKILL.
    ///
    /// # Errors
    /// Fails if the process does not exit.
    pub async fn kill(&mut self) -> Result<(), Error> {
        self.process.kill().await
    }

    /// Sends SIGTERM to the host. Returns true if it shut down gracefully.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent.
    pub async fn shut_down(&mut self) -> Result<bool, Error> {
        self.process.stop(libc::SIGTERM, SHUTDOWN_TIMEOUT).await
    }

    /// Returns the host's display name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.command.name
    }
}

/// The nodes, hosts, database and network of a run.
pub struct Testbed {
    /// The switch that connects all processes.
    pub switch: Switch,
    /// The database, unless there is only one node.
    pub database: Option<Mutex<Database>>,
    /// The nodes, ordered by port from 1. The last ones are spares that are not started initially.
    pub nodes: Vec<Mutex<Node>>,
    /// The number of nodes that are started initially.
    pub started: u8,
    /// The host processes.
    pub hosts: Vec<Mutex<Host>>,
    /// The history.
    pub recorder: Arc<Recorder>,
}

impl Testbed {
    /// Builds the network, and starts the database, the nodes and the hosts.
    ///
    /// # Errors
    /// Fails if any of them cannot start.
    pub async fn start(options: &Options, recorder: Arc<Recorder>) -> Result<Self, Error> {
        let ports = node_ports(options.nodes);
        let host_ports = (FIRST_HOST..).take(options.hosts.len());
        let mut parties = vec![(CLIENTS, Namespace::own()?)];
        for port in ports.iter().copied().chain(options.database.ports()).chain(host_ports) {
            parties.push((port, Namespace::create()?));
        }
        let switch = Switch::start(&parties, options.seed)?;
        let place = |port: Port| {
            let found = parties.iter().find(|(at, _)| *at == port);
            found
                .map(|(_, namespace)| namespace.clone())
                .ok_or_else(|| Error::failed(format!("no namespace is attached to port {port}")))
        };
        let cluster = options.nodes > 1;
        let database = match cluster {
            true => Some(Database::create(options, place).await?),
            false => None,
        };
        let clock = clock::build(&options.folder)?;
        let setup = |port| Setup {
            bin: options.node_bin.clone(),
            folder: options.folder.clone(),
            clock: clock.clone(),
            store: database.as_ref().map(|database| database.url(port)).unwrap_or_default(),
            bootstrap: if cluster { options.nodes } else { 0 },
            power_cuts: options.kinds.contains(&Kind::PowerCut),
            planted: options.planted.clone(),
        };
        let mut nodes = Vec::new();
        for port in &ports {
            let mut node = Node::create(*port, &setup(*port), place(*port)?)?;
            if *port <= options.nodes {
                node.start()?;
            }
            nodes.push(Mutex::new(node));
        }
        let servers: Vec<String> = ports.iter().map(|port| node::gateway(*port)).collect();
        let servers = servers[..usize::from(options.nodes)].join(",");
        let mut hosts = Vec::new();
        for (index, command) in (0..).zip(&options.hosts) {
            let port = FIRST_HOST + index;
            let mut host = Host {
                port,
                servers: servers.clone(),
                namespace: place(port)?,
                process: host_process(command, &options.folder),
                command: command.clone(),
            };
            host.start()?;
            hosts.push(Mutex::new(host));
        }
        let database = database.map(Mutex::new);
        Ok(Self { switch, database, nodes, started: options.nodes, hosts, recorder })
    }

    /// Returns the node at a port.
    ///
    /// # Errors
    /// Fails if the port has no node.
    pub fn node(&self, port: Port) -> Result<&Mutex<Node>, Error> {
        let index = usize::from(port).checked_sub(1);
        index
            .and_then(|index| self.nodes.get(index))
            .ok_or_else(|| Error::failed(format!("there is no node at port {port}")))
    }

    /// Returns the database.
    ///
    /// # Errors
    /// Fails in a single-node run, which has no database server.
    pub fn database(&self) -> Result<&Mutex<Database>, Error> {
        self.database
            .as_ref()
            .ok_or_else(|| Error::failed("a single-node run has no database server"))
    }

    /// Returns all ports that do not belong to a node.
    #[must_use]
    pub fn non_node_ports(&self) -> Ports {
        Ports::of(1..=self.nodes.len() as Port).others()
    }
}

fn host_process(command: &HostCommand, folder: &Path) -> Process {
    Process::new(&command.name, &folder.join(format!("host-{}.log", command.name)))
}

/// Returns the ports of all nodes of a run, including the spares.
#[must_use]
pub fn node_ports(nodes: u8) -> Vec<Port> {
    let spare = if nodes > 1 { node::SPARE } else { 0 };
    (1..=nodes + spare).collect()
}
