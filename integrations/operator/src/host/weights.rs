//! Sets the weights of an ActorHost's versions in the rollouts of its types. Pins and other versions are left alone.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use callboard::proto::control::v1::{
    ListEvolutionsRequest, RolloutWeights, UpdateEvolutionRequest,
    evolution_service_client::EvolutionServiceClient, update_evolution_request::Change,
};

use super::plan::Plan;
use crate::{
    cluster::{Cluster, or_missing},
    problem::Result,
};

type Percents = HashMap<String, u32>;

pub(super) async fn apply(cluster: &Cluster, host: &str, plan: &Plan<'_>) -> Result<()> {
    let types: BTreeSet<(&str, &str)> =
        plan.types.iter().filter_map(|name| name.split_once('/')).collect();
    let systems: BTreeSet<&str> = types.iter().map(|(system, _)| *system).collect();
    for system in systems {
        // The list also covers types that only an earlier version had.
        let mut live = list(cluster, system).await?;
        for (_, name) in types.range((system, "")..).take_while(|it| it.0 == system) {
            live.entry((*name).to_owned()).or_default();
        }
        for (name, old) in live {
            let planned = if types.contains(&(system, name.as_str())) {
                plan.weights.clone()
            } else {
                BTreeMap::new()
            };
            let percents = merged(&old, host, planned);
            if percents != old {
                set(cluster, system, name, percents).await?;
            }
        }
    }
    Ok(())
}

fn merged(old: &Percents, host: &str, ours: BTreeMap<String, u32>) -> Percents {
    let mut percents = old.clone();
    percents.retain(|version, _| version.rsplit_once('-').is_none_or(|(name, _)| name != host));
    // Another ActorHost may have a canary for the same type.
    let free = 100_u32.saturating_sub(percents.values().sum());
    percents.extend(ours.into_iter().map(|(version, weight)| (version, weight.min(free))));
    percents
}

async fn list(cluster: &Cluster, system: &str) -> Result<BTreeMap<String, Percents>> {
    let request = ListEvolutionsRequest { system: system.to_owned(), r#type: String::new() };
    let response = cluster.rpc(request, |channel, request| async {
        EvolutionServiceClient::new(channel).list_evolutions(request).await
    });
    let evolutions = or_missing(response.await)?.evolutions.into_iter();
    Ok(evolutions.map(|it| (it.r#type, it.weights.unwrap_or_default().percents)).collect())
}

async fn set(cluster: &Cluster, system: &str, r#type: String, percents: Percents) -> Result<()> {
    let change = Some(Change::Weights(RolloutWeights { percents }));
    let request = UpdateEvolutionRequest { system: system.to_owned(), r#type, change };
    let updated = cluster.rpc(request, |channel, request| async {
        EvolutionServiceClient::new(channel).update_evolution(request).await
    });
    or_missing(updated.await).map(drop)
}
