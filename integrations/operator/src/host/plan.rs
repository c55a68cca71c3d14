//! Combines the state machines into the desired state of an ActorHost. This module performs no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{
    machine_rollout::{self, Evidence},
    machine_scaling::{Autoscaler, Policy},
    machine_usage::{CANARY_POOL, LONG_TURN_MS, MAIN_POOL, PodUsage, PoolUsage, Usage},
    model::{Model, Scaling, Task, Workload},
};
use crate::{
    clock::Time,
    demand::Demand,
    kubernetes::pod::Pod,
    names::{HOST_LABEL, KEY_ANNOTATION, Owner, POOL_LABEL, VERSION_LABEL},
    problem::{Problem, Result},
    resources::host::{HostStatus, Revision, RolloutStatus},
};

pub(super) const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
/// How long a running Pod may take to register before the status reports a problem.
const REGISTRATION_GRACE: Duration = Duration::from_secs(60);

pub(super) struct Observed<'a> {
    pub(super) pods: &'a [Pod],
    /// The replicas of each pool's Deployment.
    pub(super) sizes: BTreeMap<String, u16>,
    /// True if the main Deployment exists, and Kubernetes reports no obstacle to creating its Pods.
    pub(super) can_create_pods: bool,
    /// The name of the current API key.
    pub(super) key: &'a str,
    pub(super) now: Time,
}

impl Observed<'_> {
    fn pool<'a>(&'a self, pool: &'a str) -> impl Iterator<Item = &'a Pod> + Clone {
        self.pods.iter().filter(move |pod| !pod.is_stopping && pod.label(POOL_LABEL) == pool)
    }
}

/// One Deployment.
pub(super) struct Pool<'a> {
    pub(super) name: &'a str,
    pub(super) version: String,
    pub(super) workload: Workload,
    pub(super) replicas: u16,
    pub(super) task: Option<&'a Task>,
}

impl<'a> Pool<'a> {
    fn new(
        name: &'a str,
        revision: &Revision,
        replicas: u16,
        task: Option<&'a Task>,
    ) -> Result<Self> {
        let workload = serde_json::from_str(&revision.workload);
        let workload = workload.map_err(|error| {
            Problem::invalid(format!("cannot read status.rollout.stable: {error}"))
        })?;
        Ok(Self { name, version: revision.version.clone(), workload, replicas, task })
    }
}

