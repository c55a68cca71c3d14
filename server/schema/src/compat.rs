//! Finds the breaking changes between two schemas of an actor type: changes that affect stored state, or callers and
//! hosts that use the old schema.
//!
//! Only declarations reachable from the type are compared. The comparison is structural, so a message may be renamed.

mod workflows;

use std::{
    collections::{BTreeSet, HashSet},
    fmt,
};

use callboard_types::{
    evolution::{Interface, Policy, Signature},
    limits,
};
use prost_reflect::{
    Cardinality, DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
};

/// The severity of a breaking change, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Encoded messages are decoded incorrectly, or calls reach a different actor.
    Wire,
    /// Encoded messages are decoded as before, but a name or the JSON form changes.
    Json,
    /// An action, field or enum value is removed.
    Removal,
}

/// One breaking change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BreakingChange {
    /// The severity of the change.
    pub level: Level,
    /// The name of an action, or the full name of a declaration.
    pub subject: String,
    /// A description of the change. It continues a sentence that starts with `subject`, for example "is renamed to x".
    pub change: String,
}

/// The differences between two schemas.
#[derive(Clone, Debug, Default)]
pub struct Diff {
    /// The breaking changes, most severe first. Excludes removals that the old schema had already recorded.
    pub breaks: BTreeSet<BreakingChange>,
    /// The names that are in the old schema but not in the new one.
    pub removed: BTreeSet<String>,
}

/// The interface of an actor type, with its descriptors.
pub type Side<'a> = (&'a Interface, &'a DescriptorPool);

impl Level {
    /// Returns true if `policy` rejects changes of this level.
    #[must_use]
    pub fn is_refused_by(self, policy: Policy) -> bool {
        match self {
            Self::Wire => policy >= Policy::Wire,
            Self::Json => policy >= Policy::Json,
            Self::Removal => policy >= Policy::Strict,
        }
    }

    /// Returns the name that the CLI uses for this level.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Wire => "wire",
            Self::Json => "json",
            Self::Removal => "removal",
        }
    }
}

impl fmt::Display for BreakingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ({})", self.subject, self.change, self.level.name())
    }
}

/// Completes `interface` from the type's protobuf service. Marks the streaming actions, and adds the service's methods
/// that `interface` lacks.
pub fn add_methods(interface: &mut Interface, pool: &DescriptorPool) {
    let Some(service) = pool.get_service_by_name(&interface.service) else { return };
    if workflows::is_workflow(interface) || crate::options::is_workflow(&service) {
        return workflows::add_actions(interface, &service);
    }
    for method in service.methods() {
        let action = interface.actions.entry(method.name().to_owned());
        let action = action.or_insert_with(|| Signature {
            input_type: method.input().full_name().to_owned(),
            output_type: method.output().full_name().to_owned(),
            streaming: false,
        });
        action.streaming |= method.is_server_streaming();
    }
}

/// Compares two schemas. State types are compared only if the state versions are equal, because hosts migrate state
/// between versions.
#[must_use]
pub fn diff((old, old_pool): Side<'_>, (new, new_pool): Side<'_>) -> Diff {
    let mut walk = Comparison {
        removed_before: &old.removed,
        pools: (old_pool, new_pool),
        seen: HashSet::new(),
        pending: Vec::new(),
        steps: 0,
        diff: Diff::default(),
    };
    let is_workflow = workflows::is_workflow(new);
    if is_workflow != workflows::is_workflow(old) {
        let now = if is_workflow { "a workflow" } else { "an actor" };
        walk.record(Level::Wire, "the type", format!("becomes {now}"));
        return walk.diff;
    }
    if !old.service.is_empty() && old.service != new.service {
        walk.record(Level::Json, &old.service, format!("is replaced by {:?}", new.service));
    }
    if old.state_version == new.state_version {
        let fixed =
            old.state_version == 0 || old.state_type.is_empty() || new.state_type.is_empty();
        let level = if fixed { Level::Wire } else { Level::Json };
        walk.root(level, "the state", &old.state_type, &new.state_type);
    }
    for (name, was) in &old.actions {
        match new.actions.get(name) {
            Some(_) if is_workflow && workflows::repeats_run(name) => {}
            // A run stores its input, signals and result, so their types are as fixed as the type of a state.
            Some(now) if is_workflow => walk.action(Level::Wire, name, was, now),
            Some(now) => walk.action(Level::Json, name, was, now),
            None => walk.removed(name),
        }
    }
    // Use a work list instead of recursion, because a chain of messages can have any length.
    while let Some(pair) = walk.pending.pop() {
        match pair {
            (Kind::Message(old), Kind::Message(new)) => walk.message(&old, &new),
            (Kind::Enum(old), Kind::Enum(new)) => walk.enumeration(&old, &new),
            _ => {}
        }
        if walk.steps > 2 * limits::PROTO_DECLARATIONS_MAX {
            walk.record(Level::Wire, "the schema", "differs too much to be compared".into());
            break;
        }
    }
    walk.diff
}

