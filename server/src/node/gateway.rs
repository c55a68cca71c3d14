//! Sets up the gateway port: registers its services and serves its connections on the worker threads.

use std::{sync::Arc, time::Duration};

use callboard_api::HttpRouter;
use callboard_control_plane::{
    Handle as ControlHandle,
    grpc::{
        access::AccessControl,
        actor_types::{Activity, ActorTypes},
        cluster::Cluster,
        evolution::Evolutions,
        quotas::Quotas,
        schedules::Schedules,
        systems::Systems,
    },
};
use callboard_data_plane::{plane::Handle as DataHandle, worker::Worker};
use callboard_proto::{
    control::v1::{
        access_service_server::AccessServiceServer,
        actor_types_service_server::ActorTypesServiceServer,
        actors_service_server::ActorsServiceServer, backup_service_server::BackupServiceServer,
        cluster_service_server::ClusterServiceServer, data_service_server::DataServiceServer,
        dead_letters_service_server::DeadLettersServiceServer,
        demand_service_server::DemandServiceServer,
        evolution_service_server::EvolutionServiceServer, hosts_service_server::HostsServiceServer,
        insight_service_server::InsightServiceServer, node_service_server::NodeServiceServer,
        queries_service_server::QueriesServiceServer, quotas_service_server::QuotasServiceServer,
        schedules_service_server::SchedulesServiceServer, store_service_server::StoreServiceServer,
        systems_service_server::SystemsServiceServer,
    },
    gateway::v1::gateway_service_server::GatewayServiceServer,
    host::v1::host_service_server::HostServiceServer,
};
use callboard_transport::{accept, server::configure};
use callboard_types::limits;
use futures::future::{BoxFuture, OptionFuture};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::{body::Body, service::Routes, transport::Server};
use tonic_health::{ServingStatus, server::HealthReporter};
use tower::Service as _;

use super::{
    client_drain::{ClientDrain, RequestTracker},
    node_service::NodeControl,
    storage::Storage,
};
use crate::threads;

/// How long connections may take to send their last replies when the node stops.
const LAST_REPLIES: Duration = Duration::from_secs(1);

/// A drop guard that notifies the node when a worker's thread exits unexpectedly.
struct ExitGuard(watch::Sender<Option<String>>);

impl ExitGuard {
    fn disarm(self) {
        std::mem::forget(self);
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.send_replace(Some(
            "a shard worker or the commit writer stopped unexpectedly; see the log".to_owned(),
        ));
    }
}

/// The signals that shut connections down.
#[derive(Clone)]
pub(super) struct ShutdownSignals {
    /// Stops new requests. Requests in progress continue.
    pub(super) closing: CancellationToken,
    /// Closes the connections.
    pub(super) stop: CancellationToken,
}

/// One thread's share of the connections, and the service that handles them.
struct Connections {
    incoming: accept::Incoming,
    router: HttpRouter,
    requests: Arc<RequestTracker>,
}

