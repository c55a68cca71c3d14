//! The intervals and batch sizes of the simulated control plane. Times are in microseconds.

/// How often a node acts, and how much it does at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pacing {
    /// The interval between the leader's heartbeats.
    pub(crate) heartbeat: u64,
    /// The interval between a node's lease renewals.
    pub(crate) renewal: u64,
    /// The interval at which pending commands are proposed.
    pub(crate) propose: u64,
    /// The interval at which a leader plans shard moves.
    pub(crate) plan: u64,
    /// The maximum number of concurrent shard moves.
    pub(crate) moves: usize,
    /// True to send messages as the server does: renewals are spread over time and share quorum rounds, and the
    /// leader announces commits immediately.
    pub(crate) server_traffic: bool,
}

impl Pacing {
    /// Slow moves, so that faults often interrupt the moves of a small cluster. The corpus depends on these values.
    pub(crate) const SMALL: Self = Self {
        heartbeat: 100_000,
        renewal: 250_000,
        propose: 200_000,
        plan: 300_000,
        moves: 2,
        server_traffic: false,
    };

    /// The server's defaults, rounded up to whole ticks.
    pub(crate) const SERVER: Self = Self {
        heartbeat: 150_000,
        renewal: 400_000,
        propose: 50_000,
        plan: 50_000,
        moves: 64,
        server_traffic: true,
    };
}