pub(super) struct Plan<'a> {
    model: &'a Model,
    pub(super) rollout: RolloutStatus,
    /// The main pool comes first.
    pub(super) pools: Vec<Pool<'a>>,
    pub(super) types: BTreeSet<String>,
    registered_version: Option<String>,
    registered_key: Option<String>,
    /// The percentage of the actors for each version other than the stable one.
    pub(super) weights: BTreeMap<String, u32>,
    /// The Pods whose readiness gate must change, with its new value.
    pub(super) gates: Vec<(&'a Pod, bool)>,
    /// The new deletion costs in the pools that are about to shrink.
    pub(super) costs: Vec<(&'a Pod, String)>,
    /// The time until the next deadline of the canary.
    pub(super) due_in: Option<Duration>,
    task_problem: Option<Problem>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        model: &'a Model,
        status: &HostStatus,
        observed: &'a Observed<'a>,
        usage: &mut Usage,
        demand: Option<&Demand>,
    ) -> Result<Self> {
        // Scaling to 0 by hand also stops the canary, and its clock.
        let is_stopped = matches!(model.scaling, Scaling::Fixed(0));
        let canary =
            status.rollout.as_ref().and_then(|it| it.canary.as_ref()).filter(|_| !is_stopped);
        track_pods(usage, observed);
        track_pools(usage, model, status, observed);
        // The first `follow` selects the canary whose turns `observe` counts. The second reads its updated clock.
        usage.follow(canary, observed.now);
        usage.observe(demand, observed.now);
        let elapsed = usage.follow(canary, observed.now);

        let size = |pool: &str| usage.pools.get(pool).map_or(0, |it| it.autoscaler.replicas);
        let replicas = match model.scaling {
            Scaling::Fixed(replicas) => replicas,
            Scaling::Demand(_) => size(MAIN_POOL),
            Scaling::Resources { replicas, policy, .. } => replicas.clamp(policy.min, policy.max),
        };
        // A canary takes load off the main Pods. If an HPA then removed them, there would be nothing to roll back to.
        let floor = observed.sizes.get(MAIN_POOL).filter(|_| canary.is_some() && replicas > 0);
        let replicas = replicas.max(floor.copied().unwrap_or(0));
        let evidence = Evidence { elapsed, ..evidence(model, status, observed, usage, replicas) };
        let rollout = match &status.rollout {
            Some(rollout) if starts_old_pod_first(model, status, observed) => rollout.clone(),
            rollout => machine_rollout::next(
                rollout.as_ref(),
                &model.revision,
                model.strategy.as_ref(),
                &evidence,
            ),
        };
        let mut pools = vec![Pool::new(MAIN_POOL, &rollout.stable, replicas, None)?];
        if let Some((canary, strategy)) = rollout.canary.as_ref().zip(model.strategy.as_ref()) {
            let replicas = if is_stopped { 0 } else { strategy.replicas(canary, replicas) };
            pools.push(Pool::new(CANARY_POOL, &model.revision, replicas, None)?);
        }
        for task in &model.tasks {
            pools.push(Pool::new(&task.pool, &rollout.stable, size(&task.pool), Some(task))?);
        }
        let (types, registered_version) = registered_types(status, &rollout.stable.version, usage);
        let gates = observed
            .pods
            .iter()
            .filter_map(|pod| Some((pod, usage.pods.get(&pod.name)?.is_registered)));
        let uses_key = |pod: &Pod| {
            pod.is_registered
                && pod.annotations.get(KEY_ANNOTATION).is_some_and(|key| key == observed.key)
        };
        let registered_key = observed.pods.iter().any(uses_key).then(|| observed.key.to_owned());
        Ok(Self {
            model,
            registered_key: registered_key.or_else(|| status.registered_key.clone()),
            weights: weights(&rollout, observed),
            gates: gates
                .filter(|(pod, is_registered)| pod.is_registered != *is_registered)
                .collect(),
            costs: deletion_costs(&pools, observed, usage),
            due_in: model.strategy.as_ref().and_then(|it| it.due_in(canary?, elapsed?)),
            task_problem: task_problem(model, &types, usage),
            rollout,
            pools,
            types,
            registered_version,
        })
    }

    pub(super) fn record(&self, status: &mut HostStatus) {
        status.rollout = Some(self.rollout.clone());
        status.image = Some(self.pools[0].workload.container.image.clone());
        status.types = Some(self.types.clone()).filter(|types| !types.is_empty());
        status.registered_version.clone_from(&self.registered_version);
        status.registered_key.clone_from(&self.registered_key);
    }

    pub(super) fn starts_on_demand(&self) -> bool {
        matches!(self.model.scaling, Scaling::Demand(_)) && self.pools[0].replicas == 0
    }

    /// Returns why the ActorHost is not ready, apart from the state of its Deployments.
    pub(super) fn problem(&self, observed: &Observed<'_>) -> Option<Problem> {
        let rollout = || machine_rollout::describe(&self.rollout);
        if self.rollout.failed.is_some() {
            return Some(Problem::new("RolledBack", rollout()));
        }
        let mut current = self.pools.iter().flat_map(|pool| {
            observed.pool(pool.name).filter(|pod| pod.label(VERSION_LABEL) == pool.version)
        });
        let canary =
            || self.rollout.canary.as_ref().map(|_| Problem::progress("Canary", rollout()));
        current
            .find_map(|pod| pod_problem(pod, observed.now))
            .or_else(canary)
            .or_else(|| self.task_problem.clone())
    }

    /// Reports a pool that needs Pods and has no ready one. The status of its Deployment may not show that yet.
    pub(super) fn pool_without_pods(&self, observed: &Observed<'_>) -> Option<Problem> {
        let has_no_pod = |pool: &&Pool<'_>| !observed.pool(pool.name).any(|pod| pod.is_ready);
        let pool = self.pools.iter().filter(|pool| pool.replicas > 0).find(has_no_pod)?;
        Some(Problem::progress("Scaling", format!("the pool {} has no ready Pod", pool.name)))
    }
}

/// Records the main pool in the status. Returns true if it has a ready Pod.
pub(super) fn count_pods(owner: &Owner, pods: &[Pod], status: &mut HostStatus) -> bool {
    let main = pods.iter().filter(|pod| !pod.is_stopping && pod.label(POOL_LABEL) == MAIN_POOL);
    status.replicas = Some(main.clone().count());
    status.ready_replicas = Some(main.filter(|pod| pod.is_ready).count());
    status.selector = Some(format!("{HOST_LABEL}={},{POOL_LABEL}={MAIN_POOL}", owner.name));
    status.ready_replicas > Some(0)
}

