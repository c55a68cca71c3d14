//! Plans how a host's registration changes the registered types.
//!
//! A new schema is checked against the type's compatibility policy and becomes the current schema. Its descriptors are
//! merged with the registered ones, so that declarations of earlier schemas are kept.
//!
//! A schema that was accepted earlier is not checked again. It changes the descriptors only if it becomes the current
//! schema again.

use std::collections::{BTreeMap, BTreeSet};

use callboard_types::{
    CallError, ClusterView, ErrorKind, TypeDefinition, TypeView,
    evolution::{Evolution, Interface, Policy, SchemaHistory, Signature, TypeGroup},
    limits,
};
use prost_reflect::DescriptorPool;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    compat::{self, BreakingChange},
    descriptors::{Descriptors, is_callboard_name},
    options,
};

/// The maximum number of breaking changes listed in an error or a log line. `types diff` lists all of them.
const BREAKS_SHOWN: usize = 50;

/// An actor type as one host declares it.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The definition to register.
    pub definition: TypeDefinition,
    /// The message types of the state, the actions and the query methods.
    pub interface: Interface,
    /// The fingerprint of the schema.
    pub schema: u64,
}

/// The reason for registering a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegistrationReason {
    /// A host is registering the candidate. If its schema is already known, the current schema does not change.
    Offered,
    /// The candidate's schema was accepted earlier, and now becomes the current schema.
    Promoted,
}

/// The changes that a registration will commit.
#[derive(Debug, Default)]
pub struct Plan {
    /// The types with their descriptors.
    pub groups: Vec<TypeGroup>,
    /// Warnings to log after the registration is committed.
    pub warnings: Vec<String>,
}

impl Candidate {
    /// Creates a candidate. `fingerprint` is the fingerprint of the descriptors in `pool`.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if the type refers to a message that is not in `pool`, or if its service is in a
    /// reserved package.
    pub fn new(
        definition: TypeDefinition,
        mut interface: Interface,
        pool: &DescriptorPool,
        fingerprint: u64,
    ) -> Result<Self, CallError> {
        let invalid = |text: String| Err(CallError::new(ErrorKind::InvalidArgument, text));
        let service = interface.service.trim_start_matches('.');
        if is_callboard_name(service)
            || service.starts_with("grpc.")
            || service.starts_with("google.")
        {
            return invalid(format!(
                "type {}: the package of service {service} is reserved for Callboard, gRPC or Google; move the service \
                 to a package of your own",
                definition.name
            ));
        }
        if let Some(missing) = undescribed(pool, &interface) {
            return invalid(format!(
                "the descriptor set does not describe {missing}, which an actor type refers to; register the proto \
                 file that defines {missing}, together with its imports"
            ));
        }
        compat::add_methods(&mut interface, pool);
        // Query methods stay in the interface, so that their messages are kept and compared like those of actions.
        let service = pool.get_service_by_name(&interface.service);
        let queries = service.iter().flat_map(|it| it.methods().filter(options::is_query));
        let queries: BTreeSet<String> = queries.map(|method| method.name().to_owned()).collect();
        interface
            .actions
            .retain(|name, _| definition.actions.contains_key(name) || queries.contains(name));
        let Interface { service, state_type, state_version, actions, .. } = &interface;
        let mut lines = vec![format!("{service} {state_type} {state_version}")];
        for (name, Signature { input_type, output_type, streaming }) in actions {
            lines.push(format!("{name} {input_type} {output_type} {streaming}"));
        }
        let schema = xxh3_64_with_seed(lines.join("\n").as_bytes(), fingerprint);
        Ok(Self { definition, interface, schema })
    }
}

/// Returns a message name that the interface refers to but the pool does not contain.
fn undescribed<'a>(pool: &DescriptorPool, interface: &'a Interface) -> Option<&'a String> {
    let names = interface.actions.values().flat_map(messages);
    names.chain([&interface.state_type]).find(|name| !describes(pool, name))
}

fn messages(action: &Signature) -> [&String; 2] {
    [&action.input_type, &action.output_type]
}

fn describes(pool: &DescriptorPool, message: &str) -> bool {
    message.is_empty() || pool.get_message_by_name(message).is_some()
}

