//! Callers that use `InvokeStream` as SDK clients do, batching all ready calls into one message.

use std::time::{Duration, Instant};

use callboard_proto::gateway::v1::{
    InvokeStreamResponse, StreamCall, StreamReply, stream_reply::Outcome,
};
use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{
    cli::LoadArgs,
    error::Error,
    load::{DRAIN, Shared, calls::Calls, mark_time, streams::Streams},
    measure, payload,
};

/// The maximum number of reply messages that are read before new calls are sent.
const INBOX_MESSAGES_MAX: usize = 64;

/// The timer interval of a fixed-rate load.
const PACE_TICK: Duration = Duration::from_millis(1);

/// Runs the streams that the arguments describe, each with its share of the calls in flight.
pub(crate) async fn run(args: &LoadArgs, shared: &Shared) -> Result<(), Error> {
    let stop = CancellationToken::new();
    let mut streams = JoinSet::new();
    let count = args.streams.clamp(1, args.concurrency.max(1));
    for index in 0..count {
        let mut share = args.of(index);
        share.concurrency =
            args.concurrency / count + usize::from(index < args.concurrency % count);
        share.calls = args
            .calls
            .map(|calls| calls / count as u64 + u64::from((index as u64) < calls % count as u64));
        share.rate = args.rate.map(|rate| rate / count as u64);
        let shared = shared.clone();
        let stop = stop.clone();
        streams.spawn(async move {
            let outcome = Caller::open(&share, shared.clone()).await;
            let outcome = match outcome {
                Ok(caller) => caller.run(stop).await,
                Err(error) => Err(error),
            };
            if let Err(error) = outcome {
                shared.recorder().failure(error);
            }
        });
    }
    let ended = async {
        if args.until_stdin_closes {
            measure::stdin_closed().await;
            stop.cancel();
        }
        join(&mut streams).await;
    };
    mark_time(args, shared, ended).await?;
    stop.cancel();
    if tokio::time::timeout(DRAIN, join(&mut streams)).await.is_err() {
        shared.recorder().failure("calls were still unanswered at the end");
    }
    Ok(())
}

/// Waits until every stream has ended.
async fn join(streams: &mut JoinSet<()>) {
    while streams.join_next().await.is_some() {}
}

/// One client and its calls in flight. Each call occupies a slot in `started`, and uses the slot's index as its
/// stream id.
struct Caller {
    calls: Calls,
    shared: Shared,
    streams: Streams,
    started: Vec<Option<Instant>>,
    free: Vec<usize>,
    rate: Option<u64>,
    /// True once there are no more calls to send.
    exhausted: bool,
}

impl Caller {
    async fn open(args: &LoadArgs, shared: Shared) -> Result<Self, Error> {
        Ok(Self {
            calls: Calls::new(args),
            shared,
            streams: Streams::open(args).await?,
            started: vec![None; args.concurrency],
            free: (0..args.concurrency).collect(),
            rate: args.rate,
            exhausted: false,
        })
    }

    async fn run(mut self, stop: CancellationToken) -> Result<(), Error> {
        match self.rate {
            None => self.run_closed(&stop).await?,
            Some(rate) => self.run_paced(&stop, rate).await?,
        }
        while self.in_flight() > 0 {
            self.take_replies().await?;
        }
        Ok(())
    }

    /// Runs a closed loop in which every reply starts the next call.
    async fn run_closed(&mut self, stop: &CancellationToken) -> Result<(), Error> {
        while !stop.is_cancelled() {
            let due = std::iter::repeat_n(measure::now(), self.free.len());
            self.send(due).await?;
            if self.in_flight() == 0 {
                break;
            }
            self.take_replies().await?;
        }
        Ok(())
    }

    /// Starts calls at a fixed rate. If no slot is free, the call waits, and the wait is included in its latency.
    async fn run_paced(&mut self, stop: &CancellationToken, rate: u64) -> Result<(), Error> {
        let begin = measure::now();
        let mut tick = tokio::time::interval(PACE_TICK);
        let mut sent = 0_u64;
        while !stop.is_cancelled() && !self.exhausted {
            tokio::select! {
                _ = tick.tick() => {
                    // The first call is due at time zero.
                    let due_until = (begin.elapsed().as_secs_f64() * rate as f64) as u64 + u64::from(rate > 0);
                    let count = due_until.saturating_sub(sent).min(self.free.len() as u64);
                    let due = (sent..sent + count)
                        .map(|call| begin + Duration::from_secs_f64(call as f64 / rate as f64));
                    sent += count;
                    self.send(due).await?;
                }
                message = self.streams.next() => {
                    self.take_message(message?).await?;
                }
            }
        }
        Ok(())
    }

    fn in_flight(&self) -> usize {
        self.started.len() - self.free.len()
    }

    /// Sends one call for each item of `due`, in one message per node. Latency is measured from the time in `due`.
    async fn send(&mut self, due: impl Iterator<Item = Instant>) -> Result<(), Error> {
        let now_ms = payload::now_ms();
        for started in due {
            let Some(call) = self.calls.next(now_ms) else {
                self.exhausted = true;
                break;
            };
            let slot = self.free.pop().expect("the caller asks for no more than are free");
            self.started[slot] = Some(started);
            self.streams.push(StreamCall { stream_id: slot as u64, call: Some(call) });
        }
        self.streams.flush().await
    }

    /// Waits for a reply message, then processes it and any others that have already arrived.
    async fn take_replies(&mut self) -> Result<(), Error> {
        let mut message = self.streams.next().await?;
        for _ in 0..INBOX_MESSAGES_MAX {
            self.take_message(message).await?;
            match self.streams.next().now_or_never() {
                Some(next) => message = next?,
                None => return Ok(()),
            }
        }
        self.take_message(message).await
    }

    async fn take_message(&mut self, message: InvokeStreamResponse) -> Result<(), Error> {
        self.streams.apply_routes(&message).await?;
        let now = measure::now();
        for reply in message.replies {
            self.take_reply(reply, now)?;
        }
        Ok(())
    }

    fn take_reply(&mut self, reply: StreamReply, now: Instant) -> Result<(), Error> {
        let slot = reply.stream_id as usize;
        let started =
            self.started.get_mut(slot).and_then(Option::take).ok_or_else(|| {
                Error::failed("received a reply for a call that is not in flight")
            })?;
        self.free.push(slot);
        let mut recorder = self.shared.recorder();
        match reply.outcome {
            Some(Outcome::Response(_)) => recorder.success(started, now),
            Some(Outcome::Error(error)) => {
                recorder.failure(format_args!("{}: {}", error.reason, error.message));
            }
            None => recorder.failure("a reply has no outcome"),
        }
        Ok(())
    }
}
