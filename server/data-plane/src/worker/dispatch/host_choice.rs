//! Which session gets a run.

use std::sync::Arc;

use callboard_types::{SessionId, TypeDefinition, rollout::Assignment};

use crate::{
    session::SessionLink,
    worker::actor_type::{HostOffer, TypeState},
};

/// What a session must be able to do to get a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted<'a> {
    /// The actor's key.
    pub(super) key: &'a str,
    /// The action of the first turn.
    pub(super) action: &'a str,
    /// The version of the state; 0 for none.
    pub(super) state_version: u32,
    /// The session whose host did not understand a call of this actor.
    pub(super) avoided: SessionId,
    /// How many turns there are.
    pub(super) turns: u32,
}

/// Credits of a session.
#[derive(Debug)]
pub(super) struct Reserved {
    pub(super) link: Arc<SessionLink>,
    pub(super) credits: u32,
    /// Set if the host has only some of the type's actions: these.
    pub(super) only: Option<Arc<TypeDefinition>>,
}

/// Why no session takes a run now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unserved {
    /// None has the action.
    NoHost,
    /// Those that could run it have no credit.
    Full,
    /// Those of the actor's version have no credit, but other actors may fare better.
    VersionFull,
}

/// Takes credits of the session with the fewest turns in flight that can run the action. If possible, in this order: one
/// that knows the state's version, not the one that did not understand a call of the actor, one of the version that the
/// rollout wants. `is_overdue` says if the call has waited too long to wait for that version.
pub(super) fn reserve(
    actor_type: &TypeState,
    wanted: Wanted<'_>,
    is_overdue: impl FnOnce() -> bool,
) -> Result<Reserved, Unserved> {
    let able = actor_type
        .offers
        .iter()
        .filter(|offer| !offer.differs || offer.definition.actions.contains_key(wanted.action));
    let mut offers: Vec<&HostOffer> = able.collect();
    if offers.is_empty() {
        return Err(Unserved::NoHost);
    }
    if offers.len() > 1 {
        prefer(&mut offers, |offer| offer.settings.state_version >= wanted.state_version);
        prefer(&mut offers, |offer| offer.link.id != wanted.avoided);
        offers.sort_by_key(|offer| offer.link.in_flight());
    }
    let rollout = &actor_type.runtime.evolution.rollout;
    if rollout.is_empty() {
        return take(&offers, wanted.turns);
    }
    let assignment = rollout.assignment(wanted.key);
    let fits = |offer: &HostOffer| {
        takes_turns(offer) && rollout.fits(assignment, &offer.link.info.version)
    };
    let (fitting, others): (Vec<&HostOffer>, _) = offers.into_iter().partition(|offer| fits(offer));
    if fitting.is_empty() {
        // If the version only lacks this action, the calls behind it do not go along to another one.
        let lacks = |offer: &HostOffer| {
            fits(offer) && !offer.definition.actions.contains_key(wanted.action)
        };
        return take(&others, if actor_type.offers.iter().any(lacks) { 1 } else { wanted.turns });
    }
    take(&fitting, wanted.turns).or_else(|full| {
        if !matches!(assignment, Assignment::Pinned(_)) && is_overdue() {
            return take(&others, wanted.turns);
        }
        let has_credit =
            |it: &&HostOffer| takes_turns(it) && it.link.in_flight() < it.link.credits();
        Err(if others.iter().any(has_credit) { Unserved::VersionFull } else { full })
    })
}

fn takes_turns(HostOffer { link, .. }: &HostOffer) -> bool {
    !link.is_draining() && !link.is_closed() && link.credits() > 0
}

/// Takes credits of the first that has any.
fn take(offers: &[&HostOffer], turns: u32) -> Result<Reserved, Unserved> {
    let found = offers.iter().find_map(|offer| {
        let credits = offer.link.reserve(turns);
        let only = offer.differs.then(|| Arc::clone(&offer.definition));
        (credits > 0).then(|| Reserved { link: Arc::clone(&offer.link), credits, only })
    });
    found.ok_or(Unserved::Full)
}

/// Leaves only those of whom something is true, unless that is nobody.
fn prefer(offers: &mut Vec<&HostOffer>, is_so: impl Fn(&HostOffer) -> bool) {
    if offers.iter().any(|offer| is_so(offer)) {
        offers.retain(|offer| is_so(offer));
    }
}
