//! Expands the nodes' volumes. A StatefulSet cannot do that itself.

use kube::api::Patch;
use serde_json::json;

use super::objects::Layout;
use crate::{
    context::Context,
    kubernetes::{apply_params, kind::Kind, pod::Pod},
    problem::{Problem, Result},
};

pub(super) async fn expand(cx: &Context, layout: &Layout<'_>, pods: &[Pod]) -> Result<()> {
    let Some(size) = layout.volume_size() else { return Ok(()) };
    let api = cx.kubernetes.api(Kind::PersistentVolumeClaim, &layout.owner.namespace);
    // Only a bound claim can be expanded.
    for pod in pods.iter().filter(|pod| !pod.ip.is_empty()) {
        let name = format!("data-{}", pod.name);
        let claim = api.get(&name).await?;
        let current =
            claim.data["spec"]["resources"]["requests"]["storage"].as_str().and_then(bytes);
        if current.is_some() && current < bytes(size) {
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
        _ => return None,
    };
    Some((number.parse::<f64>().ok()? * base.powi(exponent)).round())
}
