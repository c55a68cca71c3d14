//! Runs the reconcilers for the queued resources, and reports their results as conditions, events and metrics.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::{StreamExt, future::ready, stream};
use kube::{
    ResourceExt,
    runtime::{
        Controller,
        controller::{Action, Config},
        events::EventType,
        reflector::ObjectRef,
    },
};

use crate::{
    activator::Activators,
    backoff::DELAY_MIN,
    clock,
    context::{Context, History, Pass, Reconciler, key},
    host::Hosts,
    names::{Owner, PAUSED_ANNOTATION},
    problem::{Problem, Result},
    resources::{Custom, Spec, conditions::Findings},
    system::Systems,
    watches::Watches,
};

/// The most resources of one kind that are reconciled at a time.
const CONCURRENCY_MAX: u16 = 16;
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for recording that a reconciliation has failed.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(10);

/// Manages one namespace, or all of them.
pub(crate) async fn run(cx: Arc<Context>, namespace: Option<String>) {
    cx.all_systems.add(cx.systems.cache.store.clone());
    let hosts = Arc::new(Hosts::default());
    let watches = Watches { cx: &cx, namespace: namespace.as_deref() };
    let control = async {
        // With an incomplete cache, keys and schedules would look unused.
        cx.filled().await;
        tokio::join!(
            control(Arc::new(Systems), &cx),
            control(Arc::clone(&hosts), &cx),
            control(Arc::new(Activators), &cx),
        );
    };
    tokio::join!(Box::pin(watches.run(&hosts)), Box::pin(control));
}

async fn control<R: Reconciler>(reconciler: Arc<R>, cx: &Arc<Context>) {
    let tracked = R::tracked(cx);
    let triggers = Arc::clone(&tracked.queue).into_stream();
    let run = |cached: Arc<Custom<R::Spec>>, cx: Arc<Context>| {
        let reconciler = Arc::clone(&reconciler);
        Box::pin(async move { Ok(Action::requeue(attempt(&*reconciler, &cx, cached).await)) })
    };
    Controller::for_stream(stream::pending(), tracked.cache.store.clone())
        .with_config(Config::default().concurrency(CONCURRENCY_MAX))
        .reconcile_on(triggers.map(|(namespace, name)| ObjectRef::new(&name).within(&namespace)))
        .run(run, |_, never: &Infallible, _| match *never {}, Arc::clone(cx))
        .for_each(|_| ready(()))
        .await;
}

/// How a reconciliation ended.
#[derive(Default)]
struct Outcome {
    problem: Option<Problem>,
    /// The time until a deadline for which the resource waits.
    due_in: Option<Duration>,
    /// The resource's version after the reconciliation, if that is known.
    version: Option<String>,
}

