//! A client's connections. Any node accepts any request, so the client uses one node until it fails.

use std::sync::Arc;

use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse};
use futures::TryFutureExt;
use parking_lot::Mutex;
use tonic::{Response, Status, transport};

use super::call_stream::CallStream;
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
    dialer: Dialer,
    current: Mutex<Current>,
}

struct Current {
    /// Increases with each failover. Modulo the number of nodes, it selects the node in use.
    generation: usize,
    connections: Vec<Connections>,
}

#[derive(Default)]
struct Connections {
    channel: Option<transport::Channel>,
    /// The stream has its own connection, so that many open requests cannot delay it.
    stream: Option<(Arc<CallStream>, Authorization)>,
}

/// The node and the token with which a request was sent.
pub(super) struct Route {
    generation: usize,
    authorization: Authorization,
}

impl Nodes {
    pub(super) fn new(dialer: Dialer) -> Self {
        // Start at a random node to spread the load.
        let generation = rand::random_range(0..dialer.addresses.len());
        let connections = dialer.addresses.iter().map(|_| Connections::default()).collect();
        Self { dialer, current: Mutex::new(Current { generation, connections }) }
    }

    /// Adds a call to the current node's stream.
    pub(super) fn call(
        &self,
        request: InvokeRequest,
    ) -> Result<impl Future<Output = Result<InvokeResponse>>> {
        let mut current = self.current.lock();
        let (generation, index) = (current.generation, self.index(current.generation));
        let (stream, authorization) = match &mut current.connections[index].stream {
            Some(open) if open.0.is_open() => open.clone(),
            closed => {
                let channel = self.dialer.dial(&self.dialer.addresses[index])?;
                let authorization = self.dialer.authorization()?;
                let stream = CallStream::open(Channel::new(channel, authorization.clone()));
                closed.insert((stream, authorization)).clone()
            }
        };
        drop(current);
        let route = Route { generation, authorization };
        Ok(stream.call(request).map_err(move |error| self.failed(&route, error)))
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
        let (generation, index) = (current.generation, self.index(current.generation));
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
            let stream = &mut self.current.lock().connections[index].stream;
            stream.take_if(|(_, token)| *token == route.authorization);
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
        }
        error
    }

    fn index(&self, generation: usize) -> usize {
        generation % self.dialer.addresses.len()
    }
}