struct Comparison<'a> {
    removed_before: &'a BTreeSet<String>,
    pools: (&'a DescriptorPool, &'a DescriptorPool),
    seen: HashSet<(String, String)>,
    pending: Vec<(Kind, Kind)>,
    steps: usize,
    diff: Diff,
}

impl Comparison<'_> {
    fn record(&mut self, level: Level, subject: &str, change: String) {
        self.diff.breaks.insert(BreakingChange { level, subject: subject.to_owned(), change });
    }

    fn removed(&mut self, subject: &str) {
        self.diff.removed.insert(subject.to_owned());
        if !self.removed_before.contains(subject) {
            self.record(Level::Removal, subject, "is removed".into());
        }
    }

    /// Records that a field number or enum number has a different name in the new schema.
    fn renamed(&mut self, subject: &str, number: i64, name: &str) {
        if self.removed_before.contains(subject) {
            let change = format!("was removed, and {name} reuses its number {number}");
            self.record(Level::Wire, subject, change);
        } else {
            self.record(Level::Json, subject, format!("is renamed to {name}"));
        }
    }

    fn visit(&mut self, old: Kind, new: Kind) {
        if self.seen.insert((type_name(&old), type_name(&new))) {
            self.pending.push((old, new));
        }
    }

    /// Compares the message types of a state, request or reply. Payloads carry their message's name, so a rename is a
    /// breaking change here.
    fn root(
        &mut self,
        level: Level,
        subject: &str,
        old: &str,
        new: &str,
    ) -> Option<[MessageDescriptor; 2]> {
        if old != new {
            let [old, new] = [old, new].map(|name| if name.is_empty() { "JSON" } else { name });
            self.record(level, subject, format!("changes from {old} to {new}"));
        }
        let old = self.pools.0.get_message_by_name(old)?;
        let new = self.pools.1.get_message_by_name(new)?;
        self.visit(Kind::Message(old.clone()), Kind::Message(new.clone()));
        Some([old, new])
    }

    /// Compares two signatures. `level` is the severity of replacing a message type.
    fn action(&mut self, level: Level, name: &str, old: &Signature, new: &Signature) {
        if old.streaming != new.streaming {
            let now = if new.streaming { "streaming" } else { "unary" };
            self.record(Level::Wire, name, format!("becomes {now}"));
        }
        self.root(level, &format!("the reply of {name}"), &old.output_type, &new.output_type);
        let subject = format!("the request of {name}");
        let requests = self.root(level, &subject, &old.input_type, &new.input_type);
        if let Some([Some(was), now]) = requests.map(|both| both.map(|it| it.fields().find(is_key)))
            && now.as_ref().is_none_or(|now| now.number() != was.number())
        {
            self.record(Level::Wire, was.full_name(), "is no longer the actor_id".into());
        }
    }

    fn message(&mut self, old: &MessageDescriptor, new: &MessageDescriptor) {
        self.steps += old.fields().len() + new.fields().len();
        for was in old.fields() {
            let subject = was.full_name();
            let number = was.number();
            let moved = new.get_field_by_name(was.name()).filter(|now| now.number() != number);
            let is_gone = self.removed_before.contains(subject);
            match (new.get_field(number), moved) {
                // Reusing the name of a removed field does not affect the wire format.
                (None, Some(now)) if is_gone => {
                    self.record(
                        Level::Json,
                        subject,
                        format!("was removed, and is added again with number {}", now.number()),
                    );
                }
                (None, Some(now)) => self.renumbered(subject, number.into(), now.number().into()),
                // The field has moved to a number that another old field had, as when two fields swap numbers. Renaming
                // `x` to `old_x` and adding a new `x` with an unused number is not such a move.
                (Some(_), Some(now)) if old.get_field(now.number()).is_some() => {
                    self.renumbered(subject, number.into(), now.number().into());
                }
                (Some(now), _) => self.field(&was, &now),
                (None, None) if is_required(&was) => {
                    self.record(Level::Wire, subject, "is removed although it is required".into());
                }
                (None, None) => self.removed(subject),
            }
        }
        for now in new.fields().filter(is_required) {
            if !old.get_field(now.number()).is_some_and(|was| is_required(&was)) {
                self.record(Level::Wire, now.full_name(), "becomes required".into());
            }
        }
        for oneof in new.oneofs() {
            let old_fields = oneof.fields().filter_map(|now| old.get_field(now.number()));
            let mut groups = old_fields.map(|was| was.containing_oneof());
            if let Some(first) = groups.next()
                && groups.any(|group| group.is_none() || group != first)
            {
                let change = "contains fields that could previously be set together".into();
                self.record(Level::Wire, oneof.full_name(), change);
            }
        }
    }

    fn renumbered(&mut self, subject: &str, old: i64, new: i64) {
        self.record(Level::Wire, subject, format!("changes its number from {old} to {new}"));
    }

    fn field(&mut self, old: &FieldDescriptor, new: &FieldDescriptor) {
        let subject = old.full_name();
        if old.name() != new.name() {
            self.renamed(subject, old.number().into(), new.name());
        } else if old.json_name() != new.json_name() {
            self.record(
                Level::Json,
                subject,
                format!("changes its JSON name to {}", new.json_name()),
            );
        }
        let old_kind = old.kind();
        let now = new.kind();
        if shape(old) != shape(new) {
            // Old data stays readable only if a string, bytes or message field becomes repeated. Repeated numbers use a
            // different (packed) encoding, and a field that becomes singular keeps only the last item of a list.
            let delimited = matches!(old_kind, Kind::String | Kind::Bytes | Kind::Message(_));
            let readable = delimited && new.cardinality() == Cardinality::Repeated;
            let level = if readable { Level::Json } else { Level::Wire };
            self.record(level, subject, format!("changes from {} to {}", shape(old), shape(new)));
        }
        if old.is_group() != new.is_group() {
            self.record(Level::Wire, subject, "changes between group and message".into());
        }
        if let Some(level) = type_change(&old_kind, &now) {
            let change =
                format!("changes its type from {} to {}", type_name(&old_kind), type_name(&now));
            self.record(level, subject, change);
        }
        self.visit(old_kind, now);
    }

    fn enumeration(&mut self, old: &EnumDescriptor, new: &EnumDescriptor) {
        self.steps += old.values().len();
        for was in old.values() {
            let subject = &format!("{}.{}", old.full_name(), was.name());
            let number = was.number();
            match (new.get_value_by_name(was.name()), new.get_value(number)) {
                (Some(now), _) if now.number() == number => {}
                (Some(now), _) => self.renumbered(subject, number.into(), now.number().into()),
                (None, Some(now)) => self.renamed(subject, number.into(), now.name()),
                (None, None) => self.removed(subject),
            }
        }
    }
}

