//! What a registration makes of what is registered.
//!
//! A schema that is new is checked against the type's policy, becomes the current one, and its descriptors are extended by
//! all that only the registered ones have. One that was admitted before is not checked, and changes the descriptors only
//! when it becomes the current one again.

use std::collections::{BTreeMap, BTreeSet};

use callboard_types::{
    CallError, ClusterView, ErrorKind, TypeDefinition, TypeView,
    evolution::{Evolution, Interface, Policy, SchemaHistory, Signature, TypeGroup},
    limits,
};
use prost_reflect::DescriptorPool;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    compat::{self, Break},
    descriptors::{Descriptors, is_callboards},
};

/// Breaks that a refusal or a line of the log lists; `types diff` lists all.
const BREAKS_SHOWN: usize = 50;

/// A type as one host has it.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// What is to be registered.
    pub definition: TypeDefinition,
    /// Its messages.
    pub interface: Interface,
    /// The fingerprint of its schema.
    pub schema: u64,
}

/// Why a candidate is registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// A host offers it. If its schema is known, the current one stays.
    Offered,
    /// It was admitted before, and is to be the current one.
    Promoted,
}

/// What is to be registered.
#[derive(Debug, Default)]
pub struct Plan {
    /// The types with their descriptors.
    pub groups: Vec<TypeGroup>,
    /// For the log, once it is registered.
    pub warnings: Vec<String>,
}

impl Candidate {
    /// `fingerprint` is that of the descriptors in `pool`.
    ///
    /// # Errors
    /// `InvalidArgument` if it names a message that is not described, or a service in a reserved package.
    pub fn new(
        definition: TypeDefinition,
        mut interface: Interface,
        pool: &DescriptorPool,
        fingerprint: u64,
    ) -> Result<Self, CallError> {
        let invalid = |text: String| Err(CallError::new(ErrorKind::InvalidArgument, text));
        let service = interface.service.trim_start_matches('.');
        if is_callboards(service) || service.starts_with("grpc.") || service.starts_with("google.")
        {
            return invalid(format!(
                "type {}: the package of service {service} is reserved for Callboard, gRPC or Google; move the service \
                 to a package of your own",
                definition.name
            ));
        }
        if let Some(missing) = undescribed(pool, &interface) {
            return invalid(format!(
                "the descriptor set does not describe {missing}, which a type names; register it with its dependencies"
            ));
        }
        compat::add_methods(&mut interface, pool);
        interface.actions.retain(|name, _| definition.actions.contains_key(name));
        let Interface { service, state_type, state_version, actions, .. } = &interface;
        let mut lines = vec![format!("{service} {state_type} {state_version}")];
        for (name, Signature { input_type, output_type, streaming }) in actions {
            lines.push(format!("{name} {input_type} {output_type} {streaming}"));
        }
        let schema = xxh3_64_with_seed(lines.join("\n").as_bytes(), fingerprint);
        Ok(Self { definition, interface, schema })
    }
}

