//! Writes the readiness gates and deletion costs of host Pods.

use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::plan::{DELETION_COST, Plan};
use crate::{
    clock,
    kubernetes::{Kubernetes, kind::Kind, unless_gone},
    names::{Owner, REGISTERED_CONDITION},
    problem::Result,
};

/// Uses plain patches, because an apply would try to create a Pod that has just been deleted.
pub(super) async fn update(kubernetes: &Kubernetes, owner: &Owner, plan: &Plan<'_>) -> Result<()> {
    let api = kubernetes.api(Kind::Pod, &owner.namespace);
    let params = PatchParams::default();
    for (pod, is_registered) in &plan.gates {
        let patch = Patch::Strategic(json!({"status": {"conditions": [{
            "type": REGISTERED_CONDITION,
            "status": if *is_registered { "True" } else { "False" },
            "lastTransitionTime": clock::format(clock::now()),
        }]}}));
        unless_gone(api.patch_status(&pod.name, &params, &patch).await)?;
    }
    for (pod, cost) in &plan.costs {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {DELETION_COST: cost}}}));
        unless_gone(api.patch(&pod.name, &params, &patch).await)?;
    }
    Ok(())
}
