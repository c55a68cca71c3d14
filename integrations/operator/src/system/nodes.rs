//! Observes the nodes of an ActorSystem, and carries out the step that the state machine chooses.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use callboard::proto::control::v1::{
    RemoveNodeRequest, cluster_service_client::ClusterServiceClient,
};
use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1, policy::v1::Eviction},
    apimachinery::pkg::apis::meta::v1::{DeleteOptions, ObjectMeta, Preconditions},
};
use kube::{
    api::{DeleteParams, ListParams, PostParams},
    runtime::events::EventType,
};
use serde::de::IgnoredAny;

use super::{
    diagnosis, identity,
    machine::{Member, NodePod, Observed, Step, initial_size, losses_tolerated},
    machine_identity::Identity,
    objects::{COMPONENT, Layout, MAINTENANCE_LABEL},
};
use crate::{
    clock,
    cluster::{Cluster, is_up, or_missing},
    context::Context,
    demand::Demand,
    kubernetes::{pod::Pod, unless_gone},
    names::{self, Owner, SYSTEM_LABEL},
    problem::{Problem, Result},
    resources::system::SystemStatus,
};

/// Lists the node Pods. The cache is not used, because a stale answer could stop a second node.
pub(super) async fn pods(cx: &Context, owner: &Owner) -> Result<Vec<Pod>> {
    let selector = format!("{SYSTEM_LABEL}={},{}={COMPONENT}", owner.name, names::COMPONENT);
    let api = cx.kubernetes.api::<v1::Pod>(&owner.namespace);
    let pods = api.list(&ListParams::default().labels(&selector)).await?;
    Ok(pods.iter().map(Pod::from).collect())
}

pub(super) struct Nodes<'a> {
    pub(super) cx: &'a Context,
    pub(super) cluster: &'a Cluster,
    pub(super) layout: &'a Layout<'a>,
    pub(super) identity: &'a Identity,
    pub(super) pods: &'a [Pod],
}

