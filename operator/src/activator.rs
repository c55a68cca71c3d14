//! Reconciles an Activator.
//!
//! There is no finalizer, because it would block a deletion while the nodes or the operator are down. Instead, the
//! ActorSystem removes the schedules and connectors that no Activator declares any more.

mod connectors;
mod model;
mod schedules;

use std::{collections::BTreeMap, time::Duration};

use kube::ResourceExt;
use serde::Deserialize;

use self::model::{Declared, Model};
use crate::{
    cluster::Cluster,
    context::{Context, Pass, Reconciler},
    kubernetes::kind::Kind,
    names::Owner,
    problem::Result,
    resources::{
        activator::{ActivatorSpec, ActivatorStatus},
        conditions::Conditions,
    },
};

pub(crate) struct Activators;

impl Reconciler for Activators {
    const KIND: Kind = Kind::Activator;
    const RESYNC: Duration = Duration::from_secs(15);
    type Spec = ActivatorSpec;
    type Status = ActivatorStatus;

    fn conditions(status: &mut ActivatorStatus) -> &mut Conditions {
        &mut status.conditions
    }

    async fn reconcile(
        &self,
        spec: &ActivatorSpec,
        pass: &mut Pass<'_, ActivatorStatus>,
    ) -> Result<()> {
        let Pass { cx, owner, .. } = *pass;
        pass.findings.ignored = model::ignored_fields(spec);
        let model = Model::new(&owner.name, spec)?;
        pass.status.r#type = Some(match &model.declared {
            Declared::Schedules(_) => "schedule".to_owned(),
            Declared::Connector(connector) => connector.kind.to_string(),
        });
        let (cluster, system) = cx.system(owner, &model.system).await?;
        cluster
            .demand()
            .await
            .map_err(|problem| problem.about(&format!("ActorSystem {}", model.system)))?;
        match &model.declared {
            Declared::Schedules(schedules) => schedules::apply(&cluster, schedules).await,
            Declared::Connector(connector) => {
                connectors::apply(cx, &cluster, &system, connector).await
            }
        }
    }
}

/// Deletes the schedules and connectors that the operator created in this ActorSystem, and that are no longer declared.
pub(crate) async fn remove_undeclared(
    cx: &Context,
    system: &Owner,
    cluster: &Cluster,
) -> Result<()> {
    // An Activator that cannot be read maps to `None`. A mistake in it must not delete anything.
    let activators: BTreeMap<String, Option<Model>> = {
        let listed = cx.kubernetes.cache.list(Kind::Activator, &system.namespace).into_iter();
        let read =
            |name: &str, spec| Model::new(name, &ActivatorSpec::deserialize(spec).ok()?).ok();
        listed.map(|it| (it.name_any(), read(&it.name_any(), it.data["spec"].clone()))).collect()
    };
    let declares =
        |activator: &str, test: &dyn Fn(&Declared) -> bool| match activators.get(activator) {
            Some(Some(model)) => model.system == system.name && test(&model.declared),
            unreadable => unreadable.is_some(),
        };
    schedules::retain(cluster, |activator, live| {
        declares(activator, &|declared| match declared {
            Declared::Schedules(all) => {
                all.iter().any(|it| it.system == live.system && it.name == live.name)
            }
            Declared::Connector(_) => false,
        })
    })
    .await?;
    connectors::retain(cx, system, cluster, |name| {
        declares(name, &|it| matches!(it, Declared::Connector(_)))
    })
    .await
}