/// Plans the registration of types that share the descriptors `offered`.
///
/// # Errors
/// Returns `IncompatibleType` with the breaking changes that a type's policy rejects.
pub fn plan(
    view: &ClusterView,
    system: &str,
    offered: &Descriptors,
    candidates: &[(Candidate, RegistrationReason)],
) -> Result<Plan, CallError> {
    let mut plan = Plan::default();
    let mut staying = TypeGroup::default();
    let default = Evolution::default();
    // Group the types by their registered descriptors, so that each shared set is merged once and stays shared.
    let mut changing: BTreeMap<&str, Vec<Change<'_>>> = BTreeMap::new();
    for (candidate, reason) in candidates {
        let known = view.type_of(system, &candidate.definition.name).map(AsRef::as_ref);
        let evolution = known.and_then(|known: &TypeView| view.evolutions.get(&known.id));
        let Evolution { policy, history, .. } = evolution.map_or(&default, AsRef::as_ref);
        let is_offered = *reason == RegistrationReason::Offered;
        if history.rank(candidate.schema).is_some()
            && (is_offered || history.current == candidate.schema)
        {
            let mut definition = candidate.definition.clone();
            history.interface.apply_to(&mut definition);
            staying.types.push((definition, history.clone()));
            continue;
        }
        // Skip the compatibility policy if the type has no schema history. Without a history, a rollback to an earlier
        // schema would look like a new schema and could be rejected.
        let policy = if is_offered && !history.schemas.is_empty() { *policy } else { Policy::None };
        let hash = known.map_or("", |known| &known.descriptor_hash);
        changing.entry(hash).or_default().push(Change { candidate, known, history, policy });
    }
    for changes in changing.values() {
        plan.add(offered, changes)?;
    }
    plan.groups.extend((!staying.types.is_empty()).then_some(staying));
    Ok(plan)
}

/// A type whose current schema changes.
struct Change<'a> {
    candidate: &'a Candidate,
    known: Option<&'a TypeView>,
    history: &'a SchemaHistory,
    policy: Policy,
}