/// Reconciles a resource once, and returns the delay before the next time.
async fn attempt<R: Reconciler>(
    reconciler: &R,
    cx: &Context,
    cached: Arc<Custom<R::Spec>>,
) -> Duration {
    let tracked = R::tracked(cx);
    let key = key(&*cached);
    let owner = Owner::new(&*cached);
    let History { mut backoff, version } =
        tracked.histories.lock().remove(&key).unwrap_or_default();
    // The status records the progress of rollouts, and the cache may not have the last write yet.
    let current = (version == cached.resource_version()).then(|| Arc::clone(&cached));
    let work = Box::pin(reconcile(reconciler, cx, &owner, current));
    let result = tokio::time::timeout(RECONCILE_TIMEOUT, work).await;
    let Outcome { problem, due_in, version } = match result.unwrap_or_else(|_| Err(timed_out())) {
        Ok(Some(outcome)) => outcome,
        Ok(None) => return R::RESYNC,
        Err(problem) => {
            let Owner { kind, namespace, name, .. } = &owner;
            tracing::warn!(
                kind,
                namespace,
                name,
                error = problem.message,
                "the reconciliation failed"
            );
            let record = Box::pin(record_failure::<R::Spec>(cx, &owner, &problem));
            // If Kubernetes is unreachable, only the metric and the log can show the failure.
            let _ = tokio::time::timeout(FAILURE_TIMEOUT, record).await;
            Outcome { problem: Some(problem), ..Outcome::default() }
        }
    };
    let generation = cached.metadata.generation.unwrap_or_default();
    let retry = backoff.next(generation, problem.as_ref(), clock::now());
    let reason = problem.as_ref().map_or("UpToDate", |it| it.reason);
    cx.telemetry.reconciliations.with_label_values(&[&owner.kind, reason]).inc();
    // The resource may have been deleted during this reconciliation.
    if tracked.cache.get(&key.0, &key.1).is_some() {
        let labels = [&owner.kind, &owner.namespace, &owner.name];
        cx.telemetry.resource_ready.with_label_values(&labels).set(problem.is_none().into());
        tracked.histories.lock().insert(key, History { backoff, version });
    }
    retry.into_iter().chain(due_in).fold(R::RESYNC, Duration::min)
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
async fn record_failure<S: Spec>(cx: &Context, owner: &Owner, problem: &Problem) -> Result<()> {
    let object: Custom<S> = cx.kubernetes.api(&owner.namespace).get(&owner.name).await?;
    let generation = object.metadata.generation.unwrap_or_default();
    let mut status = object.status.clone();
    S::conditions(&mut status).abandon(generation, problem, clock::now());
    if status != object.status {
        cx.kubernetes.write_status::<S>(owner, &status).await?;
        cx.kubernetes.event(owner, EventType::Warning, problem.reason, &problem.message).await;
    }
    Ok(())
}

/// Runs the reconciler and stores the status. Reads the resource first, unless `current` has it. Returns `None` for a
/// resource that is being deleted.
async fn reconcile<R: Reconciler>(
    reconciler: &R,
    cx: &Context,
    owner: &Owner,
    current: Option<Arc<Custom<R::Spec>>>,
) -> Result<Option<Outcome>> {
    let object = match current {
        None => cx.kubernetes.api(&owner.namespace).get_opt(&owner.name).await?.map(Arc::new),
        current => current,
    };
    let Some(object) = object.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return Ok(None);
    };
    let owner = &Owner::new(&*object);
    let status = object.status.clone();
    let mut pass =
        Pass { cx, object: &object, owner, status, findings: Findings::default(), due_in: None };
    let paused = object.annotations().get(PAUSED_ANNOTATION);
    let problem = match &object.spec {
        _ if paused.is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) => Some(Problem::new(
            "Paused",
            format!("remove the annotation {PAUSED_ANNOTATION} to continue"),
        )),
        Ok(spec) => Box::pin(reconciler.reconcile(spec, &mut pass)).await.err(),
        Err(problem) => Some(problem.clone()),
    };

    let conditions = R::Spec::conditions(&mut pass.status);
    let reason = problem.as_ref().map_or("UpToDate", |it| it.reason);
    let is_new = conditions.ready().is_none_or(|ready| ready.reason != reason);
    let generation = object.metadata.generation.unwrap_or_default();
    conditions.update(generation, problem.as_ref(), &pass.findings, clock::now());
    let mut version = object.resource_version();
    if pass.status != object.status {
        version = cx.kubernetes.write_status::<R::Spec>(owner, &pass.status).await?;
        // The status is also an input. For example, a host may scale to zero once its types are recorded.
        if problem.is_none() {
            pass.due_in = Some(DELAY_MIN);
        }
    }
    if is_new {
        let is_normal = problem.as_ref().is_none_or(|it| it.is_progress);
        let severity = if is_normal { EventType::Normal } else { EventType::Warning };
        let message = problem.as_ref().map_or("ready", |it| &it.message);
        cx.kubernetes.event(owner, severity, reason, message).await;
    }
    Ok(Some(Outcome { problem, due_in: pass.due_in, version }))
}
