//! Reconciles an ActorHost.

mod machine_rollout;
mod machine_scaling;
mod machine_usage;
mod model;
mod monitor;
mod objects;
mod plan;
mod pods;
mod weights;

use std::{collections::HashMap, sync::Arc};

use kube::{ResourceExt, runtime::events::EventType};
use parking_lot::Mutex;

pub(crate) use self::model::system_name;
use self::{
    model::Model,
    monitor::Monitor,
    objects::{COMPONENT, ENDPOINT_SECRET, Environment},
    plan::{Observed, Plan},
};
use crate::{
    backoff::DELAY_MIN,
    clock,
    cluster::{Cluster, keys},
    context::{Context, Key, Pass, Reconciler, Tracked, demand, key},
    kubernetes::{
        Kubernetes,
        pod::{self, Pod},
        secret::Retention,
    },
    names::{Owner, POOL_LABEL},
    problem::Result,
    resources::host::HostSpec,
    template::Image,
};

#[derive(Default)]
pub(crate) struct Hosts(Mutex<HashMap<Key, Arc<Monitor>>>);

impl Hosts {
    pub(crate) fn forget(&self, key: &Key) {
        self.0.lock().remove(key);
    }

    fn monitor(&self, pass: &Pass<'_, HostSpec>, cluster: &Cluster) -> Arc<Monitor> {
        let key = key(pass.object);
        let mut monitors = self.0.lock();
        if let Some(monitor) = monitors.get(&key).filter(|it| it.watches(cluster)) {
            return Arc::clone(monitor);
        }
        let monitor =
            Arc::new(Monitor::start(cluster, Arc::clone(&pass.cx.hosts.queue), key.clone()));
        // The ActorHost may have been deleted during this reconciliation.
        if pass.cx.hosts.cache.get(&key.0, &key.1).is_some() {
            monitors.insert(key, Arc::clone(&monitor));
        }
        monitor
    }
}

impl Reconciler for Hosts {
    type Spec = HostSpec;

    fn tracked(cx: &Context) -> &Tracked<HostSpec> {
        &cx.hosts
    }

    async fn reconcile(&self, spec: &HostSpec, pass: &mut Pass<'_, HostSpec>) -> Result<()> {
        let Pass { cx, owner, object, .. } = *pass;
        let kubernetes = &cx.kubernetes;
        let pods = kubernetes.pods.component(owner, COMPONENT);
        let pods: Vec<Pod> = pods.iter().map(|it| Pod::from(&**it)).collect();
        let has_ready_pod = plan::count_pods(owner, &pods, &mut pass.status);
        pass.findings.is_available = Some(has_ready_pod);
        pass.findings.ignored = model::ignored_fields(spec, object.annotations());
        let model = Model::new(&owner.name, spec, object.annotations())?;

        pass.findings.is_available = Some(false);
        let (cluster, system) =
            cx.system(owner, &model.system).await.map_err(|problem| {
                match (&spec.actor_system, problem.reason) {
                    (None, "ActorSystemNotFound") => problem.about(
                        "spec.actorSystem is not set, so Spawn's annotation or default applies",
                    ),
                    _ => problem,
                }
            })?;
        let demand = demand(&cluster, &system).await;
        pass.findings.is_available = Some(has_ready_pod && demand.is_ok());
        let secret = keys::KeySecret {
            suffix: COMPONENT,
            retention: Retention::Delete,
            rules: &model.rules,
            generated: &[ENDPOINT_SECRET],
        };
        let credentials = keys::ensure(&cluster, &cx.secrets(owner), secret).await?;

        let observed = observe(kubernetes, owner, &pods, &credentials.key);
        let plan = self
            .monitor(pass, &cluster)
            .with(|usage, demand| Plan::new(&model, &pass.status, &observed, usage, demand))?;
        let previous = pass.status.rollout.clone();
        plan.record(&mut pass.status);
        pass.due_in = plan.due_in;
        pass.findings.is_available =
            Some((has_ready_pod || plan.starts_on_demand()) && demand.is_ok());
        if previous.is_some() && previous != pass.status.rollout {
            // A decision is stored before it takes effect, so that the next leader cannot decide differently.
            kubernetes.write_status::<HostSpec>(owner, &pass.status).await?;
            let message = machine_rollout::describe(&plan.rollout);
            kubernetes.event(owner, EventType::Normal, "Rollout", &message).await;
            // The next step must not wait for the backoff of an unrelated error, such as a crashing stable Pod.
            pass.due_in = Some(DELAY_MIN);
        }

        // A canary must have its weight before its first Pod connects, or it would receive its full share of the turns.
        let weights_result = match &demand {
            Ok(_) => weights::apply(&cluster, &owner.name, &plan).await,
            Err(problem) => Err(problem.clone().about(&format!("ActorSystem {}", model.system))),
        };
        if plan.rollout.canary.as_ref().is_some_and(|canary| canary.step == 0 && !canary.started) {
            weights_result.clone()?;
        }
        pods::update(kubernetes, owner, &plan).await?;
        let image = Image::new(&system, system.status.image.as_ref().unwrap_or(&cx.options.image));
        let user = cx.pod_user;
        let objects = Environment { owner, model: &model, credentials: &credentials, image, user }
            .objects(&plan);
        let applied = Box::pin(kubernetes.sync(owner, COMPONENT, &objects)).await?;
        let deployments = applied.deployments.iter().map(|it| pod::deployed(it).err());
        let problems =
            [weights_result.err(), plan.problem(&observed)].into_iter().chain(deployments);
        let problems = problems.chain([plan.pool_without_pods(&observed)]).flatten();
        // Report the first failure, or else the first problem that only describes progress.
        problems.min_by_key(|problem| problem.is_progress).map_or(Ok(()), Err)
    }
}

fn observe<'a>(
    kubernetes: &Kubernetes,
    owner: &Owner,
    pods: &'a [Pod],
    key: &'a str,
) -> Observed<'a> {
    let deployments = kubernetes.deployments.component(owner, COMPONENT);
    let sizes = deployments.iter().filter_map(|it| {
        Some((it.labels().get(POOL_LABEL)?.clone(), pod::replicas(it)?.try_into().ok()?))
    });
    let can_create_pods = deployments.iter().any(|it| {
        it.name_any() == owner.name && pod::deployed(it).err().is_none_or(|it| it.is_progress)
    });
    Observed { can_create_pods, pods, sizes: sizes.collect(), key, now: clock::now() }
}

#[cfg(test)]
mod tests;