impl Plan {
    /// Checks types that share their registered descriptors, and adds them as one group with the merged descriptors.
    fn add(&mut self, offered: &Descriptors, changes: &[Change<'_>]) -> Result<(), CallError> {
        let set = changes[0].known.map(|known| &known.descriptor_set).filter(|set| !set.is_empty());
        // An earlier release may have registered a set that fails validation in this release. Such a set is replaced.
        let registered = set.and_then(|set| Descriptors::read(set).ok());
        let merged = registered.as_ref().and_then(|registered| {
            self.merge_descriptors(&changes[0].candidate.definition.name, offered, registered)
        });
        let merged = merged.as_ref().unwrap_or(offered);
        let pool = registered.as_ref().map(|it| it.pool().clone()).unwrap_or_default();
        let mut group = TypeGroup::default();
        for Change { candidate, known, history, policy } in changes {
            let name = &candidate.definition.name;
            let mut history = SchemaHistory::clone(history);
            let mut removed = BTreeSet::new();
            if let Some(known) = known {
                if let Some(conflict) = known.definition.conflict_with(&candidate.definition) {
                    return Err(
                        CallError::new(ErrorKind::IncompatibleType, conflict).with("type", name)
                    );
                }
                if history.schemas.is_empty() {
                    history.interface = Interface::of(&known.definition);
                    compat::add_methods(&mut history.interface, &pool);
                }
                let diff = compat::diff(
                    (&history.interface, &pool),
                    (&candidate.interface, offered.pool()),
                );
                self.check_policy(name, &diff.breaks, *policy)?;
                removed = diff.removed;
            }
            history.revision += 1;
            promote(&mut history, candidate, removed, merged.pool());
            group.types.push((candidate.definition.clone(), history));
        }
        // Equal fingerprints are not enough, because they ignore well-known types. The set has also changed if an
        // action uses a well-known type that the registered set lacks.
        let is_unchanged = registered.is_some_and(|it| it.fingerprint() == merged.fingerprint())
            && changes.iter().all(|it| undescribed(&pool, &it.candidate.interface).is_none());
        if !is_unchanged {
            group.descriptor_set = merged.encode();
        }
        self.groups.push(group);
        Ok(())
    }

    /// Merges the old descriptors into the new ones. A failure only adds a warning, because it must not block a
    /// deployment.
    fn merge_descriptors(
        &mut self,
        name: &str,
        new: &Descriptors,
        old: &Descriptors,
    ) -> Option<Descriptors> {
        let merged = new.merged_with(old).inspect_err(|error| {
            self.warnings.push(format!(
                "type {name}: failed to merge the descriptors of earlier schemas into the new schema, so only the \
                 new schema's declarations are kept: {}",
                error.message
            ));
        });
        merged.ok()
    }

    fn check_policy(
        &mut self,
        name: &str,
        breaks: &BTreeSet<BreakingChange>,
        policy: Policy,
    ) -> Result<(), CallError> {
        let (refused, admitted): (Vec<&BreakingChange>, _) =
            breaks.iter().partition(|one| one.level.is_refused_by(policy));
        if !refused.is_empty() {
            let text = format!(
                "type {name} has breaking changes that its policy `{}` rejects: {}. Undo the changes. If they \
                 affect only the state, you can increase the state version instead. To allow all breaking changes, \
                 run `callboard types policy {name} none`",
                policy.name(),
                listed(&refused)
            );
            let error = CallError::new(ErrorKind::IncompatibleType, text);
            return Err(error.with("type", name).with("policy", policy.name()));
        }
        if !admitted.is_empty() {
            self.warnings
                .push(format!("type {name}: accepted breaking changes: {}", listed(&admitted)));
        }
        Ok(())
    }
}

fn listed(breaks: &[&BreakingChange]) -> String {
    let mut lines: Vec<String> =
        breaks.iter().take(BREAKS_SHOWN).map(ToString::to_string).collect();
    if breaks.len() > BREAKS_SHOWN {
        lines.push(format!(
            "{} more, which `callboard types diff` lists",
            breaks.len() - BREAKS_SHOWN
        ));
    }
    lines.join("; ")
}

/// Makes a schema the current one.
fn promote(
    history: &mut SchemaHistory,
    to: &Candidate,
    removed: BTreeSet<String>,
    pool: &DescriptorPool,
) {
    if history.rank(to.schema).is_none() {
        history.schemas.push(to.schema);
    }
    if history.schemas.len() > limits::SCHEMAS_MAX {
        history.schemas.remove(0);
    }
    history.current = to.schema;
    let before = std::mem::replace(&mut history.interface, to.interface.clone());
    let old_actions = before.actions.into_iter().filter(|(name, action)| {
        !to.interface.actions.contains_key(name)
            && messages(action).iter().all(|it| describes(pool, it))
    });
    history.interface.actions.extend(old_actions.take(limits::ACTIONS_MAX));
    history.interface.removed = removed.into_iter().take(limits::SCHEMA_REMOVED_MAX).collect();
}

/// Plans a registration that replaces the type's schema history with `schemas`. They are ordered oldest first, each
/// with its serialised descriptors.
///
/// # Errors
/// Returns `InvalidArgument` if descriptors cannot be read.
pub fn prune(before: &SchemaHistory, schemas: &[(&Candidate, &[u8])]) -> Result<Plan, CallError> {
    let mut history = SchemaHistory { revision: before.revision + 1, ..SchemaHistory::default() };
    let mut plan = Plan::default();
    let mut merged = Descriptors::default();
    for (candidate, set) in schemas {
        let offered = Descriptors::read(set)?;
        let diff = compat::diff(
            (&history.interface, merged.pool()),
            (&candidate.interface, offered.pool()),
        );
        merged = plan
            .merge_descriptors(&candidate.definition.name, &offered, &merged)
            .unwrap_or(offered);
        promote(&mut history, candidate, diff.removed, merged.pool());
    }
    if let Some((newest, _)) = schemas.last() {
        let types = vec![(newest.definition.clone(), history)];
        plan.groups.push(TypeGroup { types, descriptor_set: merged.encode() });
    }
    Ok(plan)
}
