//! Runs the reconcilers when something changes, and reports their results as conditions, events and metrics.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::ready, stream};
use kube::{
    Client, ResourceExt,
    api::DynamicObject,
    runtime::{
        Controller,
        controller::{Action, Config},
        events::EventType,
        reflector::ObjectRef,
    },
};
use serde::Deserialize;
use serde_json::json;

use crate::{
    activator::Activators,
    clock,
    cluster::Clusters,
    context::{AllSystems, Context, Pass, Queue, Reconciler, key},
    host::Hosts,
    kubernetes::{
        Kubernetes,
        cache::{Cache, Change},
        kind::Kind,
    },
    names::{HOST_LABEL, Owner, PAUSED_ANNOTATION, SYSTEM_LABEL},
    options::Options,
    problem::{Problem, Result},
    resources::conditions::{Conditions, Findings},
    system::Systems,
    telemetry::Telemetry,
    template::PodUser,
};

/// The most resources of one kind that are reconciled at a time.
const CONCURRENCY_MAX: u16 = 16;
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for recording that a reconciliation has failed.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// Manages one namespace, or all of them.
pub(crate) async fn run(
    client: Client,
    namespace: Option<String>,
    options: Arc<Options>,
    pod_user: PodUser,
    all_systems: Arc<AllSystems>,
    telemetry: Arc<Telemetry>,
) {
    let (cache, changes) = Cache::watch(&client, namespace.as_deref());
    all_systems.add(cache.store(Kind::ActorSystem));
    let cx = Arc::new(Context {
        kubernetes: Kubernetes::new(client, cache),
        options,
        pod_user,
        all_systems,
        clusters: Clusters::default(),
        system_queue: Arc::default(),
        host_queue: Arc::default(),
        activator_queue: Arc::default(),
    });
    let hosts = Arc::new(Hosts::default());
    let watch = changes.for_each(|change| {
        if let (Some(old), None) = (&change.old, &change.new) {
            forget(&cx, &hosts, &telemetry, change.kind, old);
        }
        schedule(&cx, &change);
        ready(())
    });
    let control = async {
        // With an incomplete cache, keys and schedules would look unused.
        cx.kubernetes.cache.filled().await;
        tokio::join!(
            control(Arc::new(Systems), &cx.system_queue, &cx, &telemetry),
            control(Arc::clone(&hosts), &cx.host_queue, &cx, &telemetry),
            control(Arc::new(Activators), &cx.activator_queue, &cx, &telemetry),
        );
    };
    tokio::join!(watch, control);
}

/// Releases the memory and connections of a deleted resource.
fn forget(cx: &Context, hosts: &Hosts, telemetry: &Telemetry, kind: Kind, object: &DynamicObject) {
    let key = key(object);
    match kind {
        Kind::ActorSystem => cx.clusters.forget(&key),
        Kind::ActorHost => hosts.forget(&key),
        _ => {}
    }
    // This fails only if the object has no such metric.
    let _ = telemetry.resource_ready.remove_label_values(&[&format!("{kind:?}"), &key.0, &key.1]);
}

/// Queues the resources that a change affects.
fn schedule(cx: &Context, Change { kind, old, new }: &Change) {
    let Some(object) = new.as_ref().or(old.as_ref()) else { return };
    let (namespace, name) = key(object);
    let queue = match kind {
        Kind::ActorSystem => &cx.system_queue,
        Kind::ActorHost => &cx.host_queue,
        Kind::Activator => &cx.activator_queue,
        _ => {
            for (label, queue) in [(SYSTEM_LABEL, &cx.system_queue), (HOST_LABEL, &cx.host_queue)] {
                if let Some(owner) = object.labels().get(label) {
                    queue.push((namespace.clone(), owner.clone()));
                }
            }
            return;
        }
    };
    let differs = |part: fn(&DynamicObject) -> serde_json::Value| {
        old.as_deref().map(part) != new.as_deref().map(part)
    };
    // A write of the status must not cause another reconciliation.
    if differs(|it| json!([it.metadata.generation, it.metadata.annotations])) {
        queue.push((namespace.clone(), name));
    }
    if *kind == Kind::ActorSystem {
        if differs(|it| {
            let status = &it.data["status"];
            let is_down = status["readyReplicas"] == 0;
            json!([status["clusterId"], status["refusedCluster"], status["image"], is_down])
        }) {
            cx.wake_dependents(&namespace);
        }
    } else if new.is_none()
        || (*kind == Kind::Activator && differs(|it| json!(it.metadata.generation)))
    {
        // The ActorSystem removes the keys, schedules and connectors that are no longer declared.
        cx.system_queue.push_all(&cx.kubernetes.cache.list(Kind::ActorSystem, &namespace));
    }
}

