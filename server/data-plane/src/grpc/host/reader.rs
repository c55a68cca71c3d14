//! Handles the frames from a host: registrations, turn results, calls made by turns, credit updates and heartbeats.

use std::{collections::HashSet, sync::Arc};

use callboard_proto::host::v1::{
    ConnectRequest, Drained, HostFrame, NodeFrame, Ping, Register, Registered, TurnCall,
    TurnCallResult, TurnResult, WorkflowRequest, host_frame::Frame as FromHost, node_frame::Frame,
    turn_call_result,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, limits};
use tokio::time::MissedTickBehavior;
use tonic::Streaming;

use super::{
    Hosts, SessionEntry, TypeFilter, access::HostAccess, protocol_error, register::Registration,
    step_updates::StepUpdates,
};
use crate::{
    budget::MemoryCategory,
    call::StreamedMessage,
    grpc::convert,
    metrics,
    ports::Hosting,
    session::SessionLink,
    workers::{Message, SessionCall},
};

/// The reading half of a session. Dropping it notifies the workers that the session has ended.
pub(super) struct Reader {
    hosts: Hosts,
    auth: AuthContext,
    link: Arc<SessionLink>,
    filter: TypeFilter,
    /// The registered types, as (system, type).
    offered: HashSet<(String, String)>,
    /// The number of pings sent, and the number of the latest one that got a pong.
    pings: u64,
    pongs: u64,
    /// True if the host announced that it will not be replaced.
    permanent_drain: bool,
    step_updates: StepUpdates,
}

/// The frames of one message, grouped by worker.
#[derive(Default)]
struct FramesByWorker {
    results: Vec<Vec<TurnResult>>,
    calls: Vec<Vec<SessionCall>>,
    /// Streamed messages for all workers. They are not grouped because most sessions never send any.
    messages: Vec<StreamedMessage>,
    /// The requests of workflow functions, likewise.
    requests: Vec<(WorkflowRequest, Option<Box<CallError>>)>,
}

impl Reader {
    pub(super) fn new(
        hosts: Hosts,
        auth: AuthContext,
        link: Arc<SessionLink>,
        filter: TypeFilter,
    ) -> Self {
        let entry = SessionEntry {
            link: Arc::clone(&link),
            types: Vec::new(),
            excluded_types: Vec::new(),
            schemas: Arc::default(),
        };
        hosts.sessions.change(|sessions| drop(sessions.insert(link.id.0, entry.clone())));
        let offered = HashSet::new();
        Self {
            hosts,
            auth,
            link,
            filter,
            offered,
            pings: 0,
            pongs: 0,
            permanent_drain: false,
            step_updates: StepUpdates::default(),
        }
    }

    pub(super) async fn run(
        mut self,
        mut stream: Streaming<ConnectRequest>,
        early: Vec<HostFrame>,
    ) {
        if let Err(error) = self.take(early).await {
            return self.end(&error);
        }
        let mut ping = tokio::time::interval(self.hosts.ping);
        ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ping.reset();
        loop {
            let result = tokio::select! {
                message = stream.message() => match message {
                    Ok(Some(message)) => self.take(message.frames).await,
                    Ok(None) => return,
                    Err(status) => Err(protocol_error(status.message())),
                },
                Some(results) = self.step_updates.next_results() => {
                    self.link.send(results);
                    Ok(())
                }
                _ = ping.tick() => self.ping(),
            };
            if let Err(error) = result {
                return self.end(&error);
            }
            if self.link.is_closed() {
                return;
            }
        }
    }

    fn end(&self, error: &CallError) {
        tracing::warn!(session = %self.link.id, sdk = %self.link.info.sdk, %error, "session ended");
    }

    fn ping(&mut self) -> Result<(), CallError> {
        if self.pings > self.pongs + 1 {
            return Err(protocol_error("the host did not respond to two pings"));
        }
        self.pings += 1;
        self.send(Frame::Ping(Ping { nonce: self.pings }));
        Ok(())
    }

    fn send(&self, frame: Frame) {
        self.link.send(vec![NodeFrame { frame: Some(frame) }]);
    }

