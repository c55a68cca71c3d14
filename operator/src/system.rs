//! Reconciles an ActorSystem.

mod certificates;
mod connectors;
mod database;
mod diagnosis;
mod machine;
mod nodes;
mod objects;
mod secrets;
mod volumes;

use std::{collections::BTreeSet, time::Duration};

use callboard::proto::control::v1::Role;
use kube::ResourceExt;

use self::{database::Database, nodes::Nodes, objects::Layout};
use crate::{
    activator,
    cluster::{Cluster, keys},
    context::{Context, Pass, Reconciler, key},
    host,
    kubernetes::{kind::Kind, pod::Pod, secret::Retention},
    names::{KEY_ANNOTATION, Owner},
    problem::{Problem, Result},
    resources::{
        conditions::Conditions,
        system::{SystemSpec, SystemStatus},
    },
    template::Image,
};

pub(crate) struct Systems;

impl Reconciler for Systems {
    const KIND: Kind = Kind::ActorSystem;
    const RESYNC: Duration = Duration::from_secs(5);
    type Spec = SystemSpec;
    type Status = SystemStatus;

    fn conditions(status: &mut SystemStatus) -> &mut Conditions {
        &mut status.conditions
    }

    async fn reconcile(&self, spec: &SystemSpec, pass: &mut Pass<'_, SystemStatus>) -> Result<()> {
        let Pass { cx, owner, .. } = *pass;
        let pods = nodes::pods(cx, owner).await?;
        let addresses = cx.addresses(&owner.namespace, &owner.name);
        report_pods(&pods, pass);
        pass.status.address = Some(addresses.url());
        pass.findings.ignored = ignored_fields(spec);

        let database = Database::of(spec.statestore.as_ref())?;
        let is_formed = pass.status.cluster_id.is_some();
        let sources = secrets::Sources {
            spec,
            database: database.as_ref(),
            addresses: &addresses,
            pods: &pods,
            is_formed,
        };
        // If a source is missing, the nodes are still managed with the last good copy.
        let (secret, secrets_result) = sources.copy(&cx.secrets(owner)).await?;
        let (cluster, has_new_ca) = cx.clusters.connect(key(pass.object), &addresses, &secret)?;
        if has_new_ca {
            cx.wake_dependents(&owner.namespace);
        }

        let has_database = secret.get("storeUrl").is_some();
        let replicas = spec.replicas.unwrap_or(if has_database { 3 } else { 1 });
        if replicas > 1 && !has_database {
            secrets_result?;
            return Err(Problem::invalid(
                "several nodes need a shared database; change statestore.type or replicas",
            ));
        }
        if pass.status.image.is_none() {
            pass.status.image = recorded_image(cx, owner).await?;
        }
        let image = spec
            .image
            .as_ref()
            .or(pass.status.image.as_ref())
            .unwrap_or(&cx.options.image)
            .trim()
            .to_owned();
        let layout =
            Layout { owner, spec, addresses: &addresses, image: &image, secret: &secret, replicas };
        let nodes_result = Nodes { cx, cluster: &cluster, layout: &layout, pods: &pods }
            .reconcile(&mut pass.status)
            .await;
        if pass.status.cluster_id.is_some()
            && ((nodes_result.is_ok() && replicas > 0) || pass.status.image.is_none())
        {
            pass.status.image = Some(image.clone());
        }
        // Pods stay ready for a few seconds after the cluster has lost its majority.
        if pass.status.leader.is_none()
            && pass.status.ready_replicas <= pass.status.members.map(|it| usize::from(it / 2))
        {
            pass.findings.is_available = Some(false);
        }
        let mut results =
            vec![secrets_result, nodes_result, volumes::expand(cx, &layout, &pods).await];
        if let (Some(_), Some(image)) = (&pass.status.leader, &pass.status.image) {
            let image = &Image::of(pass.object, image);
            let client = keys::KeySecret {
                suffix: "client",
                retention: Retention::Keep,
                rules: &[keys::rule(Role::Caller, "*", "*")],
                generated: &[],
            };
            results.push(keys::ensure(&cluster, &cx.secrets(owner), client).await.map(drop));
            results.push(
                connectors::reconcile(cx, owner, &cluster, spec.connectors.as_ref(), image).await,
            );
            results.push(revoke_unused_keys(cx, owner, &cluster, spec).await);
            results.push(activator::remove_undeclared(cx, owner, &cluster).await);
        }
        results.into_iter().collect()
    }
}

/// Returns the image of an earlier ActorSystem of this name. Applying it again must not upgrade the data on its volumes.
async fn recorded_image(cx: &Context, owner: &Owner) -> Result<Option<String>> {
    let record =
        cx.kubernetes.api(Kind::ConfigMap, &owner.namespace).get_opt(&owner.child("nodes")).await?;
    Ok(record.and_then(|it| Some(it.data["data"]["image"].as_str()?.to_owned())))
}

fn report_pods(pods: &[Pod], pass: &mut Pass<'_, SystemStatus>) {
    let ready = pods.iter().filter(|pod| pod.is_ready).count();
    pass.status.replicas = Some(pods.len());
    pass.status.ready_replicas = Some(ready);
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
    let list = |kind| cx.kubernetes.cache.list(kind, &owner.namespace).into_iter();
    let hosts = list(Kind::ActorHost).filter(|it| host::system_name(it) == owner.name);
    let mut secrets: BTreeSet<String> = hosts.map(|it| format!("{}-host", it.name_any())).collect();
    secrets.insert(owner.child("client"));
    secrets.extend(spec.connectors.as_ref().map(|_| owner.child(connectors::COMPONENT)));
    let in_use =
        list(Kind::Pod).filter_map(|pod| pod.annotations().get(KEY_ANNOTATION).cloned()).collect();
    keys::revoke_unused(cluster, &secrets, &in_use).await
}
