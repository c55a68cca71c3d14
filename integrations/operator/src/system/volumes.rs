//! Manages the parts of the nodes' volumes that a StatefulSet cannot change.

use std::cmp::Ordering;

use k8s_openapi::{
    api::core::v1::{self, PersistentVolumeClaim as Claim},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::api::Patch;

use super::objects::{Layout, TMP_VOLUME};
use crate::{
    context::Context,
    kubernetes::{
        apply_params,
        pod::{self, Pod},
    },
    names::{EVICTABLE_VOLUMES_ANNOTATION, Owner},
    problem::{Problem, Result},
};

/// Returns a claim in which only the size is set.
pub(super) fn claim(size: &str) -> Claim {
    let requests = Some([("storage".into(), Quantity(size.into()))].into());
    let resources = Some(v1::VolumeResourceRequirements { requests, limits: None });
    let spec = Some(v1::PersistentVolumeClaimSpec { resources, ..Default::default() });
    Claim { spec, ..Default::default() }
}

pub(super) async fn expand(cx: &Context, layout: &Layout<'_>, pods: &[Pod]) -> Result<()> {
    let Some(size) = layout.volume_size() else { return Ok(()) };
    let api = cx.kubernetes.api::<Claim>(&layout.owner.namespace);
    // Only a bound claim can be expanded.
    for pod in pods.iter().filter(|pod| !pod.ip.is_empty()) {
        let name = format!("data-{}", pod.name);
        if compare(&api.get(&name).await?, size).is_lt() {
            api.patch(&name, &apply_params(), &Patch::Apply(claim(size))).await.map_err(
                |error| {
                    let cause = Problem::from(error);
                    Problem::new(
                        "VolumeNotExpanded",
                        format!("cannot apply spec.storage.size {size}: {cause}"),
                    )
                },
            )?;
        }
    }
    Ok(())
}

/// Reports a claim that waits for a larger volume than the spec asks for. Kubernetes cannot change an unbound claim.
pub(super) async fn check_pending(cx: &Context, layout: &Layout<'_>, pods: &[Pod]) -> Result<()> {
    let api = cx.kubernetes.api::<Claim>(&layout.owner.namespace);
    let size = layout.claim_size();
    for pod in pods.iter().filter(|pod| pod.ip.is_empty() && !pod.is_stopping) {
        let name = format!("data-{}", pod.name);
        if api.get_opt(&name).await?.is_some_and(|claim| is_oversized_and_unused(&claim, size)) {
            // The StatefulSet creates both again at once, and kubectl may then wait for the new ones to disappear.
            let message = format!(
                "claim {name} has no volume yet, and asks for more than spec.storage.size {size}; if this lasts, run \
                 `kubectl delete pvc/{name} pod/{} --wait=false`",
                pod.name
            );
            return Err(Problem::new("ClaimPending", message));
        }
    }
    Ok(())
}

/// A claim that names a volume or a snapshot stands for data, even while it is pending.
fn is_oversized_and_unused(claim: &Claim, size: &str) -> bool {
    let spec = claim.spec.clone().unwrap_or_default();
    claim.status.as_ref().is_some_and(|it| it.phase.as_deref() == Some("Pending"))
        && spec.volume_name.is_none()
        && spec.data_source.is_none()
        && spec.data_source_ref.is_none()
        && spec.selector.is_none()
        && compare(claim, size).is_gt()
}

/// Annotates the Pods for the Cluster Autoscaler. In the Pod template, that would restart the nodes of older releases.
pub(super) async fn allow_eviction(cx: &Context, owner: &Owner, pods: &[Pod]) -> Result<()> {
    let api = cx.kubernetes.api(&owner.namespace);
    for pod in pods.iter().filter(|it| !it.annotations.contains_key(EVICTABLE_VOLUMES_ANNOTATION)) {
        pod::annotate(&api, &pod.name, EVICTABLE_VOLUMES_ANNOTATION, TMP_VOLUME).await?;
    }
    Ok(())
}

/// Compares the request of a claim or a claim template with a size. An unreadable request counts as equal.
pub(super) fn compare(claim: &Claim, size: &str) -> Ordering {
    let requests = claim.spec.as_ref().and_then(|it| it.resources.as_ref()?.requests.as_ref());
    let request = requests.and_then(|it| bytes(&it.get("storage")?.0));
    match request.zip(bytes(size)) {
        // Kubernetes rewrites a quantity in another unit, and rounds it.
        Some((request, size)) if (request - size).abs() > 1.0 + size * f64::EPSILON => {
            request.total_cmp(&size)
        }
        _ => Ordering::Equal,
    }
}

fn bytes(quantity: &str) -> Option<f64> {
    let (number, unit) =
        quantity.split_at(quantity.find(char::is_alphabetic).unwrap_or(quantity.len()));
    let base: f64 = if unit.ends_with('i') { 1024.0 } else { 1000.0 };
    let exponent = match unit.trim_end_matches('i') {
        "m" => -1,
        "" => 0,
        "k" | "K" => 1,
        "M" => 2,
        "G" => 3,
        "T" => 4,
        "P" => 5,
        "E" => 6,
        _ => return None,
    };
    Some((number.parse::<f64>().ok()? * base.powi(exponent)).round())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_equals_the_form_in_which_kubernetes_stores_it() {
        for (stored, size) in [("1536Gi", "1.5Ti"), ("107374182400m", "0.1Gi"), ("1P", "1000T")] {
            assert!(compare(&claim(stored), size).is_eq(), "{size}");
        }
        assert!(compare(&claim("1P"), "1Gi").is_gt() && compare(&claim("1G"), "1Gi").is_lt());
    }

    #[test]
    fn only_a_claim_without_data_is_proposed_for_deletion() {
        let mut claim = claim("1Ti");
        claim.status.get_or_insert_default().phase = Some("Pending".into());
        assert!(is_oversized_and_unused(&claim, "1Gi") && !is_oversized_and_unused(&claim, "1Ti"));
        claim.spec.get_or_insert_default().volume_name = Some("kept".into());
        assert!(!is_oversized_and_unused(&claim, "1Gi"));
    }
}
