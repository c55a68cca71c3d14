//! A worker's state for one actor type: its shards and the host sessions that offer it.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::{
    Action, Durability, Epoch, Kind, Millis, SessionId, Tick, TypeDefinition,
    annotations::Annotations, host_settings::HostSettings,
};

use super::context::Context;
use crate::{activation::machine::Env, catalog::TypeRuntime, session::SessionLink};

/// One actor type in one worker.
#[derive(Debug)]
pub(super) struct TypeState {
    pub(super) runtime: Arc<TypeRuntime>,
    /// The registered definition, extended with the actions that exist only in other connected host versions. `None` if
    /// there are no such actions.
    extended: Option<Box<TypeDefinition>>,
    /// Actions that are public in the registered definition, but that a connected host declares internal. This happens
    /// when a host with older code was the last to register.
    pub(super) internal_at_hosts: Annotations,
    /// The merged settings of the connected hosts.
    settings: HostSettings,
    pub(super) shards: Vec<ShardState>,
    pub(super) offers: Vec<HostOffer>,
}

/// A host session that can run the type.
#[derive(Debug)]
pub(super) struct HostOffer {
    pub(super) link: Arc<SessionLink>,
    /// The host's definition of the type.
    pub(super) definition: Arc<TypeDefinition>,
    /// The host's settings for the type.
    pub(super) settings: Arc<HostSettings>,
    /// Whether the host's actions differ from the full set of the type's actions.
    pub(super) differs: bool,
}

/// One shard in one worker. It is reset whenever the shard's epoch changes.
#[derive(Debug, Default)]
pub(super) struct ShardState {
    /// The epoch in which this node owns the shard, or zero if it does not.
    pub(super) epoch: Epoch,
    pub(super) claim: ClaimState,
    /// When the claim succeeded, or when the first host connected after that.
    pub(super) served_since: Tick,
    /// True if a host of the type has been connected since the claim.
    pub(super) has_had_host: bool,
    /// The number of the latest claim. Results of earlier claims are ignored, because their list of accepted calls may
    /// be incomplete.
    pub(super) claim_number: u64,
    /// Whether the node is releasing the shard. No new turn starts then.
    pub(super) moving: bool,
    /// The low-water mark: calls created before this time are rejected. The mark is never earlier than the value in the
    /// fence row.
    pub(super) low_water: Millis,
    /// The sequence number of the next accepted call. It only rises within an epoch, so no sequence is used twice.
    pub(super) next_sequence: u64,
    /// The sequence number of the next outbox row. It only rises within an epoch.
    pub(super) next_row: u64,
    /// The number of channel messages that the shard was asked to record in this epoch.
    pub(super) messages: u32,
}

/// The progress of claiming an owned shard in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ClaimState {
    /// The shard has not been claimed in this epoch.
    #[default]
    Unclaimed,
    /// The fence row is being written.
    Claiming,
    /// The fence row holds this node's epoch.
    Held,
    /// The fence row holds a later epoch.
    Lost,
}

/// Whether this node can run a call to a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardStatus {
    /// The call can run now.
    Serving,
    /// The call can run once the shard is claimed.
    NeedsClaim,
    /// Another node owns the shard, or is about to.
    NotOwned,
}

impl ShardState {
    /// Returns true if the shard is claimed and is not moving.
    pub(super) fn is_claimed_and_not_moving(&self) -> bool {
        self.claim == ClaimState::Held && !self.moving
    }
}

impl TypeState {
    pub(super) fn new(runtime: Arc<TypeRuntime>) -> Self {
        let shards = (0..runtime.view.shards.len()).map(|_| ShardState::default()).collect();
        Self {
            runtime,
            extended: None,
            internal_at_hosts: Annotations::default(),
            settings: HostSettings::default(),
            shards,
            offers: Vec::new(),
        }
    }