impl Nodes<'_> {
    /// Applies the nodes' objects and takes at most one step. Succeeds only if no step remains.
    pub(super) async fn reconcile(&self, status: &mut SystemStatus) -> Result<()> {
        let Layout { owner, replicas: wanted, .. } = *self.layout;
        let members = self.members(status).await;
        let sets = self.cx.kubernetes.api::<StatefulSet>(&owner.namespace);
        let live = sets.get_opt(&owner.name).await?.map(Box::new);
        if live.as_ref().is_some_and(|it| it.metadata.deletion_timestamp.is_some()) {
            return Err(Problem::progress("Updating", "waiting until the old StatefulSet is gone"));
        }
        let spec = live.as_ref().and_then(|it| it.spec.as_ref());
        let claims = spec.and_then(|it| it.volume_claim_templates.as_deref());
        let size = spec.and_then(|it| it.replicas?.try_into().ok());
        let size = size.unwrap_or_else(|| initial_size(wanted, status.members));
        let status = &*status;
        let apply = |size| async move {
            let objects = self.layout.objects(size, status, claims)?;
            Box::pin(self.cx.kubernetes.sync(owner, COMPONENT, &objects)).await
        };
        let applied = apply(size).await?;
        let revision = applied.stateful_sets.first().and_then(|set| current_revision(set));
        let observed = Observed {
            name: owner.name.clone(),
            wanted,
            size,
            known_members: status.members,
            is_in_maintenance: self.layout.is_idle,
            has_outdated_claim_size: claims.is_some_and(|it| self.layout.has_other_size(it)),
            pods: self.node_pods(revision),
            hosts_are_connected: members.is_ok()
                && self.cluster.demand().await.is_ok_and(|it| hosts_are_connected(&it)),
            members: members.clone().ok().flatten(),
        };
        let progress = |message: &str| Problem::progress(observed.activity(), message);
        let step = match revision {
            Some(_) => observed.next_step(),
            None => Step::Wait(progress("waiting for the StatefulSet controller")),
        };
        let action = match step {
            Step::Done => {
                if size > 0 {
                    diagnosis::check_health(self.cluster).await?;
                }
                return self.layout.check_storage_class(claims);
            }
            Step::Wait(problem) => {
                self.layout.check_storage_class(claims)?;
                let problem = self.identity.explain_crash(problem);
                return Err(self.explain(&observed, members.err()).await.unwrap_or(problem));
            }
            Step::WaitForNode { ordinal, is_overdue } => {
                let reports = diagnosis::health_reports(self.pods).await;
                if let Some(restore) = diagnosis::restore(&reports) {
                    return Err(restore);
                }
                if is_overdue {
                    let members = status.members.filter(|_| observed.members.is_none());
                    return Err(self.identity.explain(&reports, members));
                }
                let name = owner.child(&ordinal.to_string());
                return Err(progress(&format!("waiting for Pod {name} to become ready")));
            }
            Step::Recreate => self.recreate(live.as_deref()).await?,
            Step::Resize(new) => {
                apply(new).await.map(|_| format!("scaling from {size} to {new} nodes"))?
            }
            Step::Evict(ordinal) => self.evict(self.pod(ordinal)?).await?,
            Step::Replace(ordinal) => {
                let Pod { name, uid, .. } = self.pod(ordinal)?;
                let params = DeleteParams::background();
                self.cx
                    .kubernetes
                    .delete::<v1::Pod>(owner, name, Some(uid.clone()), params)
                    .await?;
                format!("replacing Pod {name}")
            }
            Step::Remove(id) => self.remove(id).await?,
            Step::RemoveAndShrink(id) => {
                let action = self.remove(id).await?;
                apply(size - 1).await.map(|_| action)?
            }
        };
        self.cx.kubernetes.event(owner, EventType::Normal, observed.activity(), &action).await;
        Err(progress("waiting for the last step to take effect"))
    }

    /// Asks the cluster for its members, and records them in the status. Returns `None` if it has no leader.
    async fn members(&self, status: &mut SystemStatus) -> Result<Option<Vec<Member>>> {
        if status.refused_cluster.is_some() || !self.pods.iter().any(|pod| pod.is_ready) {
            return Err(Problem::new("NodesUnreachable", "no node is ready"));
        }
        let cluster = self.cluster.status().await?;
        if !cluster.leader_answered || !cluster.lease_held {
            return Ok(None);
        }
        let owner = self.layout.owner;
        identity::record(self.cx, owner, self.cluster, self.identity, &cluster.cluster_id, status)
            .await?;
        let domain = format!(".{}:", self.layout.addresses.nodes);
        let members = cluster.nodes.iter().map(|node| Member {
            id: node.node_id,
            ordinal: node.address.split_once(&domain).and_then(|(pod, _)| self.ordinal(pod)),
            is_voter: node.voter,
            is_leader: node.node_id == cluster.leader_id,
            is_up: is_up(node),
        });
        let members: Vec<Member> = members.collect();
        let leader = members.iter().find(|it| it.is_leader).and_then(|it| it.ordinal);
        let outside = || format!("node {}", cluster.leader_id);
        status.leader =
            Some(leader.map_or_else(outside, |it| self.layout.owner.child(&it.to_string())));
        status.losses_tolerated = Some(losses_tolerated(&members));
        status.members = members.iter().filter_map(|it| it.ordinal?.checked_add(1)).max();
        Ok(Some(members))
    }

    /// Looks for a cause of waiting that needs the user's attention.
    async fn explain(&self, observed: &Observed, rpc_error: Option<Problem>) -> Option<Problem> {
        if let Some(problem) =
            self.pods.iter().find_map(|pod| diagnosis::stuck_pod(pod, clock::now()))
        {
            return Some(problem);
        }
        if observed.pods.len() < observed.size.into() {
            return diagnosis::missing_pods(self.cx, self.layout.owner).await;
        }
        // A Service needs a moment to route to a Pod that has just become ready.
        let has_settled =
            |pod: &NodePod| pod.is_ready && pod.unchanged_for > Duration::from_secs(10);
        rpc_error.filter(|_| observed.size > 0 && observed.pods.values().all(has_settled))
    }

    /// Uses the eviction API, so that the drain of a Kubernetes node cannot stop a second Pod at the same time.
    async fn evict(&self, Pod { name, uid, .. }: &Pod) -> Result<String> {
        let preconditions = Some(Preconditions { uid: Some(uid.clone()), resource_version: None });
        let eviction = Eviction {
            metadata: ObjectMeta { name: Some(name.clone()), ..Default::default() },
            delete_options: Some(DeleteOptions { preconditions, ..Default::default() }),
        };
        let api = self.cx.kubernetes.api::<v1::Pod>(&self.layout.owner.namespace);
        let params = PostParams::default();
        match api.create_subresource::<_, IgnoredAny>("eviction", name, &params, &eviction).await {
            Err(kube::Error::Api(status)) if status.code == 429 => Err(Problem::progress(
                "Updating",
                format!("a disruption budget does not allow restarting Pod {name} yet"),
            )),
            result => unless_gone(result).map(|()| format!("restarting Pod {name}")),
        }
    }

    async fn recreate(&self, set: Option<&StatefulSet>) -> Result<String> {
        if let Some(set) = set {
            let owner = self.layout.owner;
            let uid = set.metadata.uid.clone();
            self.cx
                .kubernetes
                .delete::<StatefulSet>(owner, &owner.name, uid, DeleteParams::orphan())
                .await?;
        }
        let size = self.layout.claim_size();
        Ok(format!(
            "replacing the StatefulSet, so that new claims have {size}; its Pods keep running"
        ))
    }

    async fn remove(&self, node_id: u64) -> Result<String> {
        let removed =
            self.cluster.rpc(RemoveNodeRequest { node_id }, |channel, request| async move {
                ClusterServiceClient::new(channel).remove_node(request).await
            });
        or_missing(removed.await).map(|_| format!("removed node {node_id} from the cluster"))
    }

    fn node_pods(&self, revision: Option<&str>) -> BTreeMap<u16, NodePod> {
        let pods = self.pods.iter();
        pods.filter_map(|pod| Some((self.ordinal(&pod.name)?, node_pod(pod, revision)))).collect()
    }

    fn ordinal(&self, pod: &str) -> Option<u16> {
        pod.strip_prefix(&self.layout.owner.child(""))?.parse().ok()
    }

    fn pod(&self, ordinal: u16) -> Result<&Pod> {
        let pod = self.pods.iter().find(|pod| self.ordinal(&pod.name) == Some(ordinal));
        pod.ok_or_else(|| {
            Problem::progress("WaitingForNodes", format!("Pod {ordinal} does not exist"))
        })
    }
}

