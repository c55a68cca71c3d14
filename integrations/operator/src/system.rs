//! Reconciles an ActorSystem.

mod backup;
mod certificates;
mod connectors;
mod database;
mod diagnosis;
mod identity;
mod machine;
mod machine_identity;
mod machine_move;
mod nodes;
mod objects;
mod preflight;
mod secrets;
mod store;
mod store_move;
mod volumes;

use std::{collections::BTreeSet, time::Duration};

use callboard::proto::control::v1::Role;
use kube::ResourceExt;

use self::{database::Database, machine::MAINTENANCE, nodes::Nodes, objects::Layout};
use crate::{
    activator, clock,
    cluster::{Cluster, keys},
    context::{Context, Pass, Reconciler, Tracked, key},
    host,
    kubernetes::{pod::Pod, secret::Retention},
    names::{KEY_ANNOTATION, Owner},
    problem::{Problem, Result},
    resources::system::{Store, SystemSpec},
    template::Image,
};

/// How often the deletion of a connector is retried. No watch reports that the connector processes respond again.
const DELETION_RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) struct Systems;

impl Reconciler for Systems {
    type Spec = SystemSpec;

    fn tracked(cx: &Context) -> &Tracked<SystemSpec> {
        &cx.systems
    }

    async fn reconcile(&self, spec: &SystemSpec, pass: &mut Pass<'_, SystemSpec>) -> Result<()> {
        let Pass { cx, owner, .. } = *pass;
        let pods = nodes::pods(cx, owner).await?;
        let addresses = cx.addresses(&owner.namespace, &owner.name);
        report_pods(&pods, pass);
        pass.status.address = Some(addresses.url());
        pass.findings.ignored = ignored_fields(spec);
        pass.findings.backup = spec.backup.as_ref().map(|_| backup::unknown());

        let database = Database::new(spec.statestore.as_ref())?;
        let wanted_store = if database.is_some() { Store::Database } else { Store::Sqlite };
        pass.status.store = Box::pin(store::locate(pass, wanted_store)).await?;
        let sources = secrets::Sources {
            spec,
            database: database.as_ref(),
            addresses: &addresses,
            pods: &pods,
            is_formed: pass.status.cluster_id.is_some(),
            store: pass.status.store,
        };
        // If a source is missing, the nodes are still managed with the last good copy.
        let secrets = cx.secrets(owner);
        let (secret, secrets_result) = Box::pin(sources.copy(&secrets, pass)).await?;
        pass.status.backup_url = secret.get(backup::URL).map(str::to_owned);
        pass.due_in = certificates::expires_in(&secret, clock::now());
        let (cluster, has_new_ca) = cx.clusters.connect(key(pass.object), &addresses, &secret)?;
        if has_new_ca {
            cx.wake_dependents(&owner.namespace);
        }

        let has_database = secret.get("storeUrl").is_some();
        let can_grow = has_database || database.is_some();
        let wanted = spec.replicas.unwrap_or(if can_grow { 3 } else { 1 });
        if wanted > 1 && !can_grow {
            secrets_result?;
            return Err(Problem::invalid(
                "several nodes need a shared database; change statestore.type or replicas",
            ));
        }
        let image = image(spec, pass).await?;
        let is_single = Box::pin(store::needs_single_node(spec, pass, has_database)).await?;
        let replicas = if is_single { wanted.min(1) } else { wanted };
        let identity = identity::observe(cx, pass.object, &pass.status, has_database);
        // Maintenance may change the volumes, so their cluster is examined again afterwards.
        let is_in_maintenance = spec.maintenance == Some(true);
        pass.status
            .refused_cluster
            .take_if(|it| is_in_maintenance || identity.refusal(it).is_none());
        let layout = Layout {
            owner,
            spec,
            addresses: &addresses,
            image: &image,
            secret: &secret,
            replicas,
            user: cx.pod_user,
            is_idle: is_in_maintenance || pass.status.refused_cluster.is_some(),
        };
        let nodes =
            Nodes { cx, cluster: &cluster, layout: &layout, identity: &identity, pods: &pods };
        let nodes_result = Box::pin(nodes.reconcile(&mut pass.status)).await;
        cluster.accepted_id.lock().clone_from(&pass.status.cluster_id);
        let is_updated = nodes_result.as_ref().err().is_none_or(|it| it.reason == MAINTENANCE);
        if is_updated && secrets_result.is_ok() {
            let mut versions = secrets.versions();
            versions.remove(&secret.name);
            if let Some(unused) = database.filter(|_| !has_database) {
                versions.remove(unused.secret.trim());
            }
            pass.status.secret_versions = Some(versions);
        }
        let refused = pass.status.refused_cluster.as_ref();
        if let Some(problem) = refused.and_then(|found| identity.refusal(found)) {
            pass.findings.is_available = Some(false);
            return Err(problem);
        }
        let result = finish(&nodes, secrets_result, nodes_result, pass);
        Box::pin(result).await?;
        if replicas < wanted {
            return Err(Problem::progress(
                "Scaling",
                "the first node is ready for the others to join",
            ));
        }
        Ok(())
    }
}

