//! Reconciles an Activator.
//!
//! There is no finalizer, because it would block a deletion while the nodes or the operator are down. Instead, the
//! ActorSystem removes the schedules and connectors that no Activator declares any more.

mod connectors;
mod model;
mod schedules;

use std::time::Duration;

use self::model::{Declared, Model};
use crate::{
    cluster::Cluster,
    context::{Context, Pass, Reconciler, Tracked, demand},
    names::Owner,
    problem::Result,
    resources::activator::ActivatorSpec,
};

pub(crate) struct Activators;

impl Reconciler for Activators {
    /// Only the nodes know whether a run or a connector has failed. Asking them needs no request to Kubernetes.
    const RESYNC: Duration = Duration::from_secs(15);
    type Spec = ActivatorSpec;

    fn tracked(cx: &Context) -> &Tracked<ActivatorSpec> {
        &cx.activators
    }

    async fn reconcile(
        &self,
        spec: &ActivatorSpec,
        pass: &mut Pass<'_, ActivatorSpec>,
    ) -> Result<()> {
        let Pass { cx, owner, .. } = *pass;
        pass.findings.ignored = model::ignored_fields(spec);
        let model = Model::new(&owner.name, spec)?;
        pass.status.r#type = Some(match &model.declared {
            Declared::Schedules(_) => "schedule".to_owned(),
            Declared::Connector(connector) => connector.kind.to_string(),
        });
        let (cluster, system) = cx.system(owner, &model.system).await?;
        demand(&cluster, &system)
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
/// Returns true if a deletion has to wait for a connector process.
pub(crate) async fn remove_undeclared(
    cx: &Context,
    system: &Owner,
    cluster: &Cluster,
) -> Result<bool> {
    // An Activator is looked up only after its schedule or connector was seen. It may have been created just before.
    let declares = |name: &str, test: &dyn Fn(&Declared) -> bool| {
        let Some(activator) = cx.activators.cache.get(&system.namespace, name) else {
            return false;
        };
        let spec = activator.spec.as_ref().ok();
        // A mistake in an Activator must not delete anything.
        spec.and_then(|spec| Model::new(name, spec).ok())
            .is_none_or(|model| model.system == system.name && test(&model.declared))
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
