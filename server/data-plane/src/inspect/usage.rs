//! Reads the quota usage of systems on other nodes, because a quota applies to the whole cluster.

use std::{collections::HashMap, sync::Arc, time::Duration};

use callboard_proto::peer::v1::{ReadUsageRequest, ReadUsageResponse, SystemUsage};
use callboard_types::{Amounts, ClusterView, NodeState};
use futures::future::join_all;

use super::Inspector;
use crate::{catalog::Catalog, forward::Client, quotas::RemoteUsage};

/// The timeout for another node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The largest cluster in which nodes exchange their quota usage. The cost of the exchange grows quadratically, so in a
/// larger cluster each node simply gets an equal share of each quota.
const EXCHANGE_NODES_MAX: usize = 32;

impl Inspector {
    /// Returns the total usage on all other nodes of the systems that have a quota, or `None` unless every node
    /// responds.
    pub(crate) async fn remote_usage(&self) -> Option<RemoteUsage> {
        let catalog = self.router.catalog_reader().load_full();
        let requests = self.others(&catalog.view)?.into_iter().map(|mut client| async move {
            let answer = client.read_usage(ReadUsageRequest {});
            let answer = tokio::time::timeout(RESPONSE_TIMEOUT, answer).await.ok()?.ok()?;
            Some(answer.into_inner().systems)
        });
        let mut total = RemoteUsage::new();
        for systems in join_all(requests).await {
            for of_node in systems? {
                let SystemUsage { system, calls_per_second, concurrent_calls, streams } = of_node;
                let all = total.entry(system).or_default();
                let sum =
                    |all: &mut Option<u64>, one| *all = Some(all.unwrap_or(0).saturating_add(one));
                sum(&mut all.calls_per_second, calls_per_second);
                sum(&mut all.concurrent_calls, concurrent_calls);
                sum(&mut all.streams, streams);
            }
        }
        Some(total)
    }

    fn others(&self, view: &ClusterView) -> Option<Vec<Client>> {
        let up_nodes = view.nodes.iter().filter(|node| node.state == NodeState::Up);
        let others: Vec<_> = up_nodes.filter(|node| node.id != self.router.node()).collect();
        if others.len() >= EXCHANGE_NODES_MAX {
            return None;
        }
        others.iter().map(|node| Some(self.peers.client(view, node.id)?.1)).collect()
    }

    /// Returns the cluster-wide usage of the systems that have a quota, as far as it is known.
    pub async fn usage(&self) -> HashMap<Arc<str>, Amounts> {
        let remote = self.remote_usage().await;
        let catalog = self.router.catalog_reader().load_full();
        let limited = catalog.systems().limited().map(|(system, usage)| {
            let here = usage.current();
            let others = remote.as_ref().map(|all| all.get(&**system).copied().unwrap_or_default());
            let sum = |here: Option<u64>, amount: fn(&Amounts) -> Option<u64>| {
                Some(here? + amount(others.as_ref()?).unwrap_or_default())
            };
            let used = Amounts {
                calls_per_second: sum(here.calls_per_second, |all| all.calls_per_second),
                concurrent_calls: sum(here.concurrent_calls, |all| all.concurrent_calls),
                streams: sum(here.streams, |all| all.streams),
                ..here
            };
            (Arc::clone(system), used)
        });
        limited.collect()
    }
}

/// Returns this node's usage for reporting to other nodes.
pub(crate) fn usage_report(catalog: &Catalog) -> ReadUsageResponse {
    let systems = catalog.systems().limited().map(|(system, usage)| {
        let used = usage.current();
        SystemUsage {
            system: system.to_string(),
            calls_per_second: used.calls_per_second.unwrap_or_default(),
            concurrent_calls: used.concurrent_calls.unwrap_or_default(),
            streams: used.streams.unwrap_or_default(),
        }
    });
    let uses_any =
        |one: &SystemUsage| one.calls_per_second > 0 || one.concurrent_calls > 0 || one.streams > 0;
    ReadUsageResponse { systems: systems.filter(uses_any).collect() }
}
