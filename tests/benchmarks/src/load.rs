//! The load generator. Callers send calls, wait for the replies and record the latency. A failed call fails the run and
//! is never retried, because retries would hide failures.

mod calls;
mod http_json;
mod returning;
mod streaming;
mod streams;
mod unary;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use callboard_proto::{
    gateway::v1::{InvokeRequest, gateway_service_client::GatewayServiceClient},
    types::v1::ActorId,
};
use tonic::{Code, service::interceptor::InterceptedService, transport::Channel};

use crate::{
    cli::{KeyOrder, LoadArgs, Mode},
    error::Error,
    load::calls::Calls,
    measure::{self, Recorder, Report},
    wire::{self, Bearer, MESSAGE_BYTES_MAX},
};

/// How long to wait for in-flight calls after the measurement before counting them as lost.
const DRAIN: Duration = Duration::from_secs(30);

/// State shared by the callers of one generator. They all run on one thread, so the lock is never contended.
#[derive(Clone)]
pub(crate) struct Shared {
    recorder: Arc<Mutex<Recorder>>,
}

impl Shared {
    fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the load.
pub(crate) async fn run(args: &LoadArgs) -> Result<Report, Error> {
    let channel = wire::connect_over(&args.server, args.ca.as_deref()).await?;
    if args.mode != Mode::Echo && args.ready_seconds > 0 {
        wait_until_served(args, &channel).await?;
    }
    let shared = Shared { recorder: Arc::new(Mutex::new(Recorder::new())) };
    match args.mode {
        Mode::Echo | Mode::Unary => unary::run(args, &channel, &shared).await?,
        Mode::Stream => streaming::run(args, &shared).await?,
        Mode::Http | Mode::Mcp => http_json::run(args, &shared).await?,
        Mode::Returning => returning::run(args, &shared).await?,
    }
    let mut report = shared.recorder().report();
    if args.seconds > 0 && report.calls == 0 && report.errors == 0 {
        report.errors = 1;
        report.error_kinds.insert("no call completed during the measurement".into(), 1);
    }
    Ok(report)
}

type Gateway = GatewayServiceClient<InterceptedService<Channel, Bearer>>;

/// Returns a gateway client that accepts large batches.
fn gateway(args: &LoadArgs, channel: &Channel) -> Result<Gateway, Error> {
    let bearer = Bearer::new(args.token.as_deref())?;
    Ok(GatewayServiceClient::with_interceptor(channel.clone(), bearer)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX))
}

/// Retries a call until it succeeds, because the host may still be starting. Uses a key that no load uses.
async fn wait_until_served(args: &LoadArgs, channel: &Channel) -> Result<(), Error> {
    let give_up = measure::now() + Duration::from_secs(args.ready_seconds);
    let mut calls = Calls::new(args);
    loop {
        let probe = InvokeRequest {
            actor: Some(ActorId {
                system: args.system.clone(),
                r#type: args.actor_type.clone(),
                key: "probe".into(),
            }),
            ..calls.request(0)
        };
        match gateway(args, channel)?.invoke(probe).await {
            Ok(_) => return Ok(()),
            Err(status) if measure::now() >= give_up || status.code() == Code::Unimplemented => {
                return Err(status.into());
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Starts the recorder after the warm-up and stops it after the measurement time. A load that visits each key once has
/// no warm-up, and may finish early.
async fn mark_time(
    args: &LoadArgs,
    shared: &Shared,
    ended: impl Future<Output = ()>,
) -> Result<(), Error> {
    if args.key_order == KeyOrder::Random && !args.warmup.is_zero() {
        tokio::time::sleep(args.warmup).await;
    }
    shared.recorder().start(measure::now())?;
    tokio::select! {
        () = tokio::time::sleep(Duration::from_secs(args.seconds)) => {}
        () = ended => {}
    }
    shared.recorder().stop(measure::now())?;
    Ok(())
}
