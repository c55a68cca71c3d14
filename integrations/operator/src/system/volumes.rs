//! Manages the parts of the nodes' volumes that a StatefulSet cannot change.

use std::cmp::Ordering;

use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::objects::{Layout, TMP_VOLUME};
use crate::{
    context::Context,
    kubernetes::{apply_params, kind::Kind, pod::Pod, unless_gone},
    names::{EVICTABLE_VOLUMES_ANNOTATION, Owner},
    problem::{Problem, Result},
};

pub(super) async fn expand(cx: &Context, layout: &Layout<'_>, pods: &[Pod]) -> Result<()> {
    let Some(size) = layout.volume_size() else { return Ok(()) };
    let api = cx.kubernetes.api(Kind::PersistentVolumeClaim, &layout.owner.namespace);
    // Only a bound claim can be expanded.
    for pod in pods.iter().filter(|pod| !pod.ip.is_empty()) {
        let name = format!("data-{}", pod.name);
        let claim = api.get(&name).await?;
        if compare(&claim.data, size).is_lt() {
            let patch = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": {"resources": {"requests": {"storage": size}}},
            });
            api.patch(&name, &apply_params(), &Patch::Apply(patch)).await.map_err(|error| {
                let cause = Problem::from(error);
                Problem::new(
                    "VolumeNotExpanded",
                    format!("cannot apply spec.storage.size {size}: {cause}"),
                )
            })?;
        }
    }
    Ok(())
}

/// Reports a claim that waits for a larger volume than the spec asks for. Kubernetes cannot change an unbound claim.
pub(super) async fn check_pending(cx: &Context, layout: &Layout<'_>, pods: &[Pod]) -> Result<()> {
    let api = cx.kubernetes.api(Kind::PersistentVolumeClaim, &layout.owner.namespace);
    let size = layout.claim_size();
    for pod in pods.iter().filter(|pod| pod.ip.is_empty() && !pod.is_stopping) {
        let name = format!("data-{}", pod.name);
        if api.get_opt(&name).await?.is_some_and(|claim| is_oversized_and_unused(&claim.data, size))
        {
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
fn is_oversized_and_unused(claim: &Value, size: &str) -> bool {
    let sources = ["volumeName", "dataSource", "dataSourceRef", "selector"];
    claim["status"]["phase"] == "Pending"
        && sources.iter().all(|field| claim["spec"][field].is_null())
        && compare(claim, size).is_gt()
}

/// Annotates the Pods for the Cluster Autoscaler. In the Pod template, that would restart the nodes of older releases.
pub(super) async fn allow_eviction(cx: &Context, owner: &Owner, pods: &[Pod]) -> Result<()> {
    let api = cx.kubernetes.api(Kind::Pod, &owner.namespace);
    let patch = json!({"metadata": {"annotations": {EVICTABLE_VOLUMES_ANNOTATION: TMP_VOLUME}}});
    for pod in pods.iter().filter(|it| !it.annotations.contains_key(EVICTABLE_VOLUMES_ANNOTATION)) {
        unless_gone(api.patch(&pod.name, &PatchParams::default(), &Patch::Merge(&patch)).await)?;
    }
    Ok(())
}

/// Compares the request of a claim or a claim template with a size. An unreadable request counts as equal.
pub(super) fn compare(claim: &Value, size: &str) -> Ordering {
    let request = claim["spec"]["resources"]["requests"]["storage"].as_str().and_then(bytes);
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

    fn claim(size: &str) -> Value {
        json!({"spec": {"resources": {"requests": {"storage": size}}}, "status": {"phase": "Pending"}})
    }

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
        assert!(is_oversized_and_unused(&claim, "1Gi") && !is_oversized_and_unused(&claim, "1Ti"));
        claim["spec"]["volumeName"] = "kept".into();
        assert!(!is_oversized_and_unused(&claim, "1Gi"));
    }
}
