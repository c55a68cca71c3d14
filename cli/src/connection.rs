//! The connection of one command to one node: where it is, how long it may take, which system is meant.

mod tls;

use std::{future::Future, io, time::Duration};

use callboard_proto::{
    control::v1::{
        ListActorTypesRequest, access_service_client::AccessServiceClient,
        actor_types_service_client::ActorTypesServiceClient,
        actors_service_client::ActorsServiceClient, backup_service_client::BackupServiceClient,
        cluster_service_client::ClusterServiceClient, data_service_client::DataServiceClient,
        dead_letters_service_client::DeadLettersServiceClient,
        evolution_service_client::EvolutionServiceClient, hosts_service_client::HostsServiceClient,
        insight_service_client::InsightServiceClient, node_service_client::NodeServiceClient,
        quotas_service_client::QuotasServiceClient,
        schedules_service_client::SchedulesServiceClient,
        systems_service_client::SystemsServiceClient,
    },
    gateway::v1::gateway_service_client::GatewayServiceClient,
};
use tonic::{
    Request, Response, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};
use tonic_health::pb::health_client::HealthClient;

use crate::{
    failure::{Exit, Failure, Retry},
    security::Route,
};

/// How long the connection itself may take; the server is usually next door.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How much longer this side waits than an invocation may take, so that the server's own, better explained answer to a
/// missed deadline arrives first. For the same reason no grpc-timeout is sent: tonic's client enforces it as well.
const ANSWER_GRACE: Duration = Duration::from_millis(500);

/// Pause before a call is made again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Replies may carry a descriptor set, which gRPC's default of 4 MiB need not hold.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// What carries the calls: each says who makes it.
pub(crate) type Line = InterceptedService<Channel, Bearer>;

