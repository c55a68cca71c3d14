//! A client that sends the protocol's own messages, with request ids, retries and failover.

mod call_stream;
mod direct;
mod nodes;
mod order;
mod queries;
mod retries;
mod routes;
mod streams;

use std::{fmt, sync::Arc, time::Duration};

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeResponse, PublishRequest, PublishResponse,
    gateway_service_client::GatewayServiceClient,
};
use futures::{TryFutureExt, future::Either};
use prost::Message;
use tokio::sync::Semaphore;
use tonic::{Response, Status};

use self::{
    nodes::{Nodes, StreamPin},
    order::CallOrder,
    retries::Retries,
};
use super::{Channel, MESSAGE_BYTES_MAX, request_id};
use crate::{Code, Connection, Error, Result, connection::Dialer, error::SizeLimit, time};

/// The maximum number of unanswered calls of one client. It equals the largest mailbox limit.
const PENDING_CALLS_MAX: usize = 100_000;
/// The largest request that fits into a node's 4 MiB message. A larger one would break the stream that calls share.
const REQUEST_BYTES_MAX: u32 = (4 << 20) - (64 << 10);

/// How a client sends calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// In batches on one stream per node, which has the lowest overhead.
    #[default]
    Stream,
    /// As one gRPC request each, which a load balancer can distribute.
    Unary,
}

/// The settings of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The default is [`Connection::from_env`].
    pub connection: Connection,
    /// The default is [`Transport::Stream`].
    pub transport: Transport,
    /// The timeout of a request that has none of its own, including all retries. The default is 30 seconds.
    pub timeout: Duration,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Connection::from_env().into()
    }
}

impl From<Connection> for ClientOptions {
    fn from(connection: Connection) -> Self {
        Self { connection, transport: Transport::Stream, timeout: Duration::from_secs(30) }
    }
}

/// The settings of one [`Client::rpc_with`].
#[derive(Clone, Copy, Debug, Default)]
pub struct RpcOptions {
    /// Replaces the client's timeout.
    pub timeout: Option<Duration>,
    /// Retries only if the node certainly did not act on the request. Set it for a request that is not idempotent.
    pub at_most_once: bool,
}

/// An untyped client. It connects on first use, and its clones share their connections.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    nodes: Nodes,
    order: CallOrder,
    pending: Semaphore,
    transport: Transport,
    timeout: Duration,
}

impl Client {
    /// Creates a client from [`ClientOptions`] or a [`Connection`]. Fails if the settings are invalid.
    pub fn new(options: impl Into<ClientOptions>) -> Result<Self> {
        let ClientOptions { connection, transport, timeout } = options.into();
        let routing = connection.routing.clone()?;
        let nodes = Nodes::new(Dialer::new(connection)?, routing);
        let pending = Semaphore::new(PENDING_CALLS_MAX);
        Ok(Self(Arc::new(Shared {
            nodes,
            order: CallOrder::default(),
            pending,
            transport,
            timeout,
        })))
    }

    /// Makes a call, and retries it under the same request id until `timeout_ms` has passed.
    ///
    /// The client fills in `request_id`, `created_at_ms` and `timeout_ms` if they are unset. Calls to one actor run in
    /// the order in which their futures were first polled. Dropping the future cancels the call.
    pub async fn invoke(&self, mut request: InvokeRequest) -> Result<InvokeResponse> {
        check_size("call", &request)?;
        let _permit = self.0.pending.try_acquire().map_err(|_| too_many_calls())?;
        let mut retries = self.retries(request.timeout_ms);
        retries.identify(&mut request.request_id, &mut request.created_at_ms);
        let result = self.invoke_in_order(&request, retries).await;
        let request_id = request.request_id;
        match result {
            Ok(response) => Ok(InvokeResponse { request_id, ..response }),
            Err(error) => Err(Error { request_id: Some(request_id.into()), ..error }),
        }
    }

