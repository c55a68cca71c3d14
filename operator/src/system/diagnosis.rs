//! Finds out why a node is missing or not ready, when its Pod's status does not say.

use std::{net::SocketAddr, time::Duration};

use http_body_util::{BodyExt, Limited};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use k8s_openapi::api::core::v1::Event;
use kube::{Api, api::ListParams};

use crate::{
    clock::Time,
    context::Context,
    kubernetes::pod::Pod,
    names::{ADMIN_PORT, Owner},
    problem::Problem,
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_BYTES_MAX: usize = 16 << 10;
const EVENTS_MAX: u32 = 200;
/// How long after its grace period a deleted Pod may still exist.
const DELETION_MARGIN: Duration = Duration::from_secs(60);

/// Reports a Pod on a machine that no longer responds. Only a person can confirm that the machine is off.
pub(super) fn stuck_pod(pod: &Pod, now: Time) -> Option<Problem> {
    let advice = "if its machine is down, delete the Kubernetes Node or taint it with node.kubernetes.io/out-of-service";
    (now > pod.deadline? + DELETION_MARGIN)
        .then(|| Problem::new("PodStuck", format!("Pod {} does not stop; {advice}", pod.name)))
}

/// Asks the node's readiness endpoint for the cause.
pub(super) async fn unready_node(pod: &Pod) -> Problem {
    let probe = async {
        let url = format!("http://{}/readyz", SocketAddr::new(pod.ip.parse().ok()?, ADMIN_PORT));
        let client = Client::builder(TokioExecutor::new()).build_http::<String>();
        let body = client.get(url.parse().ok()?).await.ok()?.into_body();
        let body = Limited::new(body, PROBE_BYTES_MAX).collect().await.ok()?.to_bytes();
        Some(String::from_utf8_lossy(&body).split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let cause = tokio::time::timeout(PROBE_TIMEOUT, probe).await.ok().flatten();
    let cause = cause.as_deref().unwrap_or("see its log").trim_start_matches("not ready ");
    let advice = match cause.contains("waiting for the cluster") {
        true => {
            "; if this lasts, most members are missing: restore the earlier spec.replicas, or recover the cluster"
        }
        false => "",
    };
    Problem::new("NodeNotReady", format!("Pod {} is not ready: {cause}{advice}", pod.name))
}

/// Returns why the StatefulSet cannot create a Pod. Unlike a Deployment, it reports that only in an event.
pub(super) async fn missing_pods(cx: &Context, owner: &Owner) -> Option<Problem> {
    let selector = format!("involvedObject.kind=StatefulSet,involvedObject.name={}", owner.name);
    let api = Api::<Event>::namespaced(cx.kubernetes.client.clone(), &owner.namespace);
    let events = api.list(&ListParams::default().fields(&selector).limit(EVENTS_MAX)).await.ok()?;
    let last = events.into_iter().max_by_key(|event| event.last_timestamp.clone())?;
    (last.reason? == "FailedCreate")
        .then(|| Problem::new("PodsRejected", last.message.unwrap_or_default()))
}