    /// Builds the environment for a step of an actor's state machine.
    pub(super) fn env<'a>(&'a self, cx: &'a Context, shard: u32, key: &'a str) -> Env<'a> {
        let round = &cx.round;
        let cluster = &cx.shards.catalog().view;
        let state = &self.shards[shard as usize];
        Env {
            now: round.now,
            wall: round.wall,
            latest: round.latest,
            offset_ms: round.offset_ms,
            definition: self.definition(),
            derivations: &self.runtime.compiled.derivations,
            settings: &self.settings,
            epoch: state.epoch,
            low_water: state.low_water,
            hosted: !self.offers.is_empty(),
            other_hosts: self.offers.len() > 1,
            keep_in_memory: shard < self.resident_shards(),
            quiet: state.moving,
            system: &self.runtime.view.system,
            key,
            outbox_full: false,
            backlog_len: 0,
            use_backlog: false,
            full_fingerprints: cluster.fingerprints_arguments,
            before_version_12: cluster.before_version_12,
            before_version_14: cluster.before_version_14,
            before_version_15: cluster.before_version_15,
            cluster_id: &cluster.cluster_id,
            served_since: state.served_since,
            store_is_unusable: cx.store_is_unusable(),
        }
    }

    /// Returns the effective definition: an action exists as long as any connected host has it.
    pub(super) fn definition(&self) -> &TypeDefinition {
        self.extended.as_deref().unwrap_or(&self.runtime.definition)
    }

    /// Returns the number of *resident* actors, which stay in memory even without calls. A NAMED type has one, and a
    /// pool has its minimum number of instances. They occupy the type's first shards, one per shard.
    pub(super) fn resident_shards(&self) -> u32 {
        match self.runtime.definition.kind {
            Kind::Named => 1,
            Kind::Unnamed => 0,
            Kind::Pooled => self.runtime.min_instances(),
        }
    }

    pub(super) fn status(&self, shard: u32) -> ShardStatus {
        match self.shards.get(shard as usize).filter(|state| !state.moving) {
            Some(state) if state.epoch == Epoch::ZERO => ShardStatus::NotOwned,
            Some(state) if state.claim == ClaimState::Held => ShardStatus::Serving,
            Some(_) if self.runtime.definition.durability == Durability::Volatile => {
                ShardStatus::Serving
            }
            Some(_) => ShardStatus::NeedsClaim,
            None => ShardStatus::NotOwned,
        }
    }

    /// Recomputes everything that is derived from the offers. Call it after the type or the set of offers has changed.
    pub(super) fn compare_offers(&mut self) {
        let public =
            |action: &&String| !self.runtime.definition.annotations.internal.contains(*action);
        let internal = self.offers.iter().flat_map(|offer| &offer.definition.annotations.internal);
        self.internal_at_hosts.internal = internal.filter(public).cloned().collect();
        let registered = &self.runtime.definition;
        let extra_actions = self.offers.iter().flat_map(|offer| &offer.definition.actions);
        let extra_actions =
            extra_actions.filter(|(name, _)| !registered.actions.contains_key(*name));
        let extra_actions: BTreeMap<String, Action> =
            extra_actions.map(|(name, action)| (name.clone(), action.clone())).collect();
        self.extended = (!extra_actions.is_empty()).then(|| {
            let mut extended = TypeDefinition::clone(registered);
            extended.actions.extend(extra_actions);
            Box::new(extended)
        });
        // The settings of the newest session take precedence.
        self.settings = HostSettings::default();
        for offer in self.offers.iter().rev() {
            self.settings.merge(&offer.settings);
        }
        let all_actions = &self.extended.as_deref().unwrap_or(&self.runtime.definition).actions;
        for offer in &mut self.offers {
            offer.differs = offer.definition.actions != *all_actions;
        }
    }

    /// Returns the session with this id if it offers the type.
    pub(super) fn session(&self, session: SessionId) -> Option<&Arc<SessionLink>> {
        self.offers.iter().map(|offer| &offer.link).find(|link| link.id == session)
    }
}