    async fn invoke_in_order(
        &self,
        request: &InvokeRequest,
        mut retries: Retries,
    ) -> Result<InvokeResponse> {
        let is_delayed = request.delay_ms != 0 || request.due_at_ms != 0;
        let mut slot = (!is_delayed).then(|| self.0.order.join(request));
        loop {
            let send = |after_request_id, pin: &mut StreamPin| {
                let (timeout_ms, age_ms) = retries.timing();
                let attempt =
                    InvokeRequest { timeout_ms, age_ms, after_request_id, ..request.clone() };
                self.send(attempt, pin)
            };
            let reply = match &slot {
                Some(slot) => retries.before_deadline(slot.send(send)).await??,
                None => send(String::new(), &mut StreamPin::Primary)?,
            };
            let error = match retries.attempt(reply).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            match &slot {
                Some(slot) if error.is_platform(&["OUT_OF_ORDER"]) => slot.out_of_order(),
                Some(slot) if !error.is_from_actor() => slot.rejected(retries.delay(error)?),
                _ => {
                    // The call has run in its position, and a retry may succeed only after a later call has run.
                    slot = None;
                    retries.wait(error).await?;
                }
            }
        }
    }

    /// Starts one attempt. On a stream, the call has its position as soon as this function returns.
    fn send<'a>(
        &'a self,
        request: InvokeRequest,
        pin: &mut StreamPin,
    ) -> Result<impl Future<Output = Result<InvokeResponse>> + use<'a>> {
        let nodes = &self.0.nodes;
        Ok(match self.0.transport {
            Transport::Stream => Either::Left(nodes.call(request, pin)?),
            Transport::Unary => Either::Right(Box::pin(
                nodes.rpc(|channel| async { gateway(channel).invoke(request).await }),
            )),
        })
    }

    /// Publishes a message to a channel. Unset fields and retries are handled as in [`invoke`](Self::invoke).
    pub async fn publish(&self, mut request: PublishRequest) -> Result<PublishResponse> {
        check_size("message", &request)?;
        let mut retries = self.retries(request.timeout_ms);
        retries.identify(&mut request.request_id, &mut request.created_at_ms);
        let published = retries.run(|(timeout_ms, age_ms)| {
            let request = PublishRequest { timeout_ms, age_ms, ..request.clone() };
            self.0.nodes.rpc(|channel| async { gateway(channel).publish(request).await })
        });
        let request_id = Some(request.request_id.as_str().into());
        published.map_err(|error| Error { request_id, ..error }).await
    }

    /// Calls any method of the generated gRPC clients, with authentication, retries and failover.
    ///
    /// A request may arrive twice. If it has a `request_id` field, set that to [`request_id()`].
    ///
    /// ```no_run
    /// # use callboard::proto::gateway::v1::{GetStateRequest, gateway_service_client::GatewayServiceClient};
    /// # async fn run(client: callboard::raw::Client, request: GetStateRequest) -> callboard::Result<()> {
    /// let state = client
    ///     .rpc(request, |channel, request| async { GatewayServiceClient::new(channel).get_state(request).await })
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub async fn rpc<Q: Clone, T, F>(&self, request: Q, send: impl Fn(Channel, Q) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.rpc_with(RpcOptions::default(), request, send).await
    }

    /// Like [`rpc`](Self::rpc), with options.
    pub async fn rpc_with<Q: Clone, T, F>(
        &self,
        options: RpcOptions,
        request: Q,
        send: impl Fn(Channel, Q) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut retries = self.retries(options.timeout.map_or(0, time::timeout_millis));
        retries.at_most_once = options.at_most_once;
        retries.run(|_| self.0.nodes.rpc(|channel| send(channel, request.clone()))).await
    }

    fn retries(&self, timeout_ms: u32) -> Retries {
        Retries::new(if timeout_ms == 0 {
            time::timeout_millis(self.0.timeout)
        } else {
            timeout_ms
        })
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("transport", &self.0.transport).finish_non_exhaustive()
    }
}

pub(crate) fn gateway(channel: Channel) -> GatewayServiceClient<Channel> {
    GatewayServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

fn check_size(what: &str, request: &impl Message) -> Result<()> {
    SizeLimit::Payload.check(what, request.encoded_len(), REQUEST_BYTES_MAX)
}

fn too_many_calls() -> Error {
    let message = format!(
        "this client has {PENDING_CALLS_MAX} unanswered calls; the call was not sent, wait for some of them to complete"
    );
    Error::platform(Code::ResourceExhausted, "TOO_MANY_CALLS", message).retryable()
}