/// Manages everything that depends on the state of the nodes, and returns the most important problem.
async fn finish(
    nodes: &Nodes<'_>,
    secrets_result: Result<()>,
    nodes_result: Result<()>,
    pass: &mut Pass<'_, SystemSpec>,
) -> Result<()> {
    let Nodes { cx, cluster, layout, identity, pods } = *nodes;
    let Layout { owner, spec, image, secret, replicas, .. } = *layout;
    let runs_image = nodes_result.is_ok() && replicas > 0;
    if pass.status.cluster_id.is_some() && (runs_image || pass.status.image.is_none()) {
        pass.status.image = Some(image.to_owned());
    }
    // Pods stay ready for a few seconds after the cluster has lost its majority.
    let half_of_members = pass.status.members.map(|it| usize::from(it / 2));
    if pass.status.leader.is_none() && pass.status.ready_replicas <= half_of_members {
        pass.findings.is_available = Some(false);
    }
    let may_move = runs_image && secrets_result.is_ok();
    let mut results = vec![
        identity.conflict().map_or(Ok(()), Err),
        secrets_result,
        volumes::check_pending(cx, layout, pods).await,
        nodes_result,
        volumes::expand(cx, layout, pods).await,
        volumes::allow_eviction(cx, owner, pods).await,
    ];
    if let (Some(_), Some(image)) = (&pass.status.leader, &pass.status.image) {
        // API keys are checked only once the polling works again. After a recovery, the clients' key may be invalid.
        let was_ready = pass.status.conditions.is_ready();
        if !was_ready && let Err(problem) = cluster.demand().await {
            results.push(Err(Problem::progress("WaitingForNodes", problem.message)));
        }
        let image = Image::new(pass.object, image);
        let work = reconcile_dependents(cx, owner, cluster, spec, &image, &mut pass.due_in);
        results.push(Box::pin(work).await);
    }
    Box::pin(backup::report(spec, cluster, secret, pods, pass)).await;
    if may_move {
        results.push(Box::pin(store_move::reconcile(spec, cluster, secret, pass)).await);
    }
    results.into_iter().collect()
}

/// Manages the objects that need a working cluster.
async fn reconcile_dependents(
    cx: &Context,
    owner: &Owner,
    cluster: &Cluster,
    spec: &SystemSpec,
    image: &Image<'_>,
    due_in: &mut Option<Duration>,
) -> Result<()> {
    let client = keys::KeySecret {
        suffix: "client",
        retention: Retention::Keep,
        rules: &[keys::rule(Role::Caller, "*", "*")],
        generated: &[],
    };
    let results = [
        keys::ensure(cluster, &cx.secrets(owner), client).await.map(drop),
        connectors::reconcile(cx, owner, cluster, spec.connectors.as_ref(), image).await,
        revoke_unused_keys(cx, owner, cluster, spec).await,
    ];
    let removal = activator::remove_undeclared(cx, owner, cluster).await;
    if removal == Ok(true) && spec.connectors.is_some() {
        *due_in = Some(DELETION_RETRY_DELAY);
    }
    results.into_iter().chain([removal.map(drop)]).collect()
}

/// Returns the image that the nodes should run.
async fn image(spec: &SystemSpec, pass: &mut Pass<'_, SystemSpec>) -> Result<String> {
    if pass.status.image.is_none() {
        // Applying a deleted ActorSystem again must not upgrade the data on its volumes.
        pass.status.image = store::recorded(pass, "image").await?;
    }
    let image = spec.image.as_ref().or(pass.status.image.as_ref());
    Ok(image.unwrap_or(&pass.cx.options.image).trim().to_owned())
}

fn report_pods(pods: &[Pod], pass: &mut Pass<'_, SystemSpec>) {
    let ready = pods.iter().filter(|pod| pod.is_ready).count();
    pass.status.replicas = Some(pods.len());
    pass.status.ready_replicas = Some(ready);
    // These are set again if the leader answers.
    pass.status.leader = None;
    pass.status.losses_tolerated = None;
    // A node is ready only while it has its database and a majority.
    pass.findings.is_available = Some(ready > 0);
}

fn ignored_fields(spec: &SystemSpec) -> Vec<String> {
    let pool = spec.statestore.as_ref().and_then(|it| it.pool.as_ref());
    let sections = [
        ("cluster", spec.cluster.as_ref()),
        ("mesh", spec.mesh.as_ref()),
        ("externalInvocation", spec.external_invocation.as_ref()),
        ("statestore.pool", pool),
    ];
    let set = sections.into_iter().filter_map(|(path, section)| Some((path, section?)));
    set.flat_map(|(path, section)| section.0.keys().map(move |key| format!("spec.{path}.{key}")))
        .collect()
}

async fn revoke_unused_keys(
    cx: &Context,
    owner: &Owner,
    cluster: &Cluster,
    spec: &SystemSpec,
) -> Result<()> {
    // A mistake in an ActorHost must not revoke its key.
    let hosts = cx.hosts.cache.list(&owner.namespace).into_iter().filter(|it| {
        it.spec
            .as_ref()
            .ok()
            .is_none_or(|spec| host::system_name(spec, it.annotations()) == owner.name)
    });
    let mut secrets: BTreeSet<String> = hosts.map(|it| format!("{}-host", it.name_any())).collect();
    secrets.insert(owner.child("client"));
    secrets.extend(spec.connectors.as_ref().map(|_| owner.child(connectors::COMPONENT)));
    let pods = cx.kubernetes.pods.list(&owner.namespace);
    let in_use =
        pods.iter().filter_map(|it| it.annotations().get(KEY_ANNOTATION)).cloned().collect();
    keys::revoke_unused(cluster, &secrets, &in_use).await
}
