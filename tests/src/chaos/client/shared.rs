//! The state that all clients of a run share: connections to the nodes, the history, and counters.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use callboard_proto::{gateway::v1::GetStateRequest, types::v1::ActorId};
use callboard_types::CallError;
use rand::{RngExt, rngs::StdRng};

use crate::{
    chaos::{Error, Options, history::Recorder, node},
    connection::Connection,
    net::Port,
};

/// The delay before a state read is retried on another node.
const READ_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The state that all clients of a run share.
pub struct Shared {
    pub(super) connections: Vec<(Port, Connection)>,
    /// A bit set of the node ports that clients may currently use.
    usable: AtomicU64,
    pub(super) recorder: Arc<Recorder>,
    next_call: AtomicU64,
    /// The last observed value of each register, so that swaps often succeed.
    registers: Mutex<HashMap<String, u64>>,
    /// The number of calls that have received a final reply.
    pub answered: AtomicU64,
    /// Set to stop the clients from making new calls.
    pub stopping: AtomicBool,
    pub(super) pause: Duration,
    /// The percentage of calls that trigger side effects.
    pub side_effect_percent: u32,
    pub(super) counters_only: bool,
}

impl Shared {
    /// Creates the shared state, with a connection to the node at each port.
    ///
    /// # Errors
    /// Fails if an address is invalid.
    pub fn new(options: &Options, ports: &[Port], recorder: Arc<Recorder>) -> Result<Self, Error> {
        let connection =
            |port: &Port| Ok::<_, Error>((*port, Connection::new(&node::gateway(*port))?));
        Ok(Self {
            connections: ports.iter().map(connection).collect::<Result<_, _>>()?,
            usable: AtomicU64::new(0),
            recorder,
            next_call: AtomicU64::new(1),
            registers: Mutex::new(HashMap::new()),
            answered: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            pause: Duration::from_secs(1) * options.clients / options.rate.max(1),
            side_effect_percent: options.side_effect_percent,
            counters_only: options.counters_only,
        })
    }

    /// Returns the history recorder.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns the port of a random usable node.
    pub fn pick_port(&self, random: &mut StdRng) -> Option<Port> {
        self.pick(random).map(|(port, _)| port)
    }

    /// Returns a unique call number.
    pub fn next_call(&self) -> u64 {
        self.next_call.fetch_add(1, Ordering::Relaxed)
    }

    /// Marks a node as usable or unusable for clients.
    pub fn use_node(&self, port: Port, usable: bool) {
        if usable {
            self.usable.fetch_or(1 << port, Ordering::Relaxed);
        } else {
            self.usable.fetch_and(!(1 << port), Ordering::Relaxed);
        }
    }

    /// Returns the connection to a node.
    #[must_use]
    pub fn connection(&self, port: Port) -> Option<&Connection> {
        self.connections.iter().find(|(at, _)| *at == port).map(|(_, connection)| connection)
    }

    /// Returns the connection to a node, if clients may currently use that node.
    #[must_use]
    pub fn usable_connection(&self, port: Port) -> Option<&Connection> {
        let usable = self.usable.load(Ordering::Relaxed) >> port & 1 == 1;
        self.connection(port).filter(|_| usable)
    }

    /// Reads an actor's committed state, trying each usable node in turn.
    ///
    /// # Errors
    /// Fails if no node responds before the deadline.
    pub async fn read(&self, actor: ActorId, give_up: Instant) -> Result<Bytes, Error> {
        let mut last = "no node was available".to_owned();
        for (port, _) in self.connections.iter().cycle() {
            if crate::now() > give_up {
                break;
            }
            if let Some(connection) = self.usable_connection(*port) {
                match state_of(connection, actor.clone()).await {
                    Ok(data) => return Ok(data),
                    Err(error) => last = error.to_string(),
                }
            }
            tokio::time::sleep(READ_RETRY_DELAY).await;
        }
        let kind = &actor.r#type;
        let key = &actor.key;
        Err(Error::failed(format!("failed to read the final state of {kind}/{key}: {last}")))
    }

    pub(super) fn pick(&self, random: &mut StdRng) -> Option<(Port, Connection)> {
        let usable = self.usable.load(Ordering::Relaxed);
        let connections = self.connections.iter().filter(|(port, _)| usable >> port & 1 == 1);
        let connections: Vec<_> = connections.collect();
        let index = random.random_range(0..connections.len().max(1));
        connections.get(index).map(|(port, connection)| (*port, connection.clone()))
    }

    pub(super) fn expected(&self, actor: &str) -> u64 {
        let registers = self.registers.lock().unwrap_or_else(PoisonError::into_inner);
        registers.get(actor).copied().unwrap_or(0)
    }

    pub(super) fn remember(&self, actor: &str, value: u64) {
        let mut registers = self.registers.lock().unwrap_or_else(PoisonError::into_inner);
        registers.insert(actor.to_owned(), value);
    }
}

/// Reads an actor's committed state from a node. Returns empty bytes if the actor does not exist.
pub(super) async fn state_of(connection: &Connection, actor: ActorId) -> Result<Bytes, CallError> {
    match connection
        .get_state(GetStateRequest { actor: Some(actor), as_json: false, as_json_text: false })
        .await
    {
        Ok(response) => Ok(response.state.unwrap_or_default().data),
        Err(error) if error.reason() == "UNKNOWN_ACTOR" => Ok(Bytes::new()),
        Err(error) => Err(error),
    }
}
