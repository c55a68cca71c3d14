//! Gathers the inputs for the decisions about an ActorSystem's cluster id, and records the result.

use kube::{ResourceExt, runtime::events::EventType};

use super::{
    machine_identity::{Claim, Identity},
    store_move::get_store,
};
use crate::{
    clock::{self, Time},
    cluster::{Cluster, keys},
    context::{Context, key},
    names::{Owner, REPLACE_ANNOTATION},
    problem::Result,
    resources::system::{FoundCluster, MovePhase, System, SystemStatus},
};

pub(super) fn observe(
    cx: &Context,
    system: &System,
    status: &SystemStatus,
    has_database: bool,
) -> Identity {
    let age = |it: &System| (it.metadata.creation_timestamp.clone(), key(it));
    let systems = cx.all_systems.list();
    let claims =
        systems.iter().map(|it| &**it).filter(|it| key(*it) != key(system)).filter_map(|other| {
            let (namespace, name) = key(other);
            Some(Claim {
                cluster_id: other.status.cluster_id.clone()?,
                system: format!("{namespace}/{name}"),
                is_older: age(other) < age(system),
            })
        });
    Identity {
        name: system.name_any(),
        known: status.cluster_id.clone(),
        replaceable: system.annotations().get(REPLACE_ANNOTATION).map(|it| it.trim().to_owned()),
        has_database,
        may_have_switched: status
            .r#move
            .as_ref()
            .is_some_and(|it| matches!(it.phase, MovePhase::Switching | MovePhase::Restarting)),
        claims: claims.collect(),
    }
}

/// Records the cluster that the nodes report, either as the ActorSystem's own or as refused.
pub(super) async fn record(
    cx: &Context,
    owner: &Owner,
    cluster: &Cluster,
    identity: &Identity,
    id: &str,
    status: &mut SystemStatus,
) -> Result<()> {
    if identity.known.as_deref() == Some(id) {
        return Ok(());
    }
    let found = FoundCluster { id: id.to_owned(), is_empty: keys::has_none(cluster).await? };
    if let Some(problem) = identity.refusal(&found) {
        status.refused_cluster = Some(found);
        return Err(problem);
    }
    if let Some(known) = &identity.known {
        let message = format!("cluster {id} has replaced cluster {known}");
        cx.kubernetes.event(owner, EventType::Warning, "ClusterReplaced", &message).await;
    }
    report_restore(cx, owner, cluster).await;
    status.cluster_id = Some(found.id);
    Ok(())
}

/// Tells the user which state a node has restored, because that shows how much was lost.
async fn report_restore(cx: &Context, owner: &Owner, cluster: &Cluster) {
    let Some(restored) = get_store(cluster).await.ok().and_then(|it| it.restored) else { return };
    let time = clock::format(Time::from_millis(restored.time_ms.unsigned_abs()));
    let message = format!("restored the state of {time} from {}", restored.url);
    cx.kubernetes.event(owner, EventType::Normal, "Restored", &message).await;
    if restored.is_restore_from_ignored {
        let message = "restoreFrom was not used, because backup.url already held a backup";
        cx.kubernetes.event(owner, EventType::Warning, "RestoreFromIgnored", message).await;
    }
}