/// Returns the revision of a StatefulSet's template, once Kubernetes has computed it.
fn current_revision(set: &StatefulSet) -> Option<&str> {
    let status = set.status.as_ref()?;
    status
        .update_revision
        .as_deref()
        .filter(|_| status.observed_generation == set.metadata.generation)
}

fn node_pod(pod: &Pod, revision: Option<&str>) -> NodePod {
    NodePod {
        is_current: revision == Some(pod.label("controller-revision-hash")),
        is_ready: pod.is_ready,
        is_idle: pod.labels.contains_key(MAINTENANCE_LABEL),
        is_running: pod.is_running,
        has_crashed: pod.crashes > 0,
        is_stopping: pod.is_stopping,
        unchanged_for: clock::now().saturating_sub(pod.since),
        problem: pod.problem.clone(),
    }
}

fn hosts_are_connected(demand: &Demand) -> bool {
    let serving = demand
        .sessions
        .values()
        .flatten()
        .filter(|session| !session.draining && !session.types.is_empty());
    let sessions: BTreeSet<_> =
        serving.map(|session| (&session.instance_id, &session.node_id)).collect();
    demand.silent_nodes.is_empty()
        && sessions
            .iter()
            .all(|(host, _)| demand.nodes.iter().all(|node| sessions.contains(&(host, node))))
}
