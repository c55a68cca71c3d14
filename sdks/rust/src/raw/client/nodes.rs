//! A client's connections. Any node accepts any request, so the client uses one node until it fails.
//!
//! The stream to that node is the *primary stream*. It supplies the routes with which calls go directly to their owners.

use std::sync::Arc;

use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse};
use futures::{TryFutureExt, future::Either};
use parking_lot::Mutex;
use tonic::{Response, Status, transport};

use super::{
    call_stream::{CallStream, RouteListener},
    direct::{DirectStream, DirectStreams},
    routes::RouteTable,
};
use crate::{
    Error, Result,
    connection::{Authorization, Dialer},
    error::CONNECTION_LOST,
    raw::Channel,
};

/// The reasons of errors that are specific to one node.
const FAILOVER_REASONS: [&str; 5] =
    [CONNECTION_LOST, "LEASE_LOST", "NOT_OWNER", "SHUTTING_DOWN", "STORE_UNAVAILABLE"];

pub(super) struct Nodes {
    dialer: Arc<Dialer>,
    routing: bool,
    current: Arc<Mutex<Current>>,
}

struct Current {
    /// Increases with each failover. Modulo the number of nodes, it selects the node in use.
    generation: usize,
    connections: Vec<Connections>,
    /// The number of primary streams that have been opened.
    opened: u64,
    direct: DirectStreams,
}

#[derive(Default)]
struct Connections {
    channel: Option<transport::Channel>,
    /// The stream has its own connection, so that many open requests cannot delay it.
    primary: Option<Primary>,
}

struct Primary {
    number: u64,
    stream: Arc<CallStream>,
    authorization: Authorization,
    /// A node sends each route once per stream, and failover may return to this stream. So each has its own table.
    routes: RouteTable,
}

/// The stream that a call must use, because earlier calls to its actor are in flight there.
#[derive(Default)]
pub(super) enum StreamPin {
    #[default]
    Unpinned,
    /// The current primary stream. Across a failover, `after_request_id` keeps the order.
    Primary,
    Direct(Arc<DirectStream>),
}

impl StreamPin {
    /// Returns true if further calls must wait until the calls in flight have completed or failed.
    pub(super) fn is_blocked(&self) -> bool {
        matches!(self, Self::Direct(stream) if !stream.takes_calls())
    }
}

/// The node and the token with which a request was sent.
pub(super) struct Route {
    generation: usize,
    authorization: Authorization,
}

impl Nodes {
    pub(super) fn new(dialer: Dialer, routing: bool) -> Self {
        // Start at a random node to spread the load.
        let generation = rand::random_range(0..dialer.addresses.len());
        let connections = dialer.addresses.iter().map(|_| Connections::default()).collect();
        let current =
            Current { generation, connections, opened: 0, direct: DirectStreams::default() };
        Self { dialer: Arc::new(dialer), routing, current: Arc::new(Mutex::new(current)) }
    }

