//! Tests what a worker stores while the cluster has nodes of an earlier release.

use super::*;

/// Such a node would keep the times in the row without updating them.
#[tokio::test]
async fn a_row_has_no_times_until_every_node_is_upgraded() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    for (id, before_version_14) in [("1", true), ("2", false)] {
        let mut view = ClusterView::clone(&harness.catalog.view);
        view.version += 1;
        view.before_version_14 = before_version_14;
        harness.catalog = Arc::new(Catalog::next(&harness.catalog, &Arc::new(view)));
        harness.round(vec![Message::Catalog(Arc::clone(&harness.catalog))]);
        let mut reply = harness.call(id, "add");
        let turns = harness.run().await;
        harness.answer(&turns[0], id);
        harness.outcome(&mut reply).await.expect("committed");
        let row = harness.row().await;
        assert_eq!(row.tags.is_empty(), before_version_14, "{:?}", row.tags);
    }
}
