//! Decides who may make a read, and which actors its result may include.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use callboard_query::Query;
use callboard_transport::auth::{AuthContext, described_principal};
use callboard_types::{
    ActorId, CallError, Caller, Permission, Target, Tick,
    access::{ANONYMOUS, PRINCIPAL_ENTRY, Principal},
    queries::QUERY_ACTION,
};

use super::read::Read;
use crate::{call::Metadata, catalog::Catalog, convert, router::Router};

/// Everything about a caller that affects a result. Callers with equal audiences can share one.
#[derive(Clone, Debug, Default)]
pub(super) struct Audience {
    /// The caller's rules, if they may hide some actors.
    filter: Option<AuthContext>,
    /// The types of which the caller may see every actor, or `None` for all. A deploy can add a join after the audience was
    /// checked, so a type that is not listed here needs `filter`.
    whole_types: Option<Vec<String>>,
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
        if read.is_log() || read.is_calls() {
            convert::check_not_run_as(read.run_as())?;
            let actor = Target::actor(system, actor_type, key);
            let known = catalog.type_of(system, actor_type);
            if read.is_calls() || known.is_some_and(|known| known.queries.log.internal) {
                auth.check_for(Permission::View, &actor)?;
            } else if !auth.may(Permission::View, &actor) {
                auth.check_for(Permission::Call, &actor.action(&read.action))?;
            }
            return Ok(Self::default());
        }
        // A plan shows how many actors were read, including those that the rules hide.
        if read.wants_plan() {
            auth.check_for(Permission::View, &Target::of_type(system, actor_type))?;
        }
        let Some(other) = read.run_as() else {
            return Self::of_query(&catalog, auth, principal(auth), read);
        };
        auth.check_for(Permission::Admin, &Target::system(system))?;
        let other = Arc::new(described_principal(other)?);
        Self::of_query(&catalog, &auth.acting_as(Arc::clone(&other)), Some(&other), read)
    }

    fn of_query(
        catalog: &Catalog,
        auth: &AuthContext,
        principal: Option<&Arc<Principal>>,
        read: &Read,
    ) -> Result<Self, CallError> {
        let ActorId { system, actor_type, .. } = &read.target;
        let needs = permission(read);
        let whole = |actor_type| Target::of_type(system, actor_type).action(&read.action);
        if !auth.may(needs, &whole(actor_type)) && !auth.may_in_part(needs, &whole(actor_type)) {
            auth.check_for(needs, &whole(actor_type))?;
        }
        let known = catalog.type_of(system, actor_type);
        let declared = known.and_then(|known| known.compiled.declared(&read.action)?.ok());
        let principal =
            principal.filter(|it| it.name != ANONYMOUS && declared.is_none_or(Query::uses_caller));
        if !auth.caller.is_subject_to_rules() {
            return Ok(Self { principal: principal.cloned(), ..Self::default() });
        }
        let types = declared.into_iter().flat_map(Query::joined_types).chain([&**actor_type]);
        let (whole_types, others): (Vec<_>, Vec<_>) =
            types.partition(|it| auth.may(needs, &whole(it)));
        Ok(Self {
            // The joins of an ad-hoc query are not known yet.
            filter: (declared.is_none() || !others.is_empty()).then(|| auth.clone()),
            whole_types: Some(whole_types.into_iter().map(str::to_owned).collect()),
            principal: principal.cloned(),
        })
    }

    /// Returns the audience of a turn. Actors may read their whole system, just as they may call all of it.
    pub(super) fn of_turn(metadata: &Metadata) -> Self {
        let to_principal =
            |name: &String| Arc::new(Principal { name: name.clone(), ..Principal::default() });
        Self { principal: metadata.get(PRINCIPAL_ENTRY).map(to_principal), ..Self::default() }
    }

    pub(super) fn sees_all(&self, actor_type: &str) -> bool {
        self.whole_types.as_ref().is_none_or(|types| types.iter().any(|it| it == actor_type))
    }

    /// Returns true if the result of a query may include an actor of the queried type.
    pub(super) fn sees(&self, read: &Read, key: &str) -> bool {
        self.may_query(read, &read.target.actor_type, key)
    }

    /// Returns true if a lookup may show an actor.
    pub(super) fn sees_looked_up(&self, read: &Read, actor_type: &str, key: &str) -> bool {
        let actor = Target::actor(&read.target.system, actor_type, key);
        self.may_query(read, actor_type, key)
            || self.filter.as_ref().is_some_and(|auth| auth.may(Permission::View, &actor))
    }

    fn may_query(&self, read: &Read, actor_type: &str, key: &str) -> bool {
        let actor = Target::actor(&read.target.system, actor_type, key).action(&read.action);
        self.sees_all(actor_type)
            || self.filter.as_ref().is_some_and(|auth| auth.may(permission(read), &actor))
    }

    /// Returns true if a change of the rules can change the result without changing the audience.
    pub(super) fn depends_on_rules(&self) -> bool {
        self.filter.is_some()
    }

    fn identity(&self) -> [Option<&Arc<Principal>>; 2] {
        [self.filter.as_ref().and_then(principal), self.principal.as_ref()]
    }
}

impl PartialEq for Audience {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity() && self.whole_types == other.whole_types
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