/// A rolling update from zero would leave no old Pod to serve calls if the new version does not start.
fn starts_old_pod_first(model: &Model, status: &HostStatus, observed: &Observed<'_>) -> bool {
    let stable =
        status.rollout.as_ref().filter(|it| it.failed.is_none()).map(|it| &it.stable.version);
    matches!(model.scaling, Scaling::Demand(_))
        && stable.is_some_and(|it| {
            *it != model.revision.version && Some(it) == status.registered_version.as_ref()
        })
        && observed.can_create_pods
        && observed.pool(MAIN_POOL).next().is_none()
}

fn pod_problem(pod: &Pod, now: Time) -> Option<Problem> {
    let is_overdue = pod.is_running && !pod.is_registered && now > pod.since + REGISTRATION_GRACE;
    let unregistered = is_overdue.then(|| {
        let advice = "read its log, and check spec.host.protocol and spec.access";
        Problem::new(
            "NotRegistered",
            format!("Pod {} runs, but has registered no actor types; {advice}", pod.name),
        )
    });
    // A container that crashes at every start also runs for a moment each time.
    let mut problem = pod
        .problem
        .clone()
        .or_else(|| pod.crash.clone().filter(|_| !pod.is_ready))
        .or(unregistered)?;
    if problem.message.contains("callboard access allow") {
        problem.message.push_str(" (the operator manages this key; change spec.access instead)");
    }
    Some(problem)
}

fn track_pods(usage: &mut Usage, observed: &Observed<'_>) {
    let mut previous = std::mem::take(&mut usage.pods);
    for pod in observed.pods.iter().filter(|pod| !pod.is_stopping) {
        let mut tracked = previous.remove(&pod.name).unwrap_or_else(|| PodUsage {
            pool: pod.label(POOL_LABEL).to_owned(),
            version: pod.label(VERSION_LABEL).to_owned(),
            is_registered: pod.is_registered,
            ..PodUsage::default()
        });
        tracked.ip.clone_from(&pod.ip);
        // A restarted container must register again.
        tracked.is_registered &= pod.problem.is_none();
        usage.pods.insert(pod.name.clone(), tracked);
    }
}

/// Updates the pools that scale with demand. The main pool keeps one Pod until its rollout has settled.
fn track_pools(usage: &mut Usage, model: &Model, status: &HostStatus, observed: &Observed<'_>) {
    let mut policies: Vec<(&str, Policy)> =
        model.tasks.iter().map(|task| (&*task.pool, task.policy)).collect();
    if let Scaling::Demand(policy) = model.scaling {
        // Only a running Pod reveals the types of a version, and a canary needs a stable Pod beside it.
        let is_settled = status.rollout.as_ref().is_some_and(|rollout| {
            // A new key can mean that the cluster has lost its metadata, and rejects calls to the types as unknown.
            status.registered_key.as_deref() == Some(observed.key)
                && rollout.canary.is_none()
                && status.registered_version.as_ref() == Some(&rollout.stable.version)
                && (rollout.failed.is_some() || rollout.stable.version == model.revision.version)
        });
        policies.push((MAIN_POOL, Policy { min: policy.min.max((!is_settled).into()), ..policy }));
    }
    let previous = std::mem::take(&mut usage.pools);
    for (name, policy) in policies {
        let existing = Autoscaler::new(observed.sizes.get(name).copied().unwrap_or(0));
        let autoscaler = previous.get(name).map_or(existing, |it| it.autoscaler);
        let types = status
            .types
            .iter()
            .flatten()
            .filter(|it| pool_of(model, it) == name)
            .cloned()
            .collect();
        usage.pools.insert(name.to_owned(), PoolUsage { types, policy, autoscaler });
    }
}

/// Returns the pool that runs a type, which is given as `system/type`.
fn pool_of<'a>(model: &'a Model, actor_type: &str) -> &'a str {
    let name = actor_type.split_once('/').map_or(actor_type, |(_, name)| name);
    model
        .tasks
        .iter()
        .find(|task| task.spec.actor_name == name)
        .map_or(MAIN_POOL, |task| &task.pool)
}

/// Returns the types of the stable version, and that version. Until it has registered, the earlier answer applies.
fn registered_types(
    status: &HostStatus,
    stable: &str,
    usage: &Usage,
) -> (BTreeSet<String>, Option<String>) {
    let sessions =
        usage.pods.values().filter(|pod| pod.version == stable).flat_map(|pod| &pod.sessions);
    let mut types: BTreeSet<String> =
        sessions.flat_map(|it| it.types.iter().chain(&it.excluded_types)).cloned().collect();
    let version =
        if types.is_empty() { status.registered_version.clone() } else { Some(stable.to_owned()) };
    if version == status.registered_version {
        types.extend(status.types.iter().flatten().cloned());
    }
    (types, version)
}

