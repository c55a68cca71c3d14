//! A command's gRPC connection to a node, with timeouts, retries and clients for each service.

mod names;
mod tls;

use std::{future::Future, io, time::Duration};

use callboard_proto::{
    control::v1::{
        access_service_client::AccessServiceClient,
        actor_types_service_client::ActorTypesServiceClient,
        actors_service_client::ActorsServiceClient, backup_service_client::BackupServiceClient,
        cluster_service_client::ClusterServiceClient, data_service_client::DataServiceClient,
        dead_letters_service_client::DeadLettersServiceClient,
        evolution_service_client::EvolutionServiceClient, hosts_service_client::HostsServiceClient,
        insight_service_client::InsightServiceClient, node_service_client::NodeServiceClient,
        queries_service_client::QueriesServiceClient, quotas_service_client::QuotasServiceClient,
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

/// The timeout for establishing the connection. It is short because the node is usually nearby.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the client keeps waiting after a call's deadline. The server's own deadline error has more detail, and this
/// delay gives it time to arrive.
///
/// For the same reason, the client sends no grpc-timeout header: tonic would enforce it locally, at the deadline.
const REPLY_GRACE: Duration = Duration::from_millis(500);

/// The delay before a call is retried.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The interval of TCP keepalive probes. Without them, an idle stream would never notice that the node's machine is gone.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// The maximum reply size. Replies may contain a descriptor set, which can exceed gRPC's default of 4 MiB.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// A gRPC channel that adds the user's token to every call.
pub(crate) type AuthChannel = InterceptedService<Channel, Bearer>;

/// An interceptor that adds the `authorization` header, if there is a token.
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

/// A connection to a node, open for the duration of the command.
pub(crate) struct Connection {
    channel: AuthChannel,
    route: Route,
    timeout: Duration,
}

// === impl Connection ===

impl Connection {
    /// Connects to a node. Fails with exit code 4 if the node is unreachable.
    pub(crate) async fn open(route: Route, timeout: Duration) -> Result<Self, Failure> {
        let address = &route.address;
        let has_tls = route.tls.is_some();
        let scheme = if has_tls { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(|error| {
                Failure::usage(format!("--server {address:?} is not a valid address: {error}"))
            })?
            .connect_timeout(timeout.min(CONNECT_TIMEOUT))
            .tcp_nodelay(true)
            .tcp_keepalive(Some(KEEPALIVE))
            .tcp_keepalive_interval(Some(KEEPALIVE))
            .user_agent(concat!("callboard-cli/", env!("CARGO_PKG_VERSION")))
            .map_err(|error| Failure::usage(format!("--server {address:?}: {error}")))?;
        let endpoint = tls::secure(endpoint, &route)?;
        let channel =
            endpoint.connect().await.map_err(|error| unreachable(address, has_tls, &error))?;
        let line = InterceptedService::new(channel, Bearer(route.bearer.clone()));
        Ok(Self { channel: line, route, timeout })
    }

    /// Connects to another node of the same cluster, with this connection's TLS settings and credentials.
    pub(crate) async fn connect_to(&self, address: &str) -> Result<Self, Failure> {
        let route = Route { address: address.to_owned(), ..self.route.clone() };
        Self::open(route, self.timeout).await
    }

    /// Returns the node's address as `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.route.address
    }

    /// Returns the underlying channel, for calls that have no generated client.
    pub(crate) fn channel(&self) -> AuthChannel {
        self.channel.clone()
    }

    /// Returns a client for calling actors.
    pub(crate) fn gateway(&self) -> GatewayServiceClient<AuthChannel> {
        GatewayServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for inspecting and managing actors.
    pub(crate) fn actors(&self) -> ActorsServiceClient<AuthChannel> {
        ActorsServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for turn statistics, failures and live traces.
    pub(crate) fn insight(&self) -> InsightServiceClient<AuthChannel> {
        InsightServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for export, import and purge.
    pub(crate) fn data(&self) -> DataServiceClient<AuthChannel> {
        DataServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for full backups.
    pub(crate) fn backups(&self) -> BackupServiceClient<AuthChannel> {
        BackupServiceClient::new(self.channel.clone())
    }

    /// Returns a client for dead letters.
    pub(crate) fn dead_letters(&self) -> DeadLettersServiceClient<AuthChannel> {
        DeadLettersServiceClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for registered actor types.
    pub(crate) fn types(&self) -> ActorTypesServiceClient<AuthChannel> {
        ActorTypesServiceClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for schedules.
    pub(crate) fn schedules(&self) -> SchedulesServiceClient<AuthChannel> {
        SchedulesServiceClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for systems.
    pub(crate) fn systems(&self) -> SystemsServiceClient<AuthChannel> {
        SystemsServiceClient::new(self.channel.clone())
    }

    /// Returns a client for API keys and access rules.
    pub(crate) fn access(&self) -> AccessServiceClient<AuthChannel> {
        AccessServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for the status of indexes and projections.
    pub(crate) fn queries(&self) -> QueriesServiceClient<AuthChannel> {
        QueriesServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for quotas.
    pub(crate) fn quotas(&self) -> QuotasServiceClient<AuthChannel> {
        QuotasServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for compatibility policies and rollouts.
    pub(crate) fn evolution(&self) -> EvolutionServiceClient<AuthChannel> {
        EvolutionServiceClient::new(self.channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for inspecting connected hosts.
    pub(crate) fn hosts(&self) -> HostsServiceClient<AuthChannel> {
        HostsServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for cluster management.
    pub(crate) fn cluster(&self) -> ClusterServiceClient<AuthChannel> {
        ClusterServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns a client for the connected node's own process.
    pub(crate) fn node(&self) -> NodeServiceClient<AuthChannel> {
        NodeServiceClient::new(self.channel.clone())
    }

    /// Returns a client for gRPC health checks.
    pub(crate) fn health(&self) -> HealthClient<AuthChannel> {
        HealthClient::new(self.channel.clone())
    }

    /// Runs an operation that may make several requests, and limits its total time to `--timeout`. If it times out, the
    /// error ends with the text `otherwise`, for example "no backup was written".
    pub(crate) async fn within_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
        otherwise: &str,
    ) -> Result<T, Failure> {
        tokio::time::timeout(self.timeout, work).await.unwrap_or_else(|_| {
            let time = humantime::format_duration(self.timeout);
            let message = format!("timed out after {time}; {otherwise}");
            Err(Failure::new(Exit::Deadline, "DEADLINE_EXCEEDED", message)
                .retry(Retry::Safe)
                .advice("increase --timeout"))
        })
    }

    /// Waits for the reply to a call, for at most `--timeout` plus a short grace period.
    pub(crate) async fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Failure> {
        match tokio::time::timeout(self.timeout + REPLY_GRACE, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(self.explain(status)),
            Err(_) => Err(Failure::new(
                Exit::Deadline,
                "DEADLINE_EXCEEDED",
                format!(
                    "{} did not respond within {}",
                    self.route.address,
                    humantime::format_duration(self.timeout)
                ),
            )
            .retry(Retry::SameId)
            .advice("increase --timeout")),
        }
    }

    /// Makes an idempotent call, and retries it until `--timeout` while the node is unavailable or overloaded.
    pub(crate) async fn call_with_retry<T>(
        &self,
        call: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, Failure> {
        let started_at = tokio::time::Instant::now();
        loop {
            match self.call(call()).await {
                Err(failure)
                    if failure.exit() == Exit::Unavailable
                        && started_at.elapsed() < self.timeout =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                answer => return answer,
            }
        }
    }

    /// Converts a status to a failure, and adds TLS advice if the connection broke.
    ///
    /// Two TLS mistakes go unnoticed while connecting, and break the connection at the first call: using plain text
    /// with a node that requires TLS, and presenting an untrusted client certificate over TLS 1.3.
    fn explain(&self, status: Status) -> Failure {
        let is_broken = std::error::Error::source(&status).is_some();
        let failure = Failure::from(status);
        match &self.route {
            _ if !is_broken => failure,
            Route { tls: None, address, .. } => failure.advice(format!(
                "if the node uses TLS, use https://{address}, or set the node's CA with --ca or CALLBOARD_CA"
            )),
            Route { identity: Some(_), .. } => failure.advice(
                "check the node's log; the node's listen.tls_client_ca must contain the CA that signed --cert",
            ),
            Route { .. } => failure,
        }
    }
}

fn unreachable(address: &str, has_tls: bool, error: &tonic::transport::Error) -> Failure {
    // The outer message is only "transport error". The innermost cause is more useful to the user.
    let mut cause: &(dyn std::error::Error + 'static) = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    // These errors mean that the server was reached but the TLS handshake failed.
    let is_handshake = cause.downcast_ref::<io::Error>().is_some_and(|error| {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, InvalidData, UnexpectedEof};
        matches!(error.kind(), BrokenPipe | ConnectionReset | InvalidData | UnexpectedEof)
    });
    if has_tls && is_handshake {
        let cause = cause.to_string();
        let message = format!("TLS connection to {address} failed: {cause}");
        return Failure::new(Exit::Unavailable, "TLS", message)
            .retry(Retry::Safe)
            .advice(tls::advice(&cause));
    }
    let message = format!("cannot connect to a Callboard node at {address}: {cause}");
    Failure::new(Exit::Unavailable, "UNREACHABLE", message)
        .retry(Retry::Safe)
        .advice("start a node with `callboard dev`, or set another address with --server or CALLBOARD_SERVER")
}
