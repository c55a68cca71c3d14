//! The part of the fake gateway that reports its identity and sends routes.

use callboard_proto::gateway::v1::{
    InvokeStreamRequest, InvokeStreamResponse, NodeIdentity, Routes,
};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tonic::Status;

use super::{
    check::{Check, Failure},
    fixture::START_TIMEOUT,
};

type Item = Result<InvokeStreamResponse, Status>;

/// Until it is given an identity, the gateway ignores `want_identity`, as an old node does.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeRouting(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    identity: Option<NodeIdentity>,
    /// The streams that asked for routes. The references are weak, so that they do not keep a stream open.
    subscribers: Vec<mpsc::WeakSender<Item>>,
    counts: Counts,
}

/// Counts the events on all `InvokeStream`s of one gateway.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) route_requests: usize,
    pub(super) identity_requests: usize,
    pub(super) closed_streams: usize,
}

impl FakeRouting {
    pub(super) fn set_identity(&self, identity: Option<NodeIdentity>) {
        self.0.send_modify(|state| state.identity = identity);
    }

    /// Sends routes on the streams that asked for them, ahead of any later reply.
    pub(super) fn announce(&self, routes: &Routes) {
        let state = self.0.borrow();
        for stream in state.subscribers.iter().filter_map(mpsc::WeakSender::upgrade) {
            state.send(&stream, Some(routes.clone()));
        }
    }

    pub(super) fn received(&self, request: &InvokeStreamRequest, stream: &mpsc::Sender<Item>) {
        self.0.send_modify(|state| {
            if request.want_routes {
                state.counts.route_requests += 1;
                state.subscribers.push(stream.downgrade());
            }
            if request.want_identity {
                state.counts.identity_requests += 1;
                state.send(stream, None);
            }
        });
    }

    pub(super) fn stream_closed(&self) {
        self.0.send_modify(|state| state.counts.closed_streams += 1);
    }

    pub(super) fn counts(&self) -> Counts {
        self.0.borrow().counts
    }

    pub(super) async fn until(&self, what: &str, condition: impl Fn(Counts) -> bool) -> Check {
        let mut states = self.0.subscribe();
        let met = timeout(START_TIMEOUT, states.wait_for(|state| condition(state.counts))).await;
        met.map(drop).map_err(|_| Failure(format!("timed out waiting until {what}")))
    }
}

impl State {
    fn send(&self, stream: &mpsc::Sender<Item>, routes: Option<Routes>) {
        if self.identity.is_some() {
            let identity = self.identity.clone();
            // The send fails only if the client has disconnected.
            let _ = stream.try_send(Ok(InvokeStreamResponse { replies: vec![], routes, identity }));
        }
    }
}