fn evidence(
    model: &Model,
    status: &HostStatus,
    observed: &Observed<'_>,
    usage: &Usage,
    replicas: u16,
) -> Evidence {
    let Some((rollout, strategy)) = status.rollout.as_ref().zip(model.strategy.as_ref()) else {
        return Evidence::default();
    };
    let version = &model.revision.version;
    let pods = observed.pool(CANARY_POOL).filter(|pod| pod.label(VERSION_LABEL) == version);
    let needed = rollout.canary.as_ref().map_or(1, |canary| strategy.replicas(canary, replicas));
    let mut sessions =
        pods.clone().filter_map(|pod| usage.pods.get(&pod.name)).flat_map(|pod| &pod.sessions);
    let has_long_turn = sessions.clone().any(|session| session.longest_turn_ms >= LONG_TURN_MS);
    let overridden = sessions.find(|session| session.version != *version).map(|session| {
        format!("the program reports the version {:?}; remove the option that overrides CALLBOARD_HOST_VERSION", session.version)
    });
    let rejection = status
        .conditions
        .ready()
        .filter(|it| matches!(&*it.reason, "RejectedByKubernetes" | "PodsRejected"));
    // A single crash can be a race at the start, for example with a sidecar.
    let crashing_pods = pods.clone().filter(|pod| pod.crashes > 1);
    Evidence {
        stable_has_worked: status.registered_version.as_ref() == Some(&rollout.stable.version),
        has_old_pods: observed
            .pool(MAIN_POOL)
            .any(|pod| pod.label(VERSION_LABEL) != rollout.stable.version),
        is_ready: pods.clone().filter(|pod| pod.is_ready).count() >= needed.into(),
        fault: crashing_pods
            .filter_map(|pod| pod.crash.clone())
            .map(|it| it.message)
            .chain(overridden)
            .next(),
        delay: pods
            .clone()
            .find_map(|pod| pod_problem(pod, observed.now))
            .map(|it| it.message)
            .or_else(|| Some(rejection?.message.clone())),
        stable: usage.turns.0,
        canary: usage.turns.1,
        has_long_turn,
        elapsed: None,
    }
}

fn weights(rollout: &RolloutStatus, observed: &Observed<'_>) -> BTreeMap<String, u32> {
    // The Pods of an abandoned canary must not receive turns while they stop.
    let canaries = observed.pods.iter().filter(|pod| pod.label(POOL_LABEL) == CANARY_POOL);
    let abandoned = canaries
        .map(|pod| pod.label(VERSION_LABEL))
        .filter(|version| *version != rollout.stable.version);
    let current =
        rollout.canary.iter().map(|canary| (canary.version.clone(), canary.weight.into()));
    abandoned.map(|version| (version.to_owned(), 0)).chain(current).collect()
}

/// Kubernetes stops the cheapest Pods first, so the cost is the age of a Pod's oldest turn.
fn deletion_costs<'a>(
    pools: &[Pool<'a>],
    observed: &'a Observed<'a>,
    usage: &Usage,
) -> Vec<(&'a Pod, String)> {
    let shrinking = pools
        .iter()
        .filter(|pool| pool.replicas > 0 && observed.sizes.get(pool.name) > Some(&pool.replicas));
    let costs = shrinking.flat_map(|pool| observed.pool(pool.name)).map(|pod| {
        let age = usage.pods.get(&pod.name).map_or(0, PodUsage::longest_turn_ms);
        (pod, i32::try_from(age).unwrap_or(i32::MAX).to_string())
    });
    costs
        .filter(|(pod, cost)| {
            pod.annotations.get(DELETION_COST).map_or("0", String::as_str) != cost
        })
        .collect()
}

fn task_problem(model: &Model, types: &BTreeSet<String>, usage: &Usage) -> Option<Problem> {
    let is_unknown =
        |task: &&Task| !types.is_empty() && types.iter().all(|it| pool_of(model, it) != task.pool);
    if let Some(task) = model.tasks.iter().find(is_unknown) {
        let name = &task.spec.actor_name;
        return Some(Problem::invalid(format!(
            "spec.host.taskActors names {name}, but the program has no such type; see status.types"
        )));
    }
    // The labels for the name and for the types were added in the same release.
    let is_old =
        usage.pods.values().flat_map(|pod| &pod.sessions).any(|session| session.name.is_empty());
    (is_old && !model.tasks.is_empty()).then(|| {
        Problem::new(
            "SdkTooOld",
            "task actors run in every Pod, because the program's SDK is older than 0.1.0",
        )
    })
}