fn type_change(old: &Kind, new: &Kind) -> Option<Level> {
    use Kind::{
        Bool, Bytes, Enum, Fixed32, Fixed64, Int32, Int64, Message, Sfixed32, Sfixed64, Sint32,
        Sint64, String, Uint32, Uint64,
    };
    let is_varint = |kind: &Kind| matches!(kind, Int32 | Int64 | Uint32 | Uint64 | Bool | Enum(_));
    match (old, new) {
        (Message(_), Message(_)) | (Enum(_), Enum(_)) => {
            // Well-known types have special JSON forms.
            let names = [old, new].map(type_name);
            let special = names.iter().any(|name| name.starts_with("google.protobuf."));
            (special && names[0] != names[1]).then_some(Level::Json)
        }
        _ if old == new => None,
        _ if is_varint(old) && is_varint(new) => Some(Level::Json),
        (Sint32 | Sint64, Sint32 | Sint64)
        | (Fixed32 | Sfixed32, Fixed32 | Sfixed32)
        | (Fixed64 | Sfixed64, Fixed64 | Sfixed64)
        | (String | Message(_), Bytes)
        | (Bytes, String | Message(_)) => Some(Level::Json),
        _ => Some(Level::Wire),
    }
}

/// Returns the type's name as it appears in a proto file.
fn type_name(kind: &Kind) -> String {
    format!("{kind:?}")
}

fn shape(field: &FieldDescriptor) -> &'static str {
    match (field.is_map(), field.is_list()) {
        (true, _) => "map",
        (_, true) => "repeated",
        _ => "singular",
    }
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn is_key(field: &FieldDescriptor) -> bool {
    field.options().extensions().any(|(option, value)| {
        matches!(option.full_name(), "callboard.options.v1.actor_id" | "spawn.actors.actor_id")
            && value.as_bool() == Some(true)
    })
}

#[cfg(test)]
mod tests;