async fn control<R: Reconciler>(
    reconciler: Arc<R>,
    queue: &Arc<Queue>,
    cx: &Arc<Context>,
    telemetry: &Arc<Telemetry>,
) {
    let triggers = Arc::clone(queue).into_stream();
    let triggers = triggers
        .map(|(namespace, name)| ObjectRef::new_with(&name, R::KIND.resource()).within(&namespace));
    let run = |cached: Arc<DynamicObject>, cx: Arc<Context>| {
        let reconciler = Arc::clone(&reconciler);
        let telemetry = Arc::clone(telemetry);
        Box::pin(async move {
            let work = reconcile(&*reconciler, &cx, &telemetry, &cached);
            let result = tokio::time::timeout(RECONCILE_TIMEOUT, work).await;
            let result = result.unwrap_or_else(|_| Err(timed_out()));
            if let Err(problem) = &result {
                let record = record_failure(R::KIND, &cx, &telemetry, &cached, problem);
                // If Kubernetes is unreachable, only the metric and the log can show the failure.
                let _ = tokio::time::timeout(FAILURE_TIMEOUT, record).await;
            }
            result
        })
    };
    let retry = |object: Arc<DynamicObject>, error: &Problem, _| {
        let (namespace, name) = key(&object);
        tracing::warn!(kind = ?R::KIND, namespace, name, error = error.message, "the reconciliation failed");
        Action::requeue(RETRY_INTERVAL)
    };
    Controller::for_stream_with(
        stream::pending(),
        cx.kubernetes.cache.store(R::KIND),
        R::KIND.resource(),
    )
    .with_config(Config::default().concurrency(CONCURRENCY_MAX))
    .reconcile_on(triggers)
    .run(run, retry, Arc::clone(cx))
    .for_each(|_| ready(()))
    .await;
}

fn timed_out() -> Problem {
    let seconds = RECONCILE_TIMEOUT.as_secs();
    let message = format!(
        "the reconciliation did not finish within {seconds} s, so the state is unknown; check that the API server, its \
         admission webhooks and the nodes respond"
    );
    Problem::new("Timeout", message)
}

/// Replaces the conditions after a reconciliation that stored no status. The rest of the status stays.
async fn record_failure(
    kind: Kind,
    cx: &Context,
    telemetry: &Telemetry,
    cached: &DynamicObject,
    problem: &Problem,
) -> Result<()> {
    let owner = Owner::of(kind, cached);
    count(kind, cx, telemetry, &owner, Some(problem));
    let object = cx.kubernetes.api(kind, &owner.namespace).get(&owner.name).await?;
    let before = Conditions::deserialize(&object.data["status"]).unwrap_or_default();
    let mut conditions = before.clone();
    conditions.abandon(object.metadata.generation.unwrap_or_default(), problem, clock::now());
    if conditions != before {
        let mut status = object.data["status"].clone();
        status["conditions"] = json!(conditions.conditions);
        status["observedGeneration"] = json!(conditions.observed_generation);
        cx.kubernetes.write_status(kind, &owner, status).await?;
        cx.kubernetes.event(&owner, EventType::Warning, problem.reason, &problem.message).await;
    }
    Ok(())
}

/// Updates the metrics.
fn count(
    kind: Kind,
    cx: &Context,
    telemetry: &Telemetry,
    owner: &Owner,
    problem: Option<&Problem>,
) {
    let reason = problem.map_or("UpToDate", |it| it.reason);
    telemetry.reconciliations.with_label_values(&[&owner.kind, reason]).inc();
    if cx.kubernetes.cache.get(kind, &owner.namespace, &owner.name).is_some() {
        let labels = [&owner.kind, &owner.namespace, &owner.name];
        telemetry.resource_ready.with_label_values(&labels).set(problem.is_none().into());
    }
}

async fn reconcile<R: Reconciler>(
    reconciler: &R,
    cx: &Context,
    telemetry: &Telemetry,
    cached: &DynamicObject,
) -> Result<Action> {
    let (namespace, name) = key(cached);
    // The status records the progress of rollouts, and the cache may not have the last write yet.
    let object = cx.kubernetes.api(R::KIND, &namespace).get_opt(&name).await?;
    let Some(object) = object.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return Ok(Action::await_change());
    };
    let owner = Owner::of(R::KIND, &object);
    let before = R::Status::deserialize(&object.data["status"]).unwrap_or_default();
    let mut pass = Pass {
        cx,
        object: &object,
        owner: &owner,
        status: before.clone(),
        findings: Findings::default(),
    };
    let is_paused = object
        .annotations()
        .get(PAUSED_ANNOTATION)
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    let problem = match R::Spec::deserialize(&object.data["spec"]) {
        _ if is_paused => Some(Problem::new(
            "Paused",
            format!("remove the annotation {PAUSED_ANNOTATION} to continue"),
        )),
        Ok(spec) => Box::pin(reconciler.reconcile(&spec, &mut pass)).await.err(),
        Err(error) => Some(Problem::invalid(error.to_string())),
    };

    let conditions = R::conditions(&mut pass.status);
    let reason = problem.as_ref().map_or("UpToDate", |it| it.reason);
    let is_new = conditions.ready().is_none_or(|ready| ready.reason != reason);
    conditions.update(
        object.metadata.generation.unwrap_or_default(),
        problem.as_ref(),
        &pass.findings,
        clock::now(),
    );
    if pass.status != before {
        cx.kubernetes.write_status(R::KIND, &owner, json!(pass.status)).await?;
    }
    let (severity, message, interval) = match &problem {
        None => (EventType::Normal, "ready", R::RESYNC),
        Some(it) if it.is_progress => (EventType::Normal, &*it.message, PROGRESS_INTERVAL),
        Some(it) => (EventType::Warning, &*it.message, RETRY_INTERVAL),
    };
    if is_new {
        cx.kubernetes.event(&owner, severity, reason, message).await;
    }
    count(R::KIND, cx, telemetry, &owner, problem.as_ref());
    Ok(Action::requeue(interval))
}
