//! Writes the readiness gates and deletion costs of host Pods.

use k8s_openapi::{api::core::v1, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::api::{Patch, PatchParams};

use super::plan::{DELETION_COST, Plan};
use crate::{
    kubernetes::{Kubernetes, pod::annotate, unless_gone},
    names::{Owner, REGISTERED_CONDITION},
    problem::Result,
};

pub(super) async fn update(kubernetes: &Kubernetes, owner: &Owner, plan: &Plan<'_>) -> Result<()> {
    let api = kubernetes.api::<v1::Pod>(&owner.namespace);
    for (pod, is_registered) in &plan.gates {
        let mut patch = Box::<v1::Pod>::default();
        patch.status.get_or_insert_default().conditions = Some(vec![v1::PodCondition {
            type_: REGISTERED_CONDITION.into(),
            status: if *is_registered { "True" } else { "False" }.into(),
            last_transition_time: Some(Time(Timestamp::now())),
            ..Default::default()
        }]);
        let patch = Patch::Strategic(patch);
        unless_gone(api.patch_status(&pod.name, &PatchParams::default(), &patch).await)?;
    }
    for (pod, cost) in &plan.costs {
        annotate(&api, &pod.name, DELETION_COST, cost).await?;
    }
    Ok(())
}