/// Starts one thread per share of the connections. The first threads also run the workers.
///
/// `shared_tasks` serve all workers. A single worker runs them on its own thread, which saves two thread switches per
/// commit. With more workers, each named group gets a thread, so that no worker is slower than the others.
pub(super) fn spawn(
    (workers, shares): (Vec<Worker>, Vec<accept::Incoming>),
    shared_tasks: [(&str, Vec<BoxFuture<'static, ()>>); 2],
    router: &HttpRouter,
    clients: &mut ClientDrain,
    signals: &ShutdownSignals,
    alarm: &watch::Sender<Option<String>>,
) -> std::io::Result<Vec<std::thread::JoinHandle<()>>> {
    let mut started = Vec::new();
    let mut extra_tasks = Vec::new();
    let workers_ended = CancellationToken::new();
    for (name, tasks) in shared_tasks {
        if workers.len() == 1 {
            extra_tasks.extend(tasks);
            continue;
        }
        let alarm = alarm.clone();
        let workers_ended = workers_ended.clone();
        started.push(threads::spawn(name.to_owned(), move || async move {
            spawn_essential(tasks, &alarm);
            workers_ended.cancelled().await;
        })?);
    }
    // The shared tasks end with the last thread, whose connections may still need them for their last replies.
    let running = Arc::new(workers_ended.clone().drop_guard());
    let mut workers = workers.into_iter();
    for (number, incoming) in shares.into_iter().enumerate() {
        let worker = workers.next();
        let name = if worker.is_some() { format!("worker-{number}") } else { "connections".into() };
        let extra_tasks = std::mem::take(&mut extra_tasks);
        let others_ended = (!extra_tasks.is_empty()).then(|| workers_ended.clone());
        let running = Arc::clone(&running);
        let served =
            Connections { incoming, router: router.clone(), requests: clients.add_worker() };
        let serving = serve(worker, extra_tasks, served, signals.clone(), ExitGuard(alarm.clone()));
        started.push(threads::spawn(name, move || async move {
            serving.await;
            drop(running);
            if let Some(others_ended) = others_ended {
                others_ended.cancelled().await;
            }
        })?);
    }
    Ok(started)
}

/// Spawns tasks on the current thread. If one exits or panics, the node must stop, because nothing else does its work.
fn spawn_essential(tasks: Vec<BoxFuture<'static, ()>>, alarm: &watch::Sender<Option<String>>) {
    for task in tasks {
        let alarm = ExitGuard(alarm.clone());
        tokio::spawn(async move {
            task.await;
            drop(alarm);
        });
    }
}

/// Runs a thread's worker and extra tasks, if it has any, and serves its share of the connections.
async fn serve(
    worker: Option<Worker>,
    extra_tasks: Vec<BoxFuture<'static, ()>>,
    Connections { incoming, mut router, requests }: Connections,
    ShutdownSignals { closing, stop }: ShutdownSignals,
    alarm: ExitGuard,
) {
    let sockets = router.close_sockets_on(closing.clone());
    let router = tower::service_fn(move |request: http::Request<Body>| {
        Arc::clone(&requests).track(request.version(), router.call(request))
    });
    let server = configure(Server::builder()).accept_http1(true);
    let serving = server.serve_with_incoming_shutdown(router, incoming, closing.cancelled_owned());
    let serving = tokio::spawn(futures::future::join(serving, sockets));
    spawn_essential(extra_tasks, &alarm.0);
    // Waking a task only queues it. Waking the runtime's main future costs two system calls.
    let worker = worker.map(|worker| AbortOnDropHandle::new(tokio::spawn(worker.run())));
    tokio::select! {
        Some(_) = OptionFuture::from(worker) => {}
        () = stop.cancelled() => {
            // Allow time for the last replies, then close the streams that callers still have open.
            let _ = tokio::time::timeout(LAST_REPLIES, serving).await;
            alarm.disarm();
        }
    }
}

pub(super) async fn accept_until(
    acceptor: accept::Acceptor,
    stop: CancellationToken,
    failed: watch::Sender<Option<String>>,
) {
    if let Err(error) = acceptor.run(stop).await {
        failed.send_replace(Some(format!("the listener failed: {error}")));
    }
}

/// Builds Callboard's built-in gRPC services for the gateway port.
pub(super) async fn routes(
    data: &DataHandle,
    control: &ControlHandle,
    storage: &Storage,
    process: NodeControl,
) -> (HealthReporter, Routes) {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_service_status("liveness", ServingStatus::Serving).await;
    let view = control.view();
    let activity = {
        let data = data.clone();
        move |system: &str, name: &str| Activity {
            hosts: data.hosts_of(system, name),
            active: data.active_of(system, name),
        }
    };
    let remove = {
        let data = data.clone();
        let control = control.clone();
        move |system: String, name: String| {
            let data = data.clone();
            let control = control.clone();
            let removed = async move {
                let hosts = data.hosts_of(&system, &name);
                data.actors.check_unused(&system, &name, hosts).await?;
                control.remove_type(&system, &name).await?;
                data.actors.forget_type(&system, &name).await
            };
            Box::pin(removed) as BoxFuture<'static, _>
        }
    };
    let usage = {
        let data = data.clone();
        move || {
            let data = data.clone();
            Box::pin(async move { data.usage().await }) as BoxFuture<'static, _>
        }
    };
    let hosts = data.hosts.clone();
    let prune = Arc::new(move |system, name| hosts.clone().prune(system, name));
    let access = AccessControl::new(control.clone());
    let bytes_max = limits::MESSAGE_BYTES_MAX;
    let routes = Routes::new(health)
        .add_service(
            GatewayServiceServer::new(data.gateway.clone()).max_decoding_message_size(bytes_max),
        )
        .add_service(
            HostServiceServer::new(data.hosts.clone()).max_decoding_message_size(bytes_max),
        )
        .add_service(ActorsServiceServer::new(data.actors.clone()))
        .add_service(
            DataServiceServer::new(data.actors.clone()).max_decoding_message_size(bytes_max),
        )
        .add_service(BackupServiceServer::new(storage.backups.clone()))
        .add_service(StoreServiceServer::from_arc(Arc::clone(&storage.mover)))
        .add_service(HostsServiceServer::new(data.actors.clone()))
        .add_service(DemandServiceServer::new(data.insight.clone()))
        .add_service(InsightServiceServer::new(data.insight.clone()))
        .add_service(DeadLettersServiceServer::new(data.dead_letters.clone()))
        .add_service(QueriesServiceServer::new(data.queries.clone()))
        .add_service(SystemsServiceServer::new(Systems::new(view.clone())))
        .add_service(ActorTypesServiceServer::new(ActorTypes::new(
            view,
            Arc::new(activity),
            Arc::new(remove),
        )))
        .add_service(AccessServiceServer::new(access))
        .add_service(QuotasServiceServer::new(Quotas::new(control.clone(), Arc::new(usage))))
        .add_service(EvolutionServiceServer::new(Evolutions::new(control.clone(), prune)))
        .add_service(SchedulesServiceServer::new(Schedules::new(control.clone())))
        .add_service(ClusterServiceServer::new(Cluster::new(control.clone())))
        .add_service(NodeServiceServer::new(process));
    (reporter, routes)
}
