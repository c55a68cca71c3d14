//! Renews this node's lease. The renewals also serve as the node's heartbeat.
//!
//! The node sends a renewal to the leader a few times a second, whether or not the previous one got a response. On the
//! leader itself, a renewal takes the same path without the network.
//!
//! The lease is measured from the time at which a confirmed renewal was *sent*. It takes effect only once the log index
//! in the confirmation has been applied locally and published in the cluster view. Otherwise a node could keep serving
//! shards without having seen that they were reassigned.

use std::{convert::Infallible, future::Future};

use callboard_proto::peer::v1::{RenewLeaseRequest, RenewLeaseResponse};
use callboard_types::{Lease, Millis, NodeId, NodeState, Tick, clock::wall_micros};
use futures::{StreamExt, stream::FuturesUnordered};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::{sync::watch, time::MissedTickBehavior};

use crate::{
    Fatal, Options,
    confirm::Confirmer,
    lease::{
        Grant, Holder, MemberStatus,
        time::{OffsetEstimator, RoundTrips, TimeEstimate},
    },
    metrics,
    propose::Proposer,
    schedules::time_zones,
};

/// The maximum number of renewals in flight. At four renewals per second, the limit is reached only when the oldest
/// renewal is already too old to extend the lease.
const IN_FLIGHT_MAX: usize = 16;
/// How far the system clock may differ from the cluster time before a warning is logged, in milliseconds.
const CLOCK_OFFSET_WARN_MS: i64 = 1_000;
/// The pause between renewal attempts at startup, on a node that is the cluster's only voter.
const STARTUP_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(1);

/// Renews the lease of one incarnation of this node.
pub(crate) struct Renewals {
    node: NodeId,
    incarnation: u64,
    lease: Lease,
    options: Options,
    proposer: Proposer,
    confirmer: Confirmer,
    fatal: watch::Sender<Option<Fatal>>,
    holder: Holder,
    estimator: OffsetEstimator,
    trips: RoundTrips,
    clock_is_wrong: bool,
}

/// The result of one renewal.
struct RenewalResult {
    number: u64,
    sent_at: Tick,
    response: Option<RenewLeaseResponse>,
}

impl Renewals {
    pub(crate) fn new(
        incarnation: u64,
        lease: Lease,
        options: Options,
        proposer: Proposer,
        confirmer: Confirmer,
        fatal: watch::Sender<Option<Fatal>>,
    ) -> Self {
        let node = NodeId(*proposer.raft.node_id());
        let holder = Holder::new(options.timings());
        let estimator = OffsetEstimator::default();
        let trips = RoundTrips::default();
        Self {
            node,
            incarnation,
            lease,
            options,
            proposer,
            confirmer,
            fatal,
            holder,
            estimator,
            trips,
            clock_is_wrong: false,
        }
    }

    /// Renews until the lease is valid. A node that is the cluster's only voter calls this as the last step before it
    /// is ready.
    pub(crate) async fn renew_until_valid(&mut self) -> Result<(), Fatal> {
        loop {
            let result = self.send().await;
            self.on_result(&result)?;
            if self.lease.is_valid_at(Tick::now()) {
                return Ok(());
            }
            tokio::time::sleep(STARTUP_RETRY_PAUSE).await;
        }
    }

