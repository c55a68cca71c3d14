//! Follows a projection's sources through other projections.

use std::collections::BTreeSet;

use callboard_types::{
    ClusterView,
    queries::{Incomplete, Projection},
};

use super::TypeRuntime;

/// Returns the names of these types, and of all types whose changes reach them, directly or not.
pub(crate) fn with_sources<'a>(
    view: &'a ClusterView,
    system: &str,
    types: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<&'a str> {
    let mut pending = Vec::from_iter(types);
    let mut seen = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if seen.insert(name) {
            pending.extend(find_projection(view, system, name).into_iter().flat_map(source_names));
        }
    }
    seen
}

/// Returns the most serious mark among the projections that feed this one, with the name of the marked projection.
pub(crate) fn inherited_mark<'a>(
    view: &'a ClusterView,
    system: &str,
    projection: &'a Projection,
) -> Option<(Incomplete, &'a str)> {
    let names = with_sources(view, system, source_names(projection)).into_iter();
    let marks =
        names.filter_map(|name| Some((find_projection(view, system, name)?.incomplete()?, name)));
    marks.max_by_key(|(mark, _)| *mark == Incomplete::NeedsRebuild)
}

/// Returns the reason why a projection, or a projection among its sources, needs a rebuild.
pub(crate) fn rebuild_cause(view: &ClusterView, actor_type: &TypeRuntime) -> Option<String> {
    let projection = &actor_type.queries.projection;
    projection.rebuild_cause().map(str::to_owned).or_else(|| {
        let (mark, name) = inherited_mark(view, &actor_type.view.system, projection)?;
        (mark == Incomplete::NeedsRebuild)
            .then(|| format!("its data comes from {name}; rebuild or accept that projection first"))
    })
}

fn find_projection<'a>(view: &'a ClusterView, system: &str, name: &str) -> Option<&'a Projection> {
    Some(&view.queries.get(&view.type_of(system, name)?.id)?.projection)
}

fn source_names(projection: &Projection) -> impl Iterator<Item = &str> {
    projection.feeds.iter().map(|feed| feed.source.actor_type.as_str())
}