    /// Handles a batch of frames from the host. An error ends the session.
    async fn take(&mut self, frames: Vec<HostFrame>) -> Result<(), CallError> {
        let workers = self.hosts.router.workers().clone();
        let mut sorted = FramesByWorker::default();
        sorted.results.resize_with(workers.count(), Vec::new);
        sorted.calls.resize_with(workers.count(), Vec::new);
        let mut answered = 0;
        for frame in frames {
            match frame.frame {
                Some(FromHost::Result(result)) => {
                    answered += 1;
                    let worker = workers.of_turn(result.turn_id);
                    sorted.results[worker].push(result);
                }
                Some(FromHost::Call(call)) => {
                    // Send the results collected so far before this call. They belong to earlier turns, so the worker
                    // must see them first.
                    let worker = workers.of_turn(call.turn_id);
                    if let Some(call) = self.session_call(call) {
                        self.flush_results(worker, &mut sorted).await;
                        sorted.calls[worker].push(call);
                        self.flush_calls(worker, &mut sorted).await;
                    }
                }
                Some(FromHost::WorkflowRequest(request)) => {
                    let rejection = self.host_access().check_request(&request).err().map(Box::new);
                    sorted.requests.push((*request, rejection));
                }
                Some(FromHost::StepUpdate(update)) => {
                    self.step_updates.add(&self.hosts.router, &self.offered, *update).await?;
                }
                Some(FromHost::Register(register)) => self.register(register).await,
                Some(FromHost::Credit(credit)) => {
                    self.link.set_credits(credit.turns.min(limits::CREDITS_MAX));
                    workers.send_all(|| Message::CreditsChanged).await;
                }
                Some(FromHost::Pong(pong)) => {
                    self.pongs = self.pongs.max(pong.nonce.min(self.pings));
                }
                Some(FromHost::Drain(drain)) => {
                    self.permanent_drain = drain.permanent;
                    self.link.start_draining();
                    // Workers send no more turns to the session once they have processed this message.
                    self.sync_with_workers().await;
                    self.send(Frame::Drained(Drained {}));
                }
                Some(FromHost::Hello(_)) => {
                    return Err(protocol_error("a host may send Hello only once"));
                }
                Some(FromHost::StateMissing(_)) => {
                    let text = "the host sent StateMissing, but the node sent no state token";
                    return Err(protocol_error(text));
                }
                Some(FromHost::Message(message)) => {
                    sorted
                        .messages
                        .push(convert::streamed_message(message, self.hosts.router.budget()));
                }
                Some(FromHost::Alive(alive)) => self.alive(&alive.turn_ids).await,
                Some(FromHost::Decline(decline)) => self.declined(&decline.turn_ids).await,
                // A frame of a later minor version.
                None => {}
            }
        }
        self.link.release(answered);
        // The results have freed credits, so wake the workers that are waiting for credit. A single worker needs no
        // wake-up, because it checks for credit when it receives the results.
        if answered > 0 && workers.count() > 1 && self.link.was_starved() {
            workers.send_all(|| Message::CreditsChanged).await;
        }
        for worker in 0..workers.count() {
            self.flush_results(worker, &mut sorted).await;
        }
        Ok(())
    }

    async fn declined(&self, turn_ids: &[u64]) {
        let Some(&turn_id) = turn_ids.first() else { return };
        // Pause first, or a worker would use the released credits at once.
        self.link.pause_after_decline(0);
        self.link.release(u32::try_from(turn_ids.len()).unwrap_or(u32::MAX));
        let workers = self.hosts.router.workers();
        let session = Arc::clone(&self.link);
        workers.send(workers.of_turn(turn_id), Message::Declined { session, turn_id }).await;
    }

    async fn alive(&self, turn_ids: &[u64]) {
        let workers = self.hosts.router.workers();
        let mut sorted = vec![Vec::new(); workers.count()];
        for turn_id in turn_ids {
            sorted[workers.of_turn(*turn_id)].push(*turn_id);
        }
        for (worker, turns) in sorted.into_iter().enumerate().filter(|(_, turns)| !turns.is_empty())
        {
            workers.send(worker, Message::Heartbeat { session: self.link.id, turns }).await;
        }
    }

