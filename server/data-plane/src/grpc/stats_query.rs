//! Queries statistics from this node's workers and from all other nodes. The caller of this module must check
//! permissions.

use std::{sync::Arc, time::Duration};

use callboard_proto::{
    control::v1::{ActorOrder, GetActivityRequest, Host, TypeActivity},
    peer::v1::{SurveyRequest, SurveyResponse, survey_request::About},
};
use callboard_transport::auth::AuthContext;
use callboard_types::{NodeId, NodeState, Target, limits};
use futures::future::{join, join_all};
use tokio::sync::{Semaphore, oneshot};

use super::host::{SessionEntry, Sessions};
use crate::{
    deliveries::pending,
    forward::{Client, Peers},
    insight,
    router::Router,
    workers::Message,
};

/// The timeout for a node's response. A node that has just died is still queried, because it counts as up until its
/// lease expires.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Collects statistics and live traces from workers and nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct StatsCollector {
    pub(super) router: Router,
    peers: Peers,
    pub(super) sessions: Sessions,
    /// A permit for each live trace.
    pub(super) traces: Arc<Semaphore>,
}

impl StatsCollector {
    pub(crate) fn new(router: Router, peers: Peers, sessions: Sessions) -> Self {
        Self { router, peers, sessions, traces: Arc::new(Semaphore::new(limits::TRACES_MAX)) }
    }

    /// Returns the counters of this node only, or none if a worker does not respond in time.
    pub async fn own_activity(&self) -> Vec<TypeActivity> {
        let query = self.query_local(About::Activity(GetActivityRequest::default()));
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, query).await;
        answer.map(|answer| answer.types).unwrap_or_default()
    }

    /// Runs a query on this node.
    pub(super) async fn query_local(&self, about: About) -> SurveyResponse {
        let mut response = SurveyResponse::default();
        if let About::Hosts(_) = about {
            let sessions = self.sessions.all();
            response.hosts =
                sessions.values().map(|entry| host(entry, self.router.node())).collect();
            return response;
        }
        if let About::Demand(_) = about {
            response.demand = self.own_demand().await;
            return response;
        }
        let workers = self.router.workers();
        let mut subject = Arc::new(about);
        for worker in 0..workers.count() {
            let mut from = 0;
            loop {
                let (to, answer) = oneshot::channel();
                workers
                    .send(worker, Message::StatsQuery { about: Arc::clone(&subject), from, to })
                    .await;
                let (share, next) = answer.await.unwrap_or_default();
                merge_into(&mut response, share);
                narrow(&mut response, &mut subject);
                from = next;
                if from == 0 {
                    break;
                }
            }
        }
        response.types = insight::merge_activity(response.types);
        if let About::Activity(_) = *subject {
            self.add_demand(&mut response.types).await;
        }
        // Keep only the newest failures, so that the response fits into a message.
        response.failures.sort_by_key(|turn| std::cmp::Reverse(super::insight::ended_at(turn)));
        response.failures.truncate(limits::FAILURES_LISTED_MAX as usize);
        response
    }

    /// Runs a query on all nodes. Also returns the ids of the nodes that did not respond.
    pub(super) async fn query_cluster(&self, about: About) -> (SurveyResponse, Vec<u64>) {
        let request = SurveyRequest { about: Some(about.clone()) };
        let others = self.others().into_iter().map(|(node, client)| {
            let request = request.clone();
            async move {
                let response = async { Some(client?.survey(request).await.ok()?.into_inner()) };
                (node, tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten())
            }
        });
        let (mut all, others) = join(self.query_local(about), join_all(others)).await;
        let mut silent = Vec::new();
        for (node, share) in others {
            match share {
                Some(share) => merge_into(&mut all, share),
                None => silent.push(node.0),
            }
        }
        (all, silent)
    }

    /// Returns the other nodes that may own actors.
    pub(super) fn others(&self) -> Vec<(NodeId, Option<Client>)> {
        let view = Arc::clone(&self.router.catalog().view);
        let living = view.nodes.iter().filter(|node| node.state != NodeState::Down);
        let others = living.map(|node| node.id).filter(|id| *id != self.router.node());
        others.map(|id| (id, self.peers.client(&view, id).map(|(_, client)| client))).collect()
    }
}

fn merge_into(all: &mut SurveyResponse, share: SurveyResponse) {
    all.types.extend(share.types);
    all.failures.extend(share.failures);
    all.actors.extend(share.actors);
    all.hosts.extend(share.hosts);
    all.unstored_calls.extend(share.unstored_calls);
    pending::keep_page(&mut all.unstored_calls);
}

/// Keeps one page of the actors found so far, and narrows the query to exclude keys beyond that page.
fn narrow(all: &mut SurveyResponse, about: &mut Arc<About>) {
    let About::Actors(search) = Arc::make_mut(about) else { return };
    let Some(asked) = &search.list else { return };
    insight::keep_first(&mut all.actors, asked.order(), asked.page_size as usize);
    if asked.order() == ActorOrder::Unspecified
        && let Some(last) = all.actors.last()
        && all.actors.len() == asked.page_size as usize
    {
        insight::key_of(last).clone_into(&mut search.until_key);
    }
}

/// Formats types as "system/type", in order.
pub(super) fn qualified_names(types: &[(String, String)]) -> Vec<String> {
    let mut names: Vec<_> = types.iter().map(|(system, name)| format!("{system}/{name}")).collect();
    names.sort();
    names
}

/// Returns true if the caller may view all types of a host, which are given as "system/type". A host without types is
/// visible to callers that may view the cluster.
pub(super) fn sees_host<'a>(
    auth: &AuthContext,
    types: impl IntoIterator<Item = &'a String>,
) -> bool {
    let mut types = types.into_iter().map(|it| it.split_once('/').unwrap_or_default()).peekable();
    if types.peek().is_none() {
        return auth.sees(&Target::CLUSTER);
    }
    types.all(|(system, name)| auth.sees(&Target::of_type(system, name)))
}

fn host(entry: &SessionEntry, node: NodeId) -> Host {
    let link = &entry.link;
    Host {
        session_id: link.id.0,
        instance_id: link.info.instance_id.clone(),
        sdk: link.info.sdk.clone(),
        runtime: link.info.runtime.clone(),
        types: qualified_names(&entry.types),
        in_flight: link.in_flight(),
        credits: link.credits(),
        draining: link.is_draining(),
        connected_at_ms: link.info.connected_at.0,
        version: link.info.version.clone(),
        remote_address: link.info.remote_address.clone(),
        node_id: node.0,
        name: link.info.name.clone(),
    }
}
