//! Sends synchronous durable calls at a fixed rate. It never waits for a reply before it sends, so a stall of the node
//! affects as many samples as it would affect users. It has its own thread, so that the host does not delay it.

use std::time::{Duration, Instant};

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeStreamRequest, StreamCall, gateway_service_client::GatewayServiceClient,
    stream_reply::Outcome,
};
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinHandle, spawn_blocking},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    error::Error,
    host::actors::{self, ADD, DURABLE},
    measure,
    payload::{self, Ids},
    wire,
};

/// The number of actors that are called in turn.
pub(super) const ACTORS: u64 = 100;

/// The time between two calls.
const INTERVAL: Duration = Duration::from_millis(2);

/// How long to wait for replies after the last call.
const GRACE: Duration = Duration::from_secs(1);

/// The maximum number of calls that wait for the connection. Further calls count as unanswered.
const SEND_BUFFER_CALLS: usize = 16_384;

/// The latencies of a period. An unanswered call counts with the time that it has waited.
pub(super) struct Latencies {
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    pub(super) calls: usize,
    pub(super) unanswered: usize,
}

struct Call {
    sent: Instant,
    answered: Option<Instant>,
}

/// A running caller.
pub(super) struct PacedCaller {
    stop: DropGuard,
    thread: JoinHandle<Result<Vec<Call>, Error>>,
    from: Instant,
}

impl PacedCaller {
    /// Starts the caller, and waits until it has connected.
    pub(super) async fn start(server: &str) -> Result<Self, Error> {
        let server = server.to_owned();
        let stopped = CancellationToken::new();
        let stop = stopped.clone().drop_guard();
        let (connecting, connected) = oneshot::channel();
        let thread = spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(call_until(&server, connecting, &stopped))
        });
        if connected.await.is_err() {
            return Err(Error::failed("the paced caller could not open a stream to the node"));
        }
        Ok(Self { stop, thread, from: measure::now() })
    }

    /// Excludes the calls that have been answered so far.
    pub(super) fn ignore_finished_calls(&mut self) {
        self.from = measure::now();
    }

    pub(super) async fn stop(self) -> Result<Latencies, Error> {
        drop(self.stop);
        let calls = self.thread.await.map_err(std::io::Error::from)??;
        Latencies::of(&calls, self.from, measure::now())
            .ok_or_else(|| Error::failed("no call was measured; use a larger --backlog"))
    }
}

impl Latencies {
    fn of(calls: &[Call], from: Instant, until: Instant) -> Option<Self> {
        let mut times: Vec<Duration> = (calls.iter())
            .filter(|call| call.answered.is_none_or(|answered| answered >= from))
            .map(|call| call.answered.unwrap_or(until) - call.sent)
            .collect();
        times.sort_unstable();
        let us = |percent: usize| Some(times.get(times.len() * percent / 100)?.as_secs_f64() * 1e6);
        let unanswered = calls.iter().filter(|call| call.answered.is_none()).count();
        Some(Self { p50_us: us(50)?, p99_us: us(99)?, calls: times.len(), unanswered })
    }
}

async fn call_until(
    server: &str,
    connecting: oneshot::Sender<()>,
    stop: &CancellationToken,
) -> Result<Vec<Call>, Error> {
    let (sender, requests) = mpsc::channel(SEND_BUFFER_CALLS);
    let mut client = GatewayServiceClient::new(wire::connect(server).await?);
    let mut replies = client.invoke_stream(ReceiverStream::new(requests)).await?.into_inner();
    let _ = connecting.send(());
    let mut ids = Ids::new(rand::random());
    let mut tick = tokio::time::interval(INTERVAL);
    let mut calls = Vec::<Call>::new();
    let mut answered = 0;
    loop {
        tokio::select! {
            _ = tick.tick() => {
                if !stop.is_cancelled() {
                    let _ = sender.try_send(request(calls.len() as u64, &mut ids));
                    calls.push(Call { sent: measure::now(), answered: None });
                } else if answered == calls.len() || calls[calls.len() - 1].sent.elapsed() > GRACE {
                    return Ok(calls);
                }
            }
            message = replies.message() => {
                let message = message?.ok_or_else(|| Error::failed("the server ended the stream"))?;
                for reply in message.replies {
                    match (reply.outcome, calls.get_mut(reply.stream_id as usize)) {
                        (Some(Outcome::Response(_)), Some(call)) => {
                            call.answered = Some(measure::now());
                        }
                        (other, _) => return Err(Error::failed(format!("a call failed: {other:?}"))),
                    }
                    answered += 1;
                }
            }
        }
    }
}

fn request(number: u64, ids: &mut Ids) -> InvokeStreamRequest {
    let created_at_ms = payload::now_ms();
    let call = InvokeRequest {
        request_id: ids.next(created_at_ms),
        created_at_ms,
        ..actors::call(DURABLE, number % ACTORS, ADD)
    };
    let calls = vec![StreamCall { stream_id: number, call: Some(call) }];
    InvokeStreamRequest { calls, ..InvokeStreamRequest::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_starved_call_counts_and_a_call_before_the_drain_does_not() {
        let sent = measure::now();
        let at = |seconds: u64| sent + Duration::from_secs(seconds);
        let calls = [Some(at(1)), Some(at(3)), None].map(|answered| Call { sent, answered });
        let seen = Latencies::of(&calls, at(2), at(9)).unwrap();
        assert_eq!((seen.calls, seen.unanswered, seen.p99_us), (2, 1, 9e6));
    }
}