/// A message that the interface names and the pool lacks.
fn undescribed<'a>(pool: &DescriptorPool, interface: &'a Interface) -> Option<&'a String> {
    let named = interface.actions.values().flat_map(messages);
    named.chain([&interface.state_type]).find(|name| !describes(pool, name))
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
/// `IncompatibleType` lists the breaks that a type's policy refuses.
pub fn plan(
    view: &ClusterView,
    system: &str,
    offered: &Descriptors,
    candidates: &[(Candidate, Occasion)],
) -> Result<Plan, CallError> {
    let (mut plan, mut staying, default) =
        (Plan::default(), TypeGroup::default(), Evolution::default());
    // Types that shared their descriptors go on sharing them, and these are merged once.
    let mut changing: BTreeMap<&str, Vec<Change<'_>>> = BTreeMap::new();
    for (candidate, occasion) in candidates {
        let known = view.type_of(system, &candidate.definition.name).map(AsRef::as_ref);
        let evolution = known.and_then(|known: &TypeView| view.evolutions.get(&known.id));
        let Evolution { policy, history, .. } = evolution.map_or(&default, AsRef::as_ref);
        let is_offered = *occasion == Occasion::Offered;
        if history.rank(candidate.schema).is_some()
            && (is_offered || history.current == candidate.schema)
        {
            let mut definition = candidate.definition.clone();
            history.interface.apply_to(&mut definition);
            staying.types.push((definition, history.clone()));
            continue;
        }
        // Without a history nobody can tell a roll-back from a new schema.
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

/// A type that gets another current schema.
struct Change<'a> {
    candidate: &'a Candidate,
    known: Option<&'a TypeView>,
    history: &'a SchemaHistory,
    policy: Policy,
}

impl Plan {
    fn add(&mut self, offered: &Descriptors, changes: &[Change<'_>]) -> Result<(), CallError> {
        let set = changes[0].known.map(|known| &known.descriptor_set).filter(|set| !set.is_empty());
        // An earlier release may have registered what is refused today: that is replaced.
        let registered = set.and_then(|set| Descriptors::read(set).ok());
        let merged = registered.as_ref().and_then(|registered| {
            self.cover(&changes[0].candidate.definition.name, offered, registered)
        });
        let merged = merged.as_ref().unwrap_or(offered);
        let pool = registered.as_ref().map(|it| it.pool().clone()).unwrap_or_default();
        let mut group = TypeGroup::default();
        for Change { candidate, known, history, policy } in changes {
            let (name, mut history) = (&candidate.definition.name, SchemaHistory::clone(history));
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
                self.judge(name, &diff.breaks, *policy)?;
                removed = diff.removed;
            }
            history.revision += 1;
            promote(&mut history, candidate, removed, merged.pool());
            group.types.push((candidate.definition.clone(), history));
        }
        // The fingerprint leaves out well-known types, which an action may begin to use.
        let same = registered.is_some_and(|it| it.fingerprint() == merged.fingerprint())
            && changes.iter().all(|it| undescribed(&pool, &it.candidate.interface).is_none());
        if !same {
            group.descriptor_set = merged.encode();
        }
        self.groups.push(group);
        Ok(())
    }

    /// A deploy is not refused because its files cannot be merged.
    fn cover(&mut self, name: &str, new: &Descriptors, old: &Descriptors) -> Option<Descriptors> {
        let merged = new.covering(old).inspect_err(|error| {
            self.warnings.push(format!(
                "type {name}: what only earlier schemas have is no longer described, because merging them failed: {}",
                error.message
            ));
        });
        merged.ok()
    }

    fn judge(
        &mut self,
        name: &str,
        breaks: &BTreeSet<Break>,
        policy: Policy,
    ) -> Result<(), CallError> {
        let (refused, admitted): (Vec<&Break>, _) =
            breaks.iter().partition(|one| one.level.is_refused_by(policy));
        if !refused.is_empty() {
            let text = format!(
                "type {name} has breaking changes that its policy `{}` refuses: {}. Undo them, raise the state's version \
                 if they are in the state only, or admit them with `callboard types policy {name} none`",
                policy.name(),
                listed(&refused)
            );
            let error = CallError::new(ErrorKind::IncompatibleType, text);
            return Err(error.with("type", name).with("policy", policy.name()));
        }
        if !admitted.is_empty() {
            self.warnings
                .push(format!("type {name}: admitted breaking changes: {}", listed(&admitted)));
        }
        Ok(())
    }
}

fn listed(breaks: &[&Break]) -> String {
    let mut shown: Vec<String> =
        breaks.iter().take(BREAKS_SHOWN).map(ToString::to_string).collect();
    if breaks.len() > BREAKS_SHOWN {
        shown.push(format!(
            "{} more, which `callboard types diff` lists",
            breaks.len() - BREAKS_SHOWN
        ));
    }
    shown.join("; ")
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
    let kept = before.actions.into_iter().filter(|(name, action)| {
        !to.interface.actions.contains_key(name)
            && messages(action).iter().all(|it| describes(pool, it))
    });
    history.interface.actions.extend(kept.take(limits::ACTIONS_MAX));
    history.interface.removed = removed.into_iter().take(limits::SCHEMA_REMOVED_MAX).collect();
}

/// Plans to register a type as if it never had other schemas than these, which come oldest first with their serialised
/// descriptors.
///
/// # Errors
/// `InvalidArgument` if descriptors cannot be read.
pub fn prune(before: &SchemaHistory, schemas: &[(&Candidate, &[u8])]) -> Result<Plan, CallError> {
    let mut history = SchemaHistory { revision: before.revision + 1, ..SchemaHistory::default() };
    let (mut plan, mut merged) = (Plan::default(), Descriptors::default());
    for (candidate, set) in schemas {
        let own = Descriptors::read(set)?;
        let diff =
            compat::diff((&history.interface, merged.pool()), (&candidate.interface, own.pool()));
        merged = plan.cover(&candidate.definition.name, &own, &merged).unwrap_or(own);
        promote(&mut history, candidate, diff.removed, merged.pool());
    }
    if let Some((newest, _)) = schemas.last() {
        let types = vec![(newest.definition.clone(), history)];
        plan.groups.push(TypeGroup { types, descriptor_set: merged.encode() });
    }
    Ok(plan)
}
