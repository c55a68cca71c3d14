//! `callboard-connect` moves events between brokers and actors. It is an ordinary host and client of a cluster, and keeps
//! nothing on its own disk. `integrations/connectors/README.md` is a map of the code.
//!
//! The modules form layers, listed here from the bottom up. A module may use those of lower layers, and those of its
//! own layer as long as there is no cycle. The tidy tests enforce this.

#![cfg_attr(
    not(feature = "default"),
    allow(dead_code, unused_variables, reason = "each broker uses only a part of the shared code")
)]

// Shared types, settings and limits.
mod error;
mod event;
mod listener;
mod monitor;
mod policy;
mod settings;
mod template;
mod tls;

// Turning events into calls, without I/O.
mod routing;

// The clients of brokers and schema registries, and the definitions that configure them.
mod broker;
mod definition;
mod schema_registry;

// The state of connectors: durable in actors, and live in this process.
mod actors;
mod cluster;
mod directory;
mod process;
mod task;

// The loops that move events.
mod bridge;
mod sink;
mod source;

// The command line, the HTTP routes, and the supervisor of the loops.
mod metrics;
mod options;
mod routes;
mod supervisor;

use std::{io::IsTerminal as _, process::ExitCode, sync::Arc};

use callboard::Host;

use nix::sys::resource::{Resource::RLIMIT_NOFILE, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use self::{
    actors::registry::{self, Management},
    cluster::Cluster,
    options::Options,
    process::Process,
    supervisor::Supervisor,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> ExitCode {
    let options = Options::read();
    // The RabbitMQ client logs an error for each attempt to take a lock. Connectors report their own failures.
    let log = tracing_subscriber::fmt()
        .with_env_filter(format!("error,lapin::channel=off,{}", options.log))
        .with_writer(std::io::stderr);
    if options.log_format == "json" {
        log.json().init();
    } else {
        log.with_ansi(std::io::stderr().is_terminal()).init();
    }
    // Some client libraries use the process's default. This fails only if a default is already installed.
    let _ = tls::provider().install_default();
    // With the usual limit of 1,024 files, webhook senders could use up the sockets that brokers need.
    if let Err(error) =
        getrlimit(RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(RLIMIT_NOFILE, hard, hard))
    {
        tracing::debug!(%error, "cannot raise the limit on open files");
    }
    match Box::pin(run(options)).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: Options) -> Outcome {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stop = CancellationToken::new();
    let signals = async {
        for _ in 0..2 {
            tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
            stop.cancel();
        }
    };
    tokio::select! {
        result = Box::pin(serve(options, &stop)) => result,
        () = signals => Err("stopped without draining after a second signal".into()),
    }
}

async fn serve(options: Options, stop: &CancellationToken) -> Outcome {
    let (public, admin) = options.listeners().await?;
    let webhooks = public.socket.local_addr()?;
    let health = admin.socket.local_addr()?;
    // A process that restarts under its old name gets its work back without waiting for a timeout.
    let default_name = format!("{}:{}", nix::unistd::gethostname()?.display(), health.port());
    let cluster = Cluster::new(options.connection())?;
    let name = options.name.filter(|name| !name.trim().is_empty()).unwrap_or(default_name);
    let process = Process::new(name, cluster, options.policy);
    tracing::info!(name = process.name, %webhooks, %health, "callboard-connect is starting");

    let management =
        Management { policy: Arc::clone(&process.policy), changed: Arc::clone(&process.changed) };
    let host_options = actors::host_options(process.cluster.connection.clone());
    let host = Host::start(host_options, vec![registry::registration()], Arc::new(management))?;
    let mut supervisor = Supervisor::new(Arc::clone(&process));
    let supervise = async {
        host.registered().await?;
        supervisor.run().await;
        Ok::<_, callboard::Error>(())
    };
    let public_process = Arc::clone(&process);
    let admin_process = Arc::clone(&process);
    let listen = futures::future::join(
        public.serve(stop, move |request| routes::public(Arc::clone(&public_process), request)),
        admin.serve(stop, move |request| routes::admin(Arc::clone(&admin_process), request)),
    );
    tokio::select! {
        result = supervise => result?,
        _ = listen => tracing::info!("draining"),
    }
    supervisor.shut_down().await;
    tokio::join!(process.drain_cursors(), host.drain());
    Ok(())
}
