//! A host's session with one node: the handshake, incoming frames and draining.

use std::{sync::Arc, time::Duration};

use callboard_proto::host::v1::{
    ConnectRequest, ConnectResponse, Credit, Decline, Drain, Hello, HostFrame, NodeFrame, Pong,
    Register, TurnRun, Welcome, host_frame::Frame, host_service_client::HostServiceClient,
    node_frame,
};
use prost::Message;
use tokio::{
    sync::oneshot,
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tonic::{Status, Streaming};

use super::{
    Config, ExecutionEvent,
    cluster::{Cluster, Connector},
    executor::Executor,
    protocol,
};
use crate::{
    Code, Error,
    raw::{Channel, MESSAGE_BYTES_MAX, send_buffer::SendBuffer, system_name},
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often turns are checked for timeouts. They share one timer, because most finish long before they need one.
const SWEEP_INTERVAL: Duration = Duration::from_millis(25);
/// The reasons with which a node rejects a host. Reconnecting alone does not fix them.
const REJECTIONS: [&str; 3] = ["PROTOCOL_VERSION", "UNAUTHENTICATED", "PERMISSION_DENIED"];

/// Why the host needs a new session.
pub(super) enum SessionEnd {
    Lost(Error),
    Rejected(Error),
}

impl SessionEnd {
    pub(super) fn lost(why: &str) -> Self {
        Self::Lost(Error::connection_lost(why))
    }
}

impl From<Status> for SessionEnd {
    fn from(status: Status) -> Self {
        let error = Error::from(status);
        if error.is_platform(&REJECTIONS) { Self::Rejected(error) } else { Self::Lost(error) }
    }
}

impl SendBuffer<HostFrame> {
    pub(super) fn send(&self, frame: Frame) {
        let frame = HostFrame { frame: Some(frame) };
        let bytes = frame.encoded_len();
        self.push(frame, bytes);
    }
}

/// Closes the request stream on drop. Otherwise the stream would keep its connection open.
struct Outgoing(Arc<SendBuffer<HostFrame>>);

impl Drop for Outgoing {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A stream on which the node has sent its Welcome.
struct Handshake {
    outgoing: Outgoing,
    incoming: Streaming<ConnectResponse>,
    welcome: Welcome,
    /// The frames that arrived in the same message as the Welcome.
    frames: Vec<NodeFrame>,
    credits: u32,
}

/// Runs one session. Reports its end, or the node's announcement of a shutdown if that comes first.
pub(super) async fn run(
    cluster: Arc<Cluster>,
    connector: Arc<Connector>,
    report: oneshot::Sender<SessionEnd>,
) {
    let opening = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake(&cluster, &connector)));
    let opened = connector.stop.run_until_cancelled(opening).await.and_then(Result::ok);
    match opened.unwrap_or_else(|| Err(SessionEnd::lost("the node did not answer in time"))) {
        Err(end) => drop(report.send(end)),
        Ok(Handshake { outgoing, incoming, welcome, frames, credits }) => {
            let mut session = Session {
                executor: Executor::new(cluster.config.clone(), outgoing.0.clone(), &welcome),
                unregistered: cluster.config.registrations.len(),
                cluster,
                connector,
                outgoing,
                credits,
                is_strict: welcome.strict_limit,
                phase: Phase::Serving,
                report: Some(report),
            };
            if session.is_strict {
                session.cluster.strict_limit.lock().add(&session.executor);
            }
            let end = session.serve(frames, incoming).await.err();
            session.report(end.unwrap_or_else(|| SessionEnd::lost("the node closed the session")));
        }
    }
}

async fn handshake(cluster: &Arc<Cluster>, connector: &Connector) -> Result<Handshake, SessionEnd> {
    let config = &cluster.config;
    let channel = config.dialer.dial(&connector.address).map_err(SessionEnd::Lost)?;
    let authorization = config.dialer.authorization().map_err(SessionEnd::Rejected)?;
    let mut client = HostServiceClient::new(Channel::new(channel, authorization))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let outgoing = Outgoing(SendBuffer::new());
    let credits = cluster.initial_credits();
    outgoing.0.send(Frame::Hello(hello(config, credits)));
    let requests = outgoing.0.clone().messages(|frames| ConnectRequest { frames });
    let mut incoming = client.connect(requests).await?.into_inner();
    let mut frames = incoming.message().await?.unwrap_or_default().frames.into_iter();
    let Some(node_frame::Frame::Welcome(welcome)) = frames.next().and_then(|first| first.frame)
    else {
        return Err(SessionEnd::lost("the node did not begin with Welcome"));
    };
    protocol::check(&config.registrations, &welcome).map_err(SessionEnd::Rejected)?;
    if !cluster.welcomed(connector, &welcome) {
        return Err(SessionEnd::lost("another session already serves this node"));
    }
    for (register_id, registration) in (1..).zip(&config.registrations) {
        outgoing.0.send(Frame::Register(Register {
            register_id,
            system: system_name(&registration.system).to_owned(),
            types: registration.types.clone(),
            descriptor_set: registration.descriptor_set.clone(),
        }));
    }
    Ok(Handshake { outgoing, incoming, welcome, frames: frames.collect(), credits })
}

fn hello(config: &Config, credits: u32) -> Hello {
    let options = &config.options;
    let mut labels = options.labels.clone();
    labels.extend(options.version.clone().map(|version| ("version".to_owned(), version)));
    Hello {
        protocol_major: protocol::MAJOR,
        protocol_minor: protocol::MINOR,
        sdk_name: options.sdk_name.clone(),
        sdk_version: env!("CARGO_PKG_VERSION").to_owned(),
        runtime: options.runtime.clone(),
        instance_id: config.instance_id.clone(),
        labels,
        credits,
        state_cache_bytes: 0,
        conditional_turns: true,
    }
}

#[derive(PartialEq)]
enum Phase {
    Serving,
    /// The host has sent Drain.
    Draining,
    /// The node has confirmed that it sends no more turns.
    Drained,
}

struct Session {
    cluster: Arc<Cluster>,
    connector: Arc<Connector>,
    outgoing: Outgoing,
    executor: Arc<Executor>,
    /// The number of Register frames that the node has not confirmed.
    unregistered: usize,
    credits: u32,
    /// True if the session has the host's whole limit as credits, and declines the runs that would exceed it.
    is_strict: bool,
    phase: Phase,
    report: Option<oneshot::Sender<SessionEnd>>,
}

impl Session {
    async fn serve(
        &mut self,
        first: Vec<NodeFrame>,
        mut incoming: Streaming<ConnectResponse>,
    ) -> Result<(), SessionEnd> {
        self.receive(first)?;
        let mut share = self.cluster.share.subscribe();
        share.mark_changed();
        let mut sweep = interval(SWEEP_INTERVAL);
        sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let stop = self.connector.stop.clone().cancelled_owned();
        let draining = self.cluster.draining.clone().cancelled_owned();
        let mut may_close = false;
        let drain_deadline = sleep(Duration::ZERO);
        tokio::pin!(stop, draining, drain_deadline);
        loop {
            let serving = self.phase == Phase::Serving;
            let idle = self.executor.turn_count() == 0;
            if idle && may_close && self.phase == Phase::Drained {
                // The node closes its side once it has read the last results.
                self.outgoing.0.close();
            }
            tokio::select! {
                message = incoming.message() => match message? {
                    Some(message) => self.receive(message.frames)?,
                    None => return Ok(()),
                },
                _ = sweep.tick(), if !idle => self.executor.sweep(),
                Ok(()) = share.changed(), if serving => self.set_credits(*share.borrow()),
                () = &mut draining, if serving => self.begin_drain(),
                () = &mut stop, if !may_close => {
                    may_close = true;
                    self.begin_drain();
                    drain_deadline.set(sleep(self.cluster.config.options.drain_timeout));
                }
                () = &mut drain_deadline, if may_close => {
                    let node = &self.connector.address;
                    tracing::warn!(node, "drain timed out; unfinished turns will run on another host");
                    return Ok(());
                }
            }
        }
    }

    fn begin_drain(&mut self) {
        if self.phase == Phase::Serving {
            self.phase = Phase::Draining;
            self.outgoing.0.send(Frame::Drain(Drain { permanent: false }));
        }
    }

    fn receive(&mut self, frames: Vec<NodeFrame>) -> Result<(), SessionEnd> {
        use node_frame::Frame as Node;
        // Frames of newer protocol versions decode as `None`.
        for frame in frames.into_iter().filter_map(|frame| frame.frame) {
            match frame {
                Node::Run(run) => self.on_run(run),
                Node::CallResult(result) => {
                    self.executor.with_turn(result.turn_id, |turn| turn.complete_call(result));
                }
                Node::Cancel(cancel) => {
                    self.executor.with_turn(cancel.turn_id, |turn| turn.cancel());
                }
                Node::Window(window) => {
                    self.executor
                        .with_turn(window.turn_id, |turn| turn.extend_window(window.bytes));
                }
                Node::WorkflowResponse(response) => {
                    self.executor.with_turn(response.turn_id, |turn| {
                        turn.push_event(ExecutionEvent::Response(Box::new(response)));
                    });
                }
                Node::IdleCheck(check) => {
                    let event = match check.quick {
                        true => ExecutionEvent::QuickCheck(check.number),
                        false => ExecutionEvent::IdleCheck(check.number),
                    };
                    self.executor.with_turn(check.turn_id, |turn| turn.push_event(event));
                }
                Node::StepUpdateResult(result) => self.cluster.config.updates.complete(*result),
                Node::Ping(ping) => self.outgoing.0.send(Frame::Pong(Pong { nonce: ping.nonce })),
                Node::Registered(registered) => {
                    self.registered(registered.error.map(Into::into))?;
                }
                Node::Drained(_) if self.phase == Phase::Draining => self.phase = Phase::Drained,
                Node::Draining(_) => self.report(SessionEnd::lost("the node is shutting down")),
                Node::Topology(topology) => self.cluster.update(topology),
                Node::Welcome(_) | Node::Deactivated(_) | Node::Drained(_) => {}
            }
        }
        Ok(())
    }

    fn on_run(&self, run: TurnRun) {
        // All sessions run on one thread, so no other run is admitted before this one is counted.
        let limit = self.cluster.config.options.credits;
        if self.is_strict && !self.cluster.strict_limit.lock().admit(limit) {
            let turn_ids = run.turns.iter().map(|turn| turn.turn_id).collect();
            self.outgoing.0.send(Frame::Decline(Decline { turn_ids }));
        } else {
            self.executor.enqueue(run);
        }
    }

    fn registered(&mut self, error: Option<Error>) -> Result<(), SessionEnd> {
        match error {
            // For example, the cluster has no leader at the moment.
            Some(error) if error.code() == Code::Unavailable => {
                return Err(SessionEnd::Lost(error));
            }
            Some(error) => return Err(SessionEnd::Rejected(error)),
            None => {}
        }
        if self.unregistered == 1 && self.report.is_some() {
            self.cluster.registered(&self.connector);
            self.cluster.config.updates.add_session(&self.executor.link);
        }
        self.unregistered = self.unregistered.saturating_sub(1);
        Ok(())
    }

    fn set_credits(&mut self, share: u32) {
        let turns = if self.is_strict { self.cluster.config.options.credits } else { share };
        if turns != self.credits && self.report.is_some() {
            self.credits = turns;
            self.outgoing.0.send(Frame::Credit(Credit { turns }));
        }
    }

    fn report(&mut self, end: SessionEnd) {
        if let Some(report) = self.report.take() {
            let _ = report.send(end);
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Close first: a Cancelled result would end a call that the node should retry on another host.
        self.outgoing.0.close();
        self.cluster.config.updates.remove_session(&self.executor.link);
        self.executor.cancel_all();
    }
}