    /// Adds a call to the pinned stream. Without a pin, chooses a stream and pins it.
    pub(super) fn call<'a>(
        &'a self,
        request: InvokeRequest,
        pin: &mut StreamPin,
    ) -> Result<impl Future<Output = Result<InvokeResponse>> + use<'a>> {
        if matches!(pin, StreamPin::Unpinned) {
            *pin = self.direct_stream(&request).map_or(StreamPin::Primary, StreamPin::Direct);
        }
        if let StreamPin::Direct(stream) = pin {
            let stream = stream.clone();
            let reply = stream.clone().call(request);
            return Ok(Either::Left(
                reply.map_err(move |error| self.direct_failed(&stream, error)),
            ));
        }
        let (stream, route) = self.primary_stream()?;
        Ok(Either::Right(stream.call(request).map_err(move |error| self.failed(&route, error))))
    }

    fn direct_stream(&self, request: &InvokeRequest) -> Option<Arc<DirectStream>> {
        let current = &mut *self.current.lock();
        let primary = current.connections[self.index(current.generation)].primary.as_ref()?;
        let owner =
            primary.routes.owner(request.actor.as_ref()?).filter(|_| primary.stream.is_open())?;
        current.direct.ready(owner, &self.dialer)
    }

    fn primary_stream(&self) -> Result<(Arc<CallStream>, Route)> {
        let current = &mut *self.current.lock();
        let generation = current.generation;
        let index = self.index(current.generation);
        let primary = match &mut current.connections[index].primary {
            Some(primary) if primary.stream.is_open() => primary,
            closed => {
                current.opened += 1;
                closed.insert(self.open_primary(index, current.opened)?)
            }
        };
        let authorization = primary.authorization.clone();
        Ok((primary.stream.clone(), Route { generation, authorization }))
    }

    fn open_primary(&self, index: usize, number: u64) -> Result<Primary> {
        let channel = self.dialer.dial(&self.dialer.addresses[index])?;
        let authorization = self.dialer.authorization()?;
        let listener = self.routing.then(|| self.route_listener(index, number));
        let stream = CallStream::open(Channel::new(channel, authorization.clone()), listener);
        Ok(Primary { number, stream, authorization, routes: RouteTable::default() })
    }

    fn route_listener(&self, index: usize, number: u64) -> RouteListener {
        // A strong reference would keep the streams open after the client is dropped.
        let current = Arc::downgrade(&self.current);
        Box::new(move |identity, routes| {
            let Some(current) = current.upgrade() else { return };
            let mut current = current.lock();
            let primary = current.connections[index].primary.as_mut();
            if let Some(primary) = primary.filter(|primary| primary.number == number) {
                primary.routes.update(identity, routes);
                current.retire_unlisted();
            }
        })
    }

    /// Stops using a direct stream if the primary stream may do better. Returns the error to report.
    fn direct_failed(&self, stream: &DirectStream, error: Error) -> Error {
        // The stream's token may have been renewed since the stream was opened.
        let is_denied = error.is_platform(&["UNAUTHENTICATED"]);
        if is_denied || error.is_platform(&FAILOVER_REASONS) {
            self.current.lock().direct.failed(stream);
        }
        if is_denied { error.with_retry(crate::Retry::SameId) } else { error }
    }

    /// Makes one attempt of a request on the current node.
    pub(super) async fn rpc<T, F>(&self, send: impl FnOnce(Channel) -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        Ok(self.routed_rpc(send).await?.0)
    }

    /// Like `rpc`, but also returns the route, for reporting the later failure of a stream.
    pub(super) async fn routed_rpc<T, F>(
        &self,
        send: impl FnOnce(Channel) -> F,
    ) -> Result<(T, Route)>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (channel, route) = self.channel()?;
        match send(channel).await {
            Ok(response) => Ok((response.into_inner(), route)),
            Err(status) => Err(self.failed(&route, status.into())),
        }
    }

    fn channel(&self) -> Result<(Channel, Route)> {
        let authorization = self.dialer.authorization()?;
        let mut current = self.current.lock();
        let generation = current.generation;
        let index = self.index(current.generation);
        let channel = match &mut current.connections[index].channel {
            Some(channel) => channel.clone(),
            none => none.insert(self.dialer.dial(&self.dialer.addresses[index])?).clone(),
        };
        Ok((Channel::new(channel, authorization.clone()), Route { generation, authorization }))
    }

    /// Moves to the next node or to a renewed token if that may help. Returns the error to report.
    pub(super) fn failed(&self, route: &Route, mut error: Error) -> Error {
        let index = self.index(route.generation);
        if error.is_platform(&["UNAUTHENTICATED"])
            && self.dialer.authorization().is_ok_and(|token| token != route.authorization)
        {
            let primary = &mut self.current.lock().connections[index].primary;
            primary.take_if(|primary| primary.authorization == route.authorization);
            return error.with_retry(crate::Retry::SameId);
        }
        let is_lost = error.is_platform(&[CONNECTION_LOST]);
        if is_lost {
            error.proto.message = format!("{}: {}", self.dialer.addresses[index], error.message());
        }
        let mut current = self.current.lock();
        // Many calls fail together when a node stops. Only the first failure moves to the next node.
        if error.is_platform(&FAILOVER_REASONS) && current.generation == route.generation {
            current.generation += 1;
            // A new channel reads the certificates again.
            current.connections[index].channel.take_if(|_| is_lost);
            current.retire_unlisted();
        }
        error
    }

    fn index(&self, generation: usize) -> usize {
        generation % self.dialer.addresses.len()
    }
}

impl Current {
    /// Retires the direct streams that the routes of the current primary stream omit.
    fn retire_unlisted(&mut self) {
        let primary = self.connections[self.generation % self.connections.len()].primary.as_ref();
        if let Some(primary) = primary.filter(|primary| primary.stream.is_open()) {
            self.direct.retain_listed(&primary.routes);
        }
    }
}