/// Puts the token on each call, if there is one.
#[derive(Clone)]
pub(crate) struct Bearer(Option<MetadataValue<Ascii>>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// A connection to a node. Lives as long as the command.
pub(crate) struct Connection {
    line: Line,
    route: Route,
    timeout: Duration,
}

// === impl Connection ===

impl Connection {
    /// Connects to a node. Fails with exit code 4 if nobody answers there.
    pub(crate) async fn open(route: Route, timeout: Duration) -> Result<Self, Failure> {
        let address = &route.address;
        let has_tls = route.tls.is_some();
        let scheme = if has_tls { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(|error| {
                Failure::usage(format!("--server {address:?} is no address: {error}"))
            })?
            .connect_timeout(timeout.min(CONNECT_TIMEOUT))
            .tcp_nodelay(true)
            .user_agent(concat!("callboard-cli/", env!("CARGO_PKG_VERSION")))
            .map_err(|error| Failure::usage(format!("--server {address:?}: {error}")))?;
        let endpoint = tls::secure(endpoint, &route)?;
        let channel =
            endpoint.connect().await.map_err(|error| unreachable(address, has_tls, &error))?;
        let line = InterceptedService::new(channel, Bearer(route.bearer.clone()));
        Ok(Self { line, route, timeout })
    }

    /// Connects to another node of the same cluster, which tells addresses only: it is reached as this one was.
    pub(crate) async fn to(&self, address: &str) -> Result<Self, Failure> {
        let route = Route { address: address.to_owned(), ..self.route.clone() };
        Self::open(route, self.timeout).await
    }

    /// Where the node is, as `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.route.address
    }

    /// The connection itself, for calls that no generated client makes.
    pub(crate) fn line(&self) -> Line {
        self.line.clone()
    }

    /// Calls to actors.
    pub(crate) fn gateway(&self) -> GatewayServiceClient<Line> {
        GatewayServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// What is stored and active.
    pub(crate) fn actors(&self) -> ActorsServiceClient<Line> {
        ActorsServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// What is going on.
    pub(crate) fn insight(&self) -> InsightServiceClient<Line> {
        InsightServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Actors in bulk.
    pub(crate) fn data(&self) -> DataServiceClient<Line> {
        DataServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Full backups.
    pub(crate) fn backups(&self) -> BackupServiceClient<Line> {
        BackupServiceClient::new(self.line.clone())
    }

    /// What could not be delivered.
    pub(crate) fn dead_letters(&self) -> DeadLettersServiceClient<Line> {
        DeadLettersServiceClient::new(self.line.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// What is registered.
    pub(crate) fn types(&self) -> ActorTypesServiceClient<Line> {
        ActorTypesServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Calls that are made by the clock.
    pub(crate) fn schedules(&self) -> SchedulesServiceClient<Line> {
        SchedulesServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Groups of actors.
    pub(crate) fn systems(&self) -> SystemsServiceClient<Line> {
        SystemsServiceClient::new(self.line.clone())
    }

    /// Who may do what.
    pub(crate) fn access(&self) -> AccessServiceClient<Line> {
        AccessServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// How much systems may use.
    pub(crate) fn quotas(&self) -> QuotasServiceClient<Line> {
        QuotasServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Compatibility policies and rollouts.
    pub(crate) fn evolution(&self) -> EvolutionServiceClient<Line> {
        EvolutionServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Connected host processes.
    pub(crate) fn hosts(&self) -> HostsServiceClient<Line> {
        HostsServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The cluster that the node belongs to.
    pub(crate) fn cluster(&self) -> ClusterServiceClient<Line> {
        ClusterServiceClient::new(self.line.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The node's own process.
    pub(crate) fn node(&self) -> NodeServiceClient<Line> {
        NodeServiceClient::new(self.line.clone())
    }

    /// Whether the node serves.
    pub(crate) fn health(&self) -> HealthClient<Line> {
        HealthClient::new(self.line.clone())
    }

    /// Waits for something that takes several messages, at most as long as the chosen timeout. `otherwise` says how
    /// things stand if that is too short.
    pub(crate) async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
        otherwise: &str,
    ) -> Result<T, Failure> {
        tokio::time::timeout(self.timeout, work).await.unwrap_or_else(|_| {
            let time = humantime::format_duration(self.timeout);
            let message = format!("it took more than {time}; {otherwise}");
            Err(Failure::new(Exit::Deadline, "DEADLINE_EXCEEDED", message)
                .retry(Retry::Safe)
                .advice("allow more time with --timeout"))
        })
    }

    /// Waits for the answer to a call, at most a little longer than the chosen timeout.
    pub(crate) async fn answer<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        match tokio::time::timeout(self.timeout + ANSWER_GRACE, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(self.explain(status)),
            Err(_) => Err(Failure::new(
                Exit::Deadline,
                "DEADLINE_EXCEEDED",
                format!(
                    "{} did not answer within {}",
                    self.route.address,
                    humantime::format_duration(self.timeout)
                ),
            )
            .retry(Retry::SameId)
            .advice("allow more time with --timeout")),
        }
    }

    /// Fails if there is no such system: nothing to show of a misspelt one would look like all being well.
    pub(crate) async fn check_system(&self, system: &str) -> Result<(), Failure> {
        let request = ListActorTypesRequest { system: system.to_owned() };
        self.answer(self.types().list_actor_types(request)).await.map(drop)
    }

    /// Makes a call that can be repeated without harm, again while the node is away or busy, for the chosen timeout.
    pub(crate) async fn answer_retrying<T>(
        &self,
        call: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        let begun = tokio::time::Instant::now();
        loop {
            match self.answer(call()).await {
                Err(failure)
                    if failure.exit() == Exit::Unavailable && begun.elapsed() < self.timeout =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    /// A node closes what it cannot read, and with TLS 1.3 also whom it does not trust, only when the first call comes.
    fn explain(&self, status: Status) -> Failure {
        let is_broken = std::error::Error::source(&status).is_some();
        let failure = Failure::from(status);
        match &self.route {
            _ if !is_broken => failure,
            Route { tls: None, address, .. } => failure.advice(format!(
                "if the node has TLS, write https://{address}, or name its CA with --ca or CALLBOARD_CA"
            )),
            Route { identity: Some(_), .. } => failure.advice(
                "look into the node's log; its listen.tls_client_ca must have the CA of --cert",
            ),
            Route { .. } => failure,
        }
    }
}

fn unreachable(address: &str, has_tls: bool, error: &tonic::transport::Error) -> Failure {
    // The outer text is only "transport error"; the innermost cause is what a person can act on.
    let mut cause: &(dyn std::error::Error + 'static) = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    // Somebody is there, and the two do not get on. Other errors are as without TLS.
    let is_handshake = cause.downcast_ref::<io::Error>().is_some_and(|error| {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, InvalidData, UnexpectedEof};
        matches!(error.kind(), BrokenPipe | ConnectionReset | InvalidData | UnexpectedEof)
    });
    if has_tls && is_handshake {
        let cause = cause.to_string();
        let message = format!("{address} cannot be reached with TLS: {cause}");
        return Failure::new(Exit::Unavailable, "TLS", message)
            .retry(Retry::Safe)
            .advice(tls::advice(&cause));
    }
    let message = format!("no Callboard node answers at {address}: {cause}");
    Failure::new(Exit::Unavailable, "UNREACHABLE", message)
        .retry(Retry::Safe)
        .advice("start one with `callboard dev`, or name another with --server or CALLBOARD_SERVER")
}
