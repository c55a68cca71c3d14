//! Confirms and advances the builds that the metadata lists, one actor at a time.

use callboard_data_plane::{
    activation::operate::AdminOperation, declarations::machine::builds::Goal,
};
use callboard_types::queries::Build;

use super::{
    LOT, SELLER,
    actors::Actors,
    cluster::{Cluster, NODES},
};

/// Confirms the builds that a node knows, for the shard that it owns.
pub(super) fn confirm(cluster: &mut Cluster, node: usize) {
    let shard = u32::try_from(node).expect("few nodes");
    for type_id in [LOT, SELLER] {
        let known = cluster.type_at(node, type_id).queries.clone();
        for (goal, _) in Goal::all(&known).iter().filter(|it| !it.1.confirmed.contains(&shard)) {
            cluster.change(type_id, |queries, _| goal.confirm(queries, &[shard]));
        }
    }
}

/// Runs one step of each confirmed build, as the coordinator knows them.
pub(super) fn advance(cluster: &mut Cluster, actors: &mut Actors) {
    for type_id in [LOT, SELLER] {
        let known = cluster.type_at(0, type_id).queries.clone();
        for (goal, build) in Goal::all(&known) {
            if build.confirmed.len() < NODES {
                continue;
            }
            let (scanned, operation) = match goal {
                Goal::Indexes(_) => (LOT, None),
                Goal::Clear(_) => unreachable!("every node keeps two generations"),
                Goal::Switch(generation) => (SELLER, Some((AdminOperation::Switch, generation))),
                Goal::Feed(id) => {
                    let feed = known.projection.feeds.iter().find(|feed| feed.id == id);
                    let name = &feed.expect("the goal's feed").source.actor_type;
                    let source = cluster.catalog.view.type_of("default", name);
                    (source.expect("a simulated type").id, Some((AdminOperation::Project, id)))
                }
            };
            let next = match actors.key_after(scanned, &build.after) {
                Some(key) => {
                    let is_done =
                        operation.is_none_or(|it| actors.operate(cluster, scanned, &key, it));
                    Some(if is_done {
                        Build { after: key, ..build.clone() }
                    } else {
                        build.clone()
                    })
                }
                // A feed is complete only once the projection has applied the states that were sent.
                None if matches!(goal, Goal::Feed(_)) && actors.has_pending_changes() => continue,
                None => None,
            };
            cluster.change(type_id, |queries, _| goal.record(queries, build, next.as_ref()));
            cluster.catch_up(0);
        }
    }
}
