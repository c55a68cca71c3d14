//! `DemandService` of `callboard.control.v1`: adds up the demand for hosts over all nodes.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::{
    control::v1::{
        GetDemandRequest, GetDemandResponse, SessionLoad, TypeActivity, TypeDemand,
        demand_service_server::DemandService,
    },
    peer::v1::{SurveyRequest, survey_request::About},
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{NodeId, NodeState, Target, Tick};
use futures::future::{join, join_all};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::{
    host::SessionEntry,
    stats_query::{StatsCollector, qualified_names, sees_host},
};
use crate::{
    demand::{ActorCounts, Demand},
    forward::Client,
    router::not_synced,
};

/// How long a node may take to respond before it counts as silent.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

impl StatsCollector {
    /// Returns the types and sessions of this node. Returns `None` without a lease: the node then takes no work, and
    /// would look idle.
    pub(super) async fn own_demand(&self) -> Option<GetDemandResponse> {
        let demand = self.router.demand().await.filter(|_| self.has_lease())?;
        let catalog = self.router.catalog();
        let sessions = self.sessions.all();
        let types = catalog.types().iter().filter_map(|it| {
            let ActorCounts { running, waiting, background } = *demand.types.get(&it.view.id)?;
            let system = it.view.system.to_string();
            let r#type = it.view.name.to_string();
            (running + waiting > 0).then_some(TypeDemand {
                system,
                r#type,
                running,
                waiting,
                background,
            })
        });
        let sessions = sessions.values().map(|it| session_load(it, self.router.node(), &demand));
        Some(GetDemandResponse {
            types: types.collect(),
            sessions: sessions.collect(),
            ..GetDemandResponse::default()
        })
    }

    /// Fills in this node's running and waiting actors.
    pub(super) async fn add_demand(&self, types: &mut [TypeActivity]) {
        let demand = self.router.demand().await.unwrap_or_default();
        let catalog = self.router.catalog();
        for activity in types {
            let runtime = catalog.type_of(&activity.system, &activity.r#type);
            if let Some(counts) = runtime.and_then(|it| demand.types.get(&it.view.id)) {
                (activity.running, activity.waiting) = (counts.running, counts.waiting);
            }
        }
    }

    fn has_lease(&self) -> bool {
        self.router.lease().is_valid_at(Tick::now())
    }

    async fn cluster_demand(&self) -> GetDemandResponse {
        let others = self.others().into_iter().map(|(node, client)| async move {
            (node, timeout(RESPONSE_TIMEOUT, peer_demand(client)).await)
        });
        let (own, mut shares) =
            join(timeout(RESPONSE_TIMEOUT, self.own_demand()), join_all(others)).await;
        shares.push((self.router.node(), own));
        shares.sort_by_key(|(node, _)| *node);
        let mut total = GetDemandResponse::default();
        let catalog = self.router.catalog();
        for (node, share) in shares {
            let Ok(Some(share)) = share else {
                total.silent_nodes.push(node.0);
                continue;
            };
            if catalog.view.nodes.iter().any(|it| it.id == node && it.state == NodeState::Up) {
                total.nodes.push(node.0);
            }
            total.types.extend(share.types);
            total.sessions.extend(share.sessions);
        }
        total.types = sum_by_type(total.types);
        total.sessions.sort_by_key(|it| (it.node_id, it.session_id));
        total
    }
}

/// Returns `None` if the peer cannot be reached, has no lease, or is too old to know the query.
async fn peer_demand(client: Option<Client>) -> Option<GetDemandResponse> {
    let request = SurveyRequest { about: Some(About::Demand(GetDemandRequest {})) };
    client?.survey(request).await.ok()?.into_inner().demand
}

fn sum_by_type(shares: Vec<TypeDemand>) -> Vec<TypeDemand> {
    let mut sums = BTreeMap::<_, TypeDemand>::new();
    for share in shares {
        let sum = sums.entry((share.system, share.r#type)).or_default();
        sum.running += share.running;
        sum.waiting += share.waiting;
        sum.background += share.background;
    }
    sums.into_iter().map(|((system, r#type), sum)| TypeDemand { system, r#type, ..sum }).collect()
}

fn session_load(entry: &SessionEntry, node: NodeId, demand: &Demand) -> SessionLoad {
    let link = &entry.link;
    let running = demand.sessions.get(&link.id).copied().unwrap_or_default();
    let (turns, failed_turns) = link.turn_counts();
    SessionLoad {
        node_id: node.0,
        session_id: link.id.0,
        instance_id: link.info.instance_id.clone(),
        name: link.info.name.clone(),
        remote_address: link.info.remote_address.clone(),
        version: link.info.version.clone(),
        types: qualified_names(&entry.types),
        excluded_types: qualified_names(&entry.excluded_types),
        draining: link.is_draining(),
        running: running.count,
        longest_turn_ms: running.longest_ms,
        turns,
        failed_turns,
    }
}

#[tonic::async_trait]
impl DemandService for StatsCollector {
    async fn get_demand(
        &self,
        request: Request<GetDemandRequest>,
    ) -> Result<Response<GetDemandResponse>, Status> {
        // Without a lease, even the list of nodes may be out of date.
        if !self.has_lease() {
            return Err(to_status(&not_synced()));
        }
        let auth = AuthContext::of(&request);
        let mut demand = self.cluster_demand().await;
        demand.types.retain(|it| auth.sees(&Target::of_type(&it.system, &it.r#type)));
        demand.sessions.retain(|it| sees_host(&auth, it.types.iter().chain(&it.excluded_types)));
        Ok(Response::new(demand))
    }
}
