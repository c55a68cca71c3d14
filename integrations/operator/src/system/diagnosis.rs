//! Finds out why a node is missing or not ready, when its Pod's status does not say.

use std::{net::SocketAddr, time::Duration};

use callboard::proto::control::v1::{HealthProblem, HealthReport};
use futures::future::join_all;
use http_body_util::{BodyExt, Limited};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;

use crate::{
    clock::Time,
    cluster::Cluster,
    context::Context,
    kubernetes::pod::Pod,
    names::{ADMIN_PORT, Owner},
    problem::{Problem, Result},
};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_BYTES_MAX: usize = 16 << 10;
/// The words with which a starting node reports a restore.
const RESTORING: &str = "restoring the backup";
const EVENTS_MAX: u32 = 200;
/// How long after its grace period a deleted Pod may still exist.
const DELETION_MARGIN: Duration = Duration::from_secs(60);

/// Reports a Pod on a machine that no longer responds. Only a person can confirm that the machine is off.
pub(super) fn stuck_pod(pod: &Pod, now: Time) -> Option<Problem> {
    let advice = "if its machine is down, delete the Kubernetes Node or taint it with node.kubernetes.io/out-of-service";
    (now > pod.deadline? + DELETION_MARGIN)
        .then(|| Problem::new("PodStuck", format!("Pod {} does not stop; {advice}", pod.name)))
}

/// Fails if a node's health report shows that some node cannot serve. Its Pod stays ready for a few more seconds.
pub(super) async fn check_health(cluster: &Cluster) -> Result<()> {
    cluster.health().await?.as_ref().and_then(outage).map_or(Ok(()), Err)
}

fn outage(report: &HealthReport) -> Option<Problem> {
    let is_outage = |it: &&HealthProblem| it.blocking || it.reason == "NODE_WITHOUT_DATABASE";
    let problem = report.problems.iter().find(is_outage)?;
    Some(Problem::new("NodeNotReady", format!("a node reports: {}", problem.text)))
}

/// Returns the name of each unready Pod, and the cause in its node's health report.
pub(super) async fn health_reports(pods: &[Pod]) -> Vec<(String, String)> {
    join_all(pods.iter().filter(|pod| !pod.is_ready).map(health_report)).await
}

/// Finds a node that is restoring a backup, which may take any time.
pub(super) fn restore(reports: &[(String, String)]) -> Option<Problem> {
    let (pod, report) = reports.iter().find(|(_, report)| report.contains(RESTORING))?;
    Some(Problem::progress("Restoring", format!("Pod {pod}: {report}")))
}

async fn health_report(pod: &Pod) -> (String, String) {
    let probe = async {
        let url = format!("http://{}/readyz", SocketAddr::new(pod.ip.parse().ok()?, ADMIN_PORT));
        let client = Client::builder(TokioExecutor::new()).build_http::<String>();
        let body = client.get(url.parse().ok()?).await.ok()?.into_body();
        let body = Limited::new(body, PROBE_BYTES_MAX).collect().await.ok()?.to_bytes();
        let body = String::from_utf8_lossy(&body);
        Some(body.lines().filter(|line| *line != "not ready").collect::<Vec<_>>().join("; "))
    };
    let cause = tokio::time::timeout(PROBE_TIMEOUT, probe).await.ok().flatten();
    (pod.name.clone(), cause.unwrap_or_else(|| "see its log".to_owned()))
}

/// Returns why the StatefulSet cannot create a Pod. Unlike a Deployment, it reports that only in an event.
pub(super) async fn missing_pods(cx: &Context, owner: &Owner) -> Option<Problem> {
    let selector = format!("involvedObject.kind=StatefulSet,involvedObject.name={}", owner.name);
    let api = cx.kubernetes.api::<Event>(&owner.namespace);
    let events = api.list(&ListParams::default().fields(&selector).limit(EVENTS_MAX)).await.ok()?;
    let last = events.into_iter().max_by_key(|event| event.last_timestamp.clone())?;
    (last.reason? == "FailedCreate")
        .then(|| Problem::new("PodsRejected", last.message.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_problem_that_stops_calls_is_an_outage() {
        for (reason, blocking, is_outage) in [
            ("A_LATER_REASON", true, true),
            ("NODE_WITHOUT_DATABASE", false, true),
            ("NO_FAULT_TOLERANCE", false, false),
        ] {
            let problem = HealthProblem { reason: reason.into(), blocking, ..Default::default() };
            let report = HealthReport { problems: vec![problem], ..HealthReport::default() };
            assert_eq!(outage(&report).is_some(), is_outage, "{reason}");
        }
    }
}
