//! The Kubernetes operator. It manages nodes through their public API; see README.md for a map of the code.

mod activator;
mod backoff;
mod clock;
mod cluster;
mod context;
mod controller;
mod demand;
mod host;
mod kubernetes;
mod leader;
mod names;
mod options;
mod overlay;
mod problem;
mod resources;
mod system;
mod telemetry;
mod template;
mod watches;

use std::{
    io::{IsTerminal, Write},
    process::ExitCode,
    sync::Arc,
};

use clap::Parser;
use futures::future::join_all;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};

use self::{
    context::{AllSystems, Context},
    kubernetes::Kubernetes,
    leader::Election,
    options::{Command, Options},
    telemetry::Telemetry,
    template::PodUser,
};

type Outcome = Result<(), Box<dyn std::error::Error>>;

// The default of one thread per core would waste memory on large machines.
#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    let options = Options::parse();
    let log = tracing_subscriber::fmt()
        .with_env_filter(format!("error,{}", options.log))
        .with_writer(std::io::stderr);
    if options.log_format == "json" {
        log.json().init();
    } else {
        log.with_ansi(std::io::stderr().is_terminal()).init();
    }
    let outcome = match options.command {
        Some(Command::Crds { json }) => print_definitions(json),
        None => Box::pin(run(Arc::new(options))).await,
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn print_definitions(as_json: bool) -> Outcome {
    if as_json {
        return Ok(serde_json::to_writer(std::io::stdout(), &resources::definitions())?);
    }
    for definition in resources::definitions() {
        write!(std::io::stdout(), "---\n{}", serde_saphyr::to_string(&definition)?)?;
    }
    Ok(())
}

/// OpenShift rejects a Pod whose user is outside the range of its namespace.
async fn pod_user(client: &kube::Client, options: &Options) -> kube::Result<PodUser> {
    if let Some(user) = options.pod_user {
        return Ok(user);
    }
    let groups = client.list_api_groups().await.inspect_err(|error| tracing::error!("{error}"))?;
    let is_openshift = groups.groups.iter().any(|group| group.name == "security.openshift.io");
    Ok(if is_openshift { PodUser::Assigned } else { PodUser::Fixed })
}

async fn run(options: Arc<Options>) -> Outcome {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let listener = TcpListener::bind(template::listen_address(options.admin_port))
        .await
        .map_err(|error| format!("cannot listen on port {}: {error}", options.admin_port))?;
    let mut config = kube::Config::infer().await?;
    // A refused eviction must be decided again from a new observation, instead of being repeated.
    config.default_retry = false;
    let client = kube::Client::try_from(config)?;
    let telemetry = Arc::new(Telemetry::new()?);
    let mut election = Election::new(client.clone(), options.identity());

    let lead = async {
        election.acquire(|| telemetry.set_ready()).await;
        tracing::info!("elected as the leader");
        telemetry.leader.set(1);
        let control = async {
            let Ok(pod_user) = pod_user(&client, &options).await else {
                return "cannot list the API groups to detect OpenShift; set --pod-user";
            };
            let systems = Arc::new(AllSystems::default());
            let controllers = options.scopes().into_iter().map(|namespace| {
                let cx = Context {
                    kubernetes: Kubernetes::new(client.clone()),
                    options: Arc::clone(&options),
                    telemetry: Arc::clone(&telemetry),
                    pod_user,
                    all_systems: Arc::clone(&systems),
                    clusters: Default::default(),
                    systems: Default::default(),
                    hosts: Default::default(),
                    activators: Default::default(),
                };
                controller::run(Arc::new(cx), namespace)
            });
            join_all(controllers).await;
            "the controllers stopped"
        };
        tokio::select! {
            () = election.hold() => "could not renew the leader's Lease; exiting so that another replica takes over",
            cause = control => cause,
        }
    };
    // Every step can be repeated by the next leader, so there is nothing to drain.
    tokio::select! {
        cause = Box::pin(lead) => return Err(cause.into()),
        () = Arc::clone(&telemetry).serve(listener) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    election.release().await;
    Ok(())
}
