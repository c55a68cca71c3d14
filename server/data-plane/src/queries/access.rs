//! Decides who may make a read, and which actors its result may include.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use callboard_query::Query;
use callboard_transport::auth::AuthContext;
use callboard_types::{
    ActorId, CallError, Caller, Permission, Target, Tick,
    access::{ANONYMOUS, PRINCIPAL_ENTRY, Principal},
    queries::QUERY_ACTION,
};

use super::read::Read;
use crate::{call::Metadata, router::Router};

/// Everything about a caller that affects a result. Callers with equal audiences can share one.
#[derive(Clone, Debug, Default)]
pub(super) struct Audience {
    /// The caller's rules, if they may hide some actors.
    filter: Option<AuthContext>,
    /// The caller, if the query may refer to it.
    pub(super) principal: Option<Arc<Principal>>,
}

impl Audience {
    /// Checks a client's read against the current access rules.
    pub(super) fn of_caller(
        router: &Router,
        auth: &AuthContext,
        read: &Read,
    ) -> Result<Self, CallError> {
        auth.check_rules_current(router.lease(), Tick::now())?;
        let ActorId { system, actor_type, key } = &read.target;
        let catalog = router.catalog();
        let known = catalog.type_of(system, actor_type);
        if read.is_log() {
            let actor = Target::actor(system, actor_type, key);
            if known.is_some_and(|known| known.queries.log.internal) {
                auth.check_for(Permission::View, &actor)?;
            } else if !auth.may(Permission::View, &actor) {
                auth.check_for(Permission::Call, &actor.action(&read.action))?;
            }
            return Ok(Self::default());
        }
        let needs = permission(read);
        let whole_type = Target::of_type(system, actor_type).action(&read.action);
        let sees_all = auth.may(needs, &whole_type);
        if !sees_all && !auth.may_in_part(needs, &whole_type) {
            auth.check_for(needs, &whole_type)?;
        }
        let declared = known.and_then(|known| known.compiled.declared(&read.action)?.ok());
        let principal = principal(auth)
            .filter(|it| it.name != ANONYMOUS && declared.is_none_or(Query::uses_caller));
        Ok(Self { filter: (!sees_all).then(|| auth.clone()), principal: principal.cloned() })
    }

    /// Returns the audience of a turn. Actors may read their whole system, just as they may call all of it.
    pub(super) fn of_turn(metadata: &Metadata) -> Self {
        let to_principal =
            |name: &String| Arc::new(Principal { name: name.clone(), ..Principal::default() });
        Self { filter: None, principal: metadata.get(PRINCIPAL_ENTRY).map(to_principal) }
    }

    /// Returns true if the result of a query may include the actor with this key.
    pub(super) fn sees(&self, read: &Read, key: &str) -> bool {
        let actor =
            Target::actor(&read.target.system, &read.target.actor_type, key).action(&read.action);
        self.filter.as_ref().is_none_or(|auth| auth.may(permission(read), &actor))
    }

    fn identity(&self) -> [Option<&Arc<Principal>>; 2] {
        [self.filter.as_ref().and_then(principal), self.principal.as_ref()]
    }
}

impl PartialEq for Audience {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Audience {}

impl Hash for Audience {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().map(|who| who.map(|who| &who.name)).hash(state);
    }
}

fn permission(read: &Read) -> Permission {
    if read.action == QUERY_ACTION { Permission::View } else { Permission::Call }
}

fn principal(auth: &AuthContext) -> Option<&Arc<Principal>> {
    match &auth.caller {
        Caller::Known(principal) => Some(principal),
        Caller::Trusted => None,
    }
}