    /// Renews the lease periodically until this incarnation ends.
    pub(crate) async fn run(mut self) -> Result<(), Infallible> {
        let mut ticks = tokio::time::interval(self.options.renewal);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut in_flight = FuturesUnordered::new();
        let mut metrics = self.proposer.raft.metrics();
        let mut leader = None;
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    if in_flight.len() >= IN_FLIGHT_MAX {
                        // Give up on the renewals in flight: the leader that they were sent to no longer responds.
                        in_flight.clear();
                        self.trips.record_failure();
                    }
                    in_flight.push(self.send());
                }
                Some(result) = in_flight.next(), if !in_flight.is_empty() => {
                    match self.on_result(&result) {
                        // Renew again at once, so that the leader learns the round-trip time that was just measured.
                        Ok(true) => ticks.reset_immediately(),
                        Ok(false) => {}
                        Err(fatal) => {
                            self.fail(fatal);
                            return Ok(());
                        }
                    }
                }
                changed = metrics.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    self.on_applied();
                    let current = metrics.borrow_watched().current_leader;
                    // A new leader waits for a renewal from every node, so send one at once.
                    if current != std::mem::replace(&mut leader, current) && current.is_some() {
                        ticks.reset_immediately();
                    }
                }
            }
        }
    }

    /// Revokes the lease and reports a fatal error, which shuts the node down.
    fn fail(&self, fatal: Fatal) {
        self.lease.revoke();
        if !matches!(fatal, Fatal::Removed(_)) {
            tracing::error!(%fatal, "lease revoked after a fatal error; shutting down");
        }
        self.fatal.send_if_modified(|told| {
            let first = told.is_none();
            told.get_or_insert(fatal);
            first
        });
    }

    /// Sends one renewal to the current leader.
    fn send(&mut self) -> impl Future<Output = RenewalResult> + Send + use<> {
        let sent_at = Tick::now();
        let number = self.holder.record_sent(sent_at);
        let node = self.node;
        let timeout = self.options.lease;
        let proposer = self.proposer.clone();
        let confirmer = self.confirmer.clone();
        let store = self.options.store.as_ref();
        let request = RenewLeaseRequest {
            envelope: None,
            incarnation: self.incarnation,
            view_version: proposer.publisher.current().version,
            version: self.options.version.clone(),
            time_zones: time_zones(),
            wall_us: wall_micros(),
            trip_us: self.trips.fastest(),
            store_failure: store.and_then(|store| store.health().failure).unwrap_or_default(),
        };
        async move {
            let answer = match proposer.leader() {
                None => None,
                Some((leader, _)) if leader == node.0 => Some(confirmer.renew(node, request).await),
                Some((leader, address)) => {
                    let envelope = Some(proposer.peers.envelope(leader));
                    let request = RenewLeaseRequest { envelope, ..request };
                    let response = proposer.peers.renew(leader, &address, request, timeout).await;
                    let response = response.inspect_err(
                        |error| tracing::debug!(%error, leader, "lease renewal request failed"),
                    );
                    response.ok()
                }
            };
            RenewalResult { number, sent_at, response: answer }
        }
    }

    /// Processes the result of a renewal. Returns true if it gave the first round-trip measurement to this leader.
    fn on_result(&mut self, result: &RenewalResult) -> Result<bool, Fatal> {
        let answer = result.response.unwrap_or_default();
        if answer.removed {
            return Err(Fatal::Removed(self.node));
        }
        if answer.superseded {
            return Err(Fatal::Failed(format!(
                "another process was started as node {}, so this process must stop: the data directory was copied, \
                 or two processes were given the same directory. Give each node its own data directory",
                self.node
            )));
        }
        let now = Tick::now();
        let took = now.micros_since(result.sent_at);
        metrics::renewal(answer.confirmed, took);
        let mut is_first = false;
        if answer.confirmed {
            is_first = self.trips.record_reply(answer.leader_id, took);
            self.set_clock(&answer, result.sent_at, now);
        } else {
            self.trips.record_failure();
        }
        // The system clock may be wrong, so the node does not serve until it has received the cluster time.
        if answer.confirmed && self.lease.clock().is_set() {
            let grant = self.holder.on_confirmed(result.number, answer.applied_at_least);
            self.grant(grant);
            self.on_applied();
        } else {
            self.holder.on_rejected(result.number);
        }
        Ok(is_first)
    }

    /// Updates the cluster clock from the leader's reply, and logs when the system clock starts or stops differing from it.
    fn set_clock(&mut self, answer: &RenewLeaseResponse, sent: Tick, arrived: Tick) {
        let clock = self.lease.clock();
        let time = TimeEstimate { time_us: answer.time_us, error_us: answer.time_error_us.max(0) };
        let leader_offset = self.estimator.record_reply(time, sent, arrived);
        // Leaders of older versions do not send the time. Until a leader does, this node uses its system clock, as
        // those versions do.
        let system_offset = || TimeEstimate {
            time_us: wall_micros().saturating_sub(arrived.micros()),
            error_us: 0,
        };
        if let Some(offset) = leader_offset.or_else(|| (answer.time_us == 0).then(system_offset)) {
            clock.set(offset.time_us, offset.error_us);
        }
        if !clock.is_set() {
            return;
        }
        let ahead = Millis::now().0 - clock.now().0;
        metrics::clock(ahead, clock.error_us());
        let is_skewed = ahead.abs() > CLOCK_OFFSET_WARN_MS;
        if is_skewed != std::mem::replace(&mut self.clock_is_wrong, is_skewed) {
            if is_skewed {
                tracing::warn!(
                    ahead_ms = ahead,
                    "this machine's clock differs from the clocks of most nodes; using the cluster time instead"
                );
            } else {
                tracing::info!("this machine's clock matches the cluster time again");
            }
        }
    }

    /// Passes the applied log index and this node's membership status to the lease holder.
    fn on_applied(&mut self) {
        // Read the applied index from the Raft metrics, which advance only after the view is published. The index in
        // the state advances earlier, so it could extend the lease while the view is out of date.
        let index = {
            let metrics = self.proposer.raft.metrics();
            let applied = metrics.borrow_watched().last_applied;
            applied.map_or(0, |log_id| log_id.index)
        };
        let status = {
            let state = self.proposer.replicated.read();
            let member = state.machine.member(self.node);
            let serves = |member: &crate::machine::Member| {
                member.incarnation() == self.incarnation && member.state() != NodeState::Down
            };
            if member.is_some_and(serves) { MemberStatus::Member } else { MemberStatus::Inactive }
        };
        let grant = self.holder.applied(index, status);
        self.grant(grant);
    }

    fn grant(&self, grant: Grant) {
        match grant {
            Grant::Unchanged => {}
            // The current view already includes the log index that this grant waited for, because the view is published
            // before the applied index advances.
            Grant::Extend(end) => {
                let version = self.proposer.publisher.current().version;
                self.lease.grant(end, Tick::now(), version);
            }
            Grant::Revoke => {
                tracing::warn!(
                    "the cluster removed this node or marked it as down, and reassigned its shards; revoking the lease"
                );
                self.lease.revoke();
            }
        }
    }
}
