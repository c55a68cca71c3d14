//! Finds out which store holds an ActorSystem's data, and how many nodes can run on it.
//!
//! The spec does not tell, because its database is empty until the data has moved there.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim as Claim};

use crate::{
    context::Pass,
    problem::Result,
    resources::system::{Store, SystemSpec},
};

/// Returns the store that holds the data, or `None` if there is no data yet.
pub(super) async fn locate(pass: &Pass<'_, SystemSpec>, wanted: Store) -> Result<Option<Store>> {
    let Pass { cx, owner, .. } = *pass;
    let is_formed = pass.status.cluster_id.is_some();
    if !is_formed && !has_volume(pass, 0).await? {
        return Ok(None);
    }
    if pass.status.store.is_some() {
        return Ok(pass.status.store);
    }
    if let Some(name) = recorded(pass, "store").await? {
        return Ok([Store::Sqlite, Store::Database].into_iter().find(|it| it.name() == name));
    }
    // The cluster is new, or an older release of the operator has created it.
    Ok(match cx.secrets(owner).get(&owner.child("node")).await? {
        Some(node) if node.get("storeUrl").is_none() => Some(Store::Sqlite),
        Some(_) => is_formed.then_some(Store::Database),
        None => is_formed.then_some(wanted),
    })
}

/// Returns true if no second node may start yet.
pub(super) async fn needs_single_node(
    spec: &SystemSpec,
    pass: &Pass<'_, SystemSpec>,
    has_database: bool,
) -> Result<bool> {
    // After a move, no node can join until the first one has restarted with the settings of a cluster.
    if !has_database || pass.status.r#move.is_some() {
        return Ok(true);
    }
    // Only a node that creates the cluster alone restores a backup.
    let may_restore = spec.backup.is_some() || spec.restore_from.is_some();
    if !may_restore || pass.status.cluster_id.is_some() {
        return Ok(false);
    }
    // The cluster of an earlier ActorSystem of this name needs its other members for a majority.
    let has_earlier_members = pass.status.image.is_some() && has_volume(pass, 1).await?;
    Ok(!has_earlier_members)
}

/// Reads an entry of the ConfigMap that outlives the ActorSystem, as its volumes do.
pub(super) async fn recorded(pass: &Pass<'_, SystemSpec>, key: &str) -> Result<Option<String>> {
    let api = pass.cx.kubernetes.api::<ConfigMap>(&pass.owner.namespace);
    let record = api.get_opt(&pass.owner.child("nodes")).await?;
    Ok(record.and_then(|it| it.data?.remove(key)))
}

async fn has_volume(pass: &Pass<'_, SystemSpec>, ordinal: u16) -> Result<bool> {
    let api = pass.cx.kubernetes.api::<Claim>(&pass.owner.namespace);
    let claim = api.get_opt(&format!("data-{}-{ordinal}", pass.owner.name)).await?;
    Ok(claim.is_some_and(|it| it.metadata.deletion_timestamp.is_none()))
}
