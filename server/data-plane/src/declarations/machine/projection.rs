//! Changes the sources of a projection, and starts its rebuilds.
//!
//! Only a new source takes effect by itself. Other changes wait for an operator, because a projection cannot recover the
//! changes that it has missed.

use callboard_types::{
    CallError, ErrorKind, Millis,
    queries::{Build, Feed, Projection, ProjectionStatus},
};

/// The options of a rebuild.
#[derive(Clone, Copy, Debug)]
pub struct Rebuild {
    /// True to rebuild although the results of past turns are lost.
    pub force: bool,
    /// True to delete the actors first, because a node of an earlier release cannot keep two generations.
    pub in_place: bool,
    /// The current time.
    pub now: Millis,
}

/// Adds the declared sources, except those that replace a source of the same type. That type's actors would count twice.
pub(crate) fn add_sources(to: &mut Projection, now: Millis, new_id: &mut dyn FnMut() -> u64) {
    let was_complete = !to.feeds.is_empty() && to.build().is_none();
    for source in &to.declared {
        let mut of_type =
            to.feeds.iter().filter(|feed| feed.source.actor_type == source.actor_type);
        if of_type.all(|feed| feed.source != *source && to.declared.contains(&feed.source))
            && !to.removed.contains(&source.actor_type)
        {
            to.feeds.push(Feed::new(new_id(), source.clone()));
            to.status.is_serving |= was_complete;
            // The new source can create actors behind the position that the switch has reached.
            to.status.switch = to.status.switch.take().map(|_| Build::default());
        }
    }
    if to.generation == 0 && !to.feeds.is_empty() {
        start_generation(to, now);
    }
}

/// Removes sources, and keeps the projection's actors.
pub(super) fn remove_feeds(from: &mut Projection, is_removed: impl Fn(&Feed) -> bool) {
    let removed: Vec<Feed> = from.feeds.extract_if(.., |feed| is_removed(feed)).collect();
    for Feed { source, build, .. } in removed {
        if build.is_some() {
            from.mark_damaged(&format!(
                "the source {} was removed after it had sent only some of its actors",
                source.actor_type
            ));
        }
        if source.source_actions.is_empty() {
            from.removed.insert(source.actor_type);
        }
    }
    if from.feeds.is_empty() {
        from.status.damage = None;
    }
}

/// Uses the time instead of a counter. A counter would start again if the metadata is lost or the type is removed, and
/// changes that are still in outboxes would then seem to be current, or to come from the future.
fn start_generation(projection: &mut Projection, now: Millis) {
    projection.generation = u64::try_from(now.0).unwrap_or(0).max(projection.generation + 1);
}

/// Starts a new generation of a projection with the declared sources.
///
/// # Errors
/// Returns `InvalidArgument` if no source is declared, or if a source sends turns and the rebuild is not forced.
pub fn rebuild(
    projection: &mut Projection,
    Rebuild { force, in_place, now }: Rebuild,
    new_id: &mut dyn FnMut() -> u64,
) -> Result<(), CallError> {
    let refuse = |text: String| Err(CallError::new(ErrorKind::InvalidArgument, text));
    if projection.declared.is_empty() {
        return refuse(
            "the type's hosts declare no sources, so it cannot be rebuilt; nothing was deleted. To stop the \
             changes of former sources, run `callboard projections prune`"
                .to_owned(),
        );
    }
    let mut sources =
        projection.declared.iter().chain(projection.feeds.iter().map(|feed| &feed.source));
    if let Some(source) = sources.find(|source| !force && !source.source_actions.is_empty()) {
        return refuse(format!(
            "the projection receives turns of {}, and past turns cannot be sent again; nothing was deleted. To start from \
             an empty projection, use --force",
            source.actor_type
        ));
    }
    start_generation(projection, now);
    if in_place || projection.clearing.is_some() {
        projection.clearing = Some(Build::default());
        projection.status = ProjectionStatus::default();
    } else {
        projection.status =
            ProjectionStatus { is_serving: true, switch: Some(Build::default()), damage: None };
    }
    projection.feeds =
        projection.declared.iter().map(|source| Feed::new(new_id(), source.clone())).collect();
    projection.removed.clear();
    Ok(())
}