    async fn flush_results(&self, worker: usize, sorted: &mut FramesByWorker) {
        // A turn's messages and requests come before its result.
        let workers = self.hosts.router.workers();
        let for_worker =
            sorted.messages.extract_if(.., |one| workers.of_turn(one.turn_id) == worker);
        let messages: Vec<StreamedMessage> = for_worker.collect();
        if !messages.is_empty() {
            let session = Arc::clone(&self.link);
            workers.send(worker, Message::Yielded { session, messages }).await;
        }
        let for_worker =
            sorted.requests.extract_if(.., |it| workers.of_turn(it.0.turn_id) == worker);
        let requests: Vec<_> = for_worker.collect();
        if !requests.is_empty() {
            let session = self.link.id;
            workers.send(worker, Message::WorkflowRequests { session, requests }).await;
        }
        let results = std::mem::take(&mut sorted.results[worker]);
        if results.is_empty() {
            return;
        }
        let now = self.hosts.router.clock().now();
        let budget = self.hosts.router.budget();
        let results = results.into_iter().map(|result| {
            let turn_id = result.turn_id;
            let mut end = convert::turn_completion(result, now);
            if let Some(Ok(flow)) = &end.workflow
                && let Err(error) = self.host_access().check_all(flow)
            {
                end.workflow = Some(Err(error));
            }
            if let Some(Ok(reply)) = &mut end.outcome {
                reply.data = budget.hold(MemoryCategory::Replies, std::mem::take(&mut reply.data));
            }
            if let Some(state) = &mut end.state {
                state.data = budget.hold(MemoryCategory::States, std::mem::take(&mut state.data));
            }
            (turn_id, end)
        });
        let results = results.collect();
        let session = Arc::clone(&self.link);
        self.hosts.router.workers().send(worker, Message::Results { session, results }).await;
    }

    fn host_access(&self) -> HostAccess<'_> {
        HostAccess { auth: &self.auth, offered: &self.offered }
    }

    async fn flush_calls(&self, worker: usize, sorted: &mut FramesByWorker) {
        let calls = std::mem::take(&mut sorted.calls[worker]);
        let session = Arc::clone(&self.link);
        self.hosts.router.workers().send(worker, Message::SessionCalls { session, calls }).await;
    }

    /// Waits until every worker has processed all earlier messages.
    async fn sync_with_workers(&self) {
        let workers = self.hosts.router.workers();
        for worker in 0..workers.count() {
            let (to, passed) = tokio::sync::oneshot::channel();
            workers.send(worker, Message::Barrier(to)).await;
            let _ = passed.await;
        }
    }

    fn session_call(&self, call: TurnCall) -> Option<SessionCall> {
        let turn_id = call.turn_id;
        let call_index = call.call_index;
        let converted = convert::session_call(call).and_then(|call| {
            self.host_access().check(&call.target, &call.action)?;
            Ok(call)
        });
        match converted {
            Ok(mut call) => {
                let budget = self.hosts.router.budget();
                call.argument.data = budget.hold(MemoryCategory::Calls, call.argument.data);
                Some(call)
            }
            Err(error) => {
                let error = turn_call_result::Outcome::Error(convert::error_to_proto(&error));
                let result = TurnCallResult { turn_id, call_index, outcome: Some(error) };
                self.send(Frame::CallResult(result));
                None
            }
        }
    }

    async fn register(&mut self, register: Register) {
        let register_id = register.register_id;
        match self.hosts.register(&self.auth, &self.link, &self.filter, register).await {
            Ok(Registration { view_version, names, offered }) => {
                self.offered.extend(names);
                let registered = Registered { register_id, error: None, view_version };
                self.send(Frame::Registered(registered));
                // Turns may be sent from here on, so the host must receive the Registered frame first.
                let offer =
                    || Message::Offered { session: Arc::clone(&self.link), types: offered.clone() };
                self.hosts.router.workers().send_all(offer).await;
                self.hosts.router.host_arrived().notify_one();
            }
            Err(error) => {
                tracing::warn!(session = %self.link.id, %error, "registration refused");
                let error = Some(convert::error_to_proto(&error));
                self.send(Frame::Registered(Registered { register_id, error, view_version: 0 }));
            }
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.link.close();
        metrics::host_sessions(-1.0);
        let id = self.link.id;
        self.hosts.sessions.change(|sessions| drop(sessions.remove(&id.0)));
        let hosts = self.hosts.clone();
        let offered: Vec<(String, String)> =
            self.offered.drain().filter(|(_, name)| self.filter.runs(name)).collect();
        let now = if self.permanent_drain { Hosting::NoneForGood } else { Hosting::None };
        // Spawn a task, because the workers must be notified even if their inboxes are full, and `drop` cannot wait.
        tokio::spawn(async move {
            hosts.router.workers().send_all(|| Message::SessionClosed(id)).await;
            hosts.report_unhosted(offered, now).await;
        });
    }
}
