//! One sample of a cluster's demand for hosts. It is indexed once, because every ActorHost reads every sample.

use std::collections::BTreeMap;

use callboard::proto::control::v1::{GetDemandResponse, SessionLoad};

pub(crate) struct Demand {
    /// The sessions by the name of their host. The name is empty for older SDKs.
    pub(crate) sessions: BTreeMap<String, Vec<SessionLoad>>,
    /// The number of actors that need a host, by `system/type`.
    pub(crate) actors: BTreeMap<String, u64>,
    /// The nodes with which every host should have a session.
    pub(crate) nodes: Vec<u64>,
    pub(crate) silent_nodes: Vec<u64>,
}

impl From<GetDemandResponse> for Demand {
    fn from(response: GetDemandResponse) -> Self {
        let mut sessions = BTreeMap::<_, Vec<_>>::new();
        for session in response.sessions {
            sessions.entry(session.name.clone()).or_default().push(session);
        }
        let actors = response.types.iter().map(|it| {
            (
                format!("{}/{}", it.system, it.r#type),
                it.running.saturating_sub(it.background) + it.waiting,
            )
        });
        Self {
            sessions,
            actors: actors.collect(),
            nodes: response.nodes,
            silent_nodes: response.silent_nodes,
        }
    }
}
