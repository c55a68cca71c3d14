//! Chooses the host session that receives a run: consecutive turns of one actor that are sent in one frame.

use std::sync::Arc;

use callboard_types::{SessionId, TypeDefinition, rollout::Assignment};

use crate::{
    priority::Priority,
    session::SessionLink,
    worker::actor_type::{HostOffer, TypeState},
};

/// The requirements that a run places on a host session.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunRequirements<'a> {
    /// The actor's key.
    pub(super) key: &'a str,
    /// The action of the first turn.
    pub(super) action: &'a str,
    /// The version of the actor's state, or 0 if it has none.
    pub(super) state_version: u32,
    /// The session to avoid, because its host did not understand an earlier call to this actor.
    pub(super) avoided: SessionId,
    /// For the child of a workflow, the build that has started it. It is 0 otherwise.
    pub(super) parent_build: u32,
    /// The number of turns in the run.
    pub(super) turns: u32,
    pub(super) priority: Priority,
}

/// The credits reserved on the chosen session.
#[derive(Debug)]
pub(super) struct Reservation {
    pub(super) link: Arc<SessionLink>,
    pub(super) credits: u32,
    /// The host's own type definition. Set if the host supports only some of the type's actions.
    pub(super) only: Option<Arc<TypeDefinition>>,
}

/// The reason that no session can take a run now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReserveError {
    /// No host supports the action.
    NoHost,
    /// No session that could run the action has credit.
    Full,
    /// The hosts of the version that the rollout assigns to this actor have no credit. Hosts of other versions do, so
    /// other actors may still be dispatched.
    VersionFull,
}

/// Chooses a session and reserves credits on it.
///
/// The candidates are the sessions that support the action. The following filters narrow them down, in order. A filter
/// is skipped if no candidate would pass it.
///
/// 1. The host supports the version of the actor's state.
/// 2. The session is not the one to avoid. For a workflow, it does not have the same version either.
/// 3. The host has the version that the rollout assigns to the actor. A child that is not pinned follows its parent's
///    build instead, while that has a share of the actors, because other code could ignore a part of its input.
///
/// The remaining session with the lowest [load](SessionLink::load) is chosen.
///
/// `is_overdue` returns true if the call has waited too long for the assigned version. The call may then use another
/// version, unless the actor is pinned.
pub(super) fn reserve(
    actor_type: &TypeState,
    wanted: RunRequirements<'_>,
    is_overdue: impl FnOnce() -> bool,
) -> Result<Reservation, ReserveError> {
    let able = actor_type
        .offers
        .iter()
        .filter(|offer| !offer.differs || offer.definition.actions.contains_key(wanted.action));
    let mut offers: Vec<&HostOffer> = able.collect();
    if offers.is_empty() {
        return Err(ReserveError::NoHost);
    }
    if offers.len() > 1 {
        prefer(&mut offers, |offer| offer.settings.state_version >= wanted.state_version);
        prefer(&mut offers, |offer| offer.link.id != wanted.avoided);
        if let Some(avoided) = actor_type.session(wanted.avoided)
            && actor_type.runtime.definition.is_workflow()
        {
            prefer(&mut offers, |offer| offer.link.info.version != avoided.info.version);
        }
        // Other workers change the loads, and a sort may panic if its keys change.
        offers.sort_by_cached_key(|offer| offer.link.load());
    }
    let rollout = &actor_type.runtime.evolution.rollout;
    if rollout.is_empty() && wanted.parent_build == 0 {
        return reserve_first(&offers, wanted);
    }
    let assignment = rollout.assignment(wanted.key);
    let is_pinned = matches!(assignment, Assignment::Pinned(_));
    let is_like_parent = |offer: &HostOffer| {
        let info = &offer.link.info;
        takes_turns(offer) && info.build == wanted.parent_build && rollout.share(&info.version) > 0
    };
    let follows_parent =
        wanted.parent_build != 0 && !is_pinned && offers.iter().any(|it| is_like_parent(it));
    let fits = |offer: &HostOffer| match follows_parent {
        true => is_like_parent(offer),
        false => takes_turns(offer) && rollout.fits(assignment, &offer.link.info.version),
    };
    let (fitting, others): (Vec<&HostOffer>, _) = offers.into_iter().partition(|offer| fits(offer));
    if fitting.is_empty() {
        // If the assigned version is available but lacks this action, send only this turn to another version. Later
        // calls stay with the assigned version.
        let lacks = |offer: &HostOffer| {
            fits(offer) && !offer.definition.actions.contains_key(wanted.action)
        };
        let turns = if actor_type.offers.iter().any(lacks) { 1 } else { wanted.turns };
        return reserve_first(&others, RunRequirements { turns, ..wanted });
    }
    reserve_first(&fitting, wanted).or_else(|full| {
        if !is_pinned && is_overdue() {
            return reserve_first(&others, wanted);
        }
        let has_credit =
            |it: &&HostOffer| takes_turns(it) && it.link.available(wanted.priority) > 0;
        Err(if others.iter().any(has_credit) { ReserveError::VersionFull } else { full })
    })
}

fn takes_turns(HostOffer { link, .. }: &HostOffer) -> bool {
    !link.is_draining() && !link.is_closed() && link.credits() > 0
}

/// Reserves credits on the first session that has any.
fn reserve_first(
    offers: &[&HostOffer],
    wanted: RunRequirements<'_>,
) -> Result<Reservation, ReserveError> {
    let reservation = offers.iter().find_map(|offer| {
        let credits = offer.link.reserve(wanted.turns, wanted.priority);
        let only = offer.differs.then(|| Arc::clone(&offer.definition));
        (credits > 0).then(|| Reservation { link: Arc::clone(&offer.link), credits, only })
    });
    reservation.ok_or(ReserveError::Full)
}

/// Keeps only the offers that match the predicate. Keeps all offers if none matches.
fn prefer(offers: &mut Vec<&HostOffer>, predicate: impl Fn(&HostOffer) -> bool) {
    if offers.iter().any(|offer| predicate(offer)) {
        offers.retain(|offer| predicate(offer));
    }
}
