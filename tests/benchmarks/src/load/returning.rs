//! Clients that all reconnect at once, as after a network outage. Each performs a handshake, authenticates and makes
//! one call.

use futures::future::join_all;

use crate::{
    cli::LoadArgs,
    error::Error,
    load::{Shared, calls::Calls, gateway},
    measure, payload, wire,
};

/// Runs `--concurrency` clients. The latency of the slowest call is the time until all were served.
pub(crate) async fn run(args: &LoadArgs, shared: &Shared) -> Result<(), Error> {
    let begun = measure::now();
    shared.recorder().start(begun)?;
    join_all((0..args.concurrency).map(async |client| {
        let served = call(args, client).await;
        let mut recorder = shared.recorder();
        match served {
            Ok(()) => recorder.success(begun, measure::now()),
            Err(error) => recorder.failure(error),
        }
    }))
    .await;
    shared.recorder().stop(measure::now())
}

async fn call(args: &LoadArgs, client: usize) -> Result<(), Error> {
    let channel = wire::connect_over(&args.server, args.ca.as_deref()).await?;
    let Some(request) = Calls::new(&args.of(client)).next(payload::now_ms()) else {
        return Ok(());
    };
    gateway(args, &channel)?.invoke(request).await?;
    Ok(())
}
