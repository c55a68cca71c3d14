//! Translates the options of a Spawn projection into indexes, queries and sources.
//!
//! In Spawn, a projection's action receives the state of a source actor, and returns a state of its own. Spawn stores
//! that state as a row of a table, whose primary key is the field marked `actor_id`. Views query the table.

use std::collections::{BTreeMap, HashSet};

use callboard_proto::types::v1 as pb;
use callboard_types::limits;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ServiceDescriptor, Value,
};

use super::{Declarations, InvalidOption, add_missing, is_true, message_option, text, view};

const ACTOR: &str = "spawn.actors.actor";
const KIND_PROJECTION: i32 = 6;

/// A service of Spawn's kind `PROJECTION`.
#[derive(Clone, Debug)]
pub struct Projection {
    /// The field of the state that identifies a row.
    pub id: FieldDescriptor,
    /// The indexes and queries of the rows, and the subjects as sources without a key.
    pub declarations: Declarations,
}

impl Projection {
    /// Reads a service's options. Returns `None` if the service is not a Spawn projection.
    ///
    /// # Errors
    /// Returns the first option that cannot be honoured.
    pub fn read(service: &ServiceDescriptor) -> Result<Option<Self>, InvalidOption> {
        let Some(options) = actor_option(service).filter(has_kind_projection) else {
            return check_ordinary(service).map(|()| None);
        };
        check_settings(&options)?;
        let row = state_message(service).ok_or_else(|| {
            let message = "the 'state_type' of a PROJECTION must be a known message";
            InvalidOption::new(message, "set it to the message of one row, and import its file")
        })?;
        let id = id_field(&row)?;
        let mut declarations = Declarations::read_own(service)?;
        let indexed = row.fields().filter(|it| *it == id || has_flag(it, "searchable"));
        let indexes = indexed.map(|field| index(&field)).collect();
        add_missing(&mut declarations.indexes, indexes, |index| index.name.clone());
        for method in service.methods() {
            declarations.queries.extend(view::read(&method, &row)?);
        }
        declarations.sources.extend(sources(service, &options)?);
        Ok(Some(Self { id, declarations }))
    }

    /// Returns the declarations for a type with one actor per row. The node must choose the row before the action runs,
    /// so each source's state needs a field with the name of the row's id.
    pub(super) fn keyed_by_row(
        mut self,
        service: &ServiceDescriptor,
    ) -> Result<Declarations, InvalidOption> {
        let id = self.id.name();
        for pb::SourceDefinition { r#type, action, key, .. } in &mut self.declarations.sources {
            let state = find_actor(service, r#type).and_then(|source| state_message(&source));
            let input = service.methods().find(|it| it.name() == action).map(|it| it.input());
            let Some(input) = input.filter(|it| state.as_ref().is_none_or(|state| state == it))
            else {
                let state = state.as_ref().map_or("STATE", MessageDescriptor::full_name);
                return Err(InvalidOption::new(
                    format!(
                        "the action {action} in 'subjects' has no rpc that takes the state of {type}"
                    ),
                    format!("declare `rpc {action}({state}) returns (google.protobuf.Empty);`"),
                ));
            };
            if input.get_field_by_name(id).is_none() {
                return Err(InvalidOption::new(
                    format!(
                        "the state of {type} has no field '{id}', which is the 'actor_id' of a row"
                    ),
                    "add the field, or use (callboard.options.v1.actor) and set the source's 'key'",
                ));
            }
            id.clone_into(key);
        }
        Ok(self.declarations)
    }
}

/// Returns true if the service has Spawn's kind `PROJECTION`.
#[must_use]
pub fn is_projection(service: &ServiceDescriptor) -> bool {
    actor_option(service).is_some_and(|options| has_kind_projection(&options))
}

/// Returns true if the service has Spawn's setting `sourceable`.
#[must_use]
pub fn is_sourceable(service: &ServiceDescriptor) -> bool {
    actor_option(service).is_some_and(|options| is_true(&options, "sourceable"))
}

fn actor_option(service: &ServiceDescriptor) -> Option<DynamicMessage> {
    message_option(&service.options(), ACTOR)
}

fn has_kind_projection(options: &DynamicMessage) -> bool {
    options.get_field_by_name("kind").and_then(|it| it.as_enum_number()) == Some(KIND_PROJECTION)
}

fn has_flag(field: &FieldDescriptor, name: &str) -> bool {
    field.options().extensions().any(|(option, value)| {
        option.package_name() == "spawn.actors"
            && option.name() == name
            && value.as_bool() == Some(true)
    })
}

/// Rejects the options that only a projection can have.
fn check_ordinary(service: &ServiceDescriptor) -> Result<(), InvalidOption> {
    let help = "set 'kind: PROJECTION' in (spawn.actors.actor), or remove the option";
    let refuse =
        |name: &str| InvalidOption::new(format!("only a PROJECTION can have {name}"), help);
    if actor_option(service).is_some_and(|options| options.has_field_by_name("subjects")) {
        return Err(refuse("'subjects'"));
    }
    match service.methods().find(view::is_view) {
        Some(method) => Err(refuse(&format!("the view {}", method.name())).at(method.name())),
        None => Ok(()),
    }
}

fn check_settings(options: &DynamicMessage) -> Result<(), InvalidOption> {
    let unsupported = [
        ("events_retention_strategy", "a change is kept only until it has been processed"),
        ("strict_events_ordering", "changes are in order per source actor, but not across actors"),
        ("sourceable", "Spawn stores no rows for such a projection"),
    ];
    match unsupported.into_iter().find(|(name, _)| options.has_field_by_name(name)) {
        Some((name, cause)) => Err(InvalidOption::new(
            format!("'{name}' is not supported on a PROJECTION, because {cause}"),
            format!("remove '{name}' from ({ACTOR})"),
        )),
        None => Ok(()),
    }
}

/// Resolves `state_type`, from the service's package outwards.
fn state_message(service: &ServiceDescriptor) -> Option<MessageDescriptor> {
    let name = text(&actor_option(service)?, "state_type");
    let pool = service.parent_pool();
    let scopes = service.full_name().rmatch_indices('.').map(|(at, _)| &service.full_name()[..=at]);
    let mut names = scopes.chain([""]).map(|scope| format!("{scope}{name}"));
    names.find_map(|name| pool.get_message_by_name(&name))
}

/// Finds the Spawn actor with this name among the files that were compiled together with `projection`.
fn find_actor(projection: &ServiceDescriptor, name: &str) -> Option<ServiceDescriptor> {
    projection.parent_pool().services().find(|it| it.name() == name && actor_option(it).is_some())
}

fn id_field(row: &MessageDescriptor) -> Result<FieldDescriptor, InvalidOption> {
    let id = row.fields().find(|field| has_flag(field, "actor_id")).filter(|field| {
        use Kind::{Bool, Bytes, Double, Enum, Float, Message};
        !field.is_list()
            && !matches!(field.kind(), Bool | Bytes | Double | Enum(_) | Float | Message(_))
    });
    id.ok_or_else(|| {
        InvalidOption::new(
            format!("{} has no string or integer field with 'actor_id'", row.full_name()),
            "mark the field that identifies a row with [(spawn.actors.actor_id) = true]",
        )
    })
}

fn index(field: &FieldDescriptor) -> pb::IndexDefinition {
    let name = field.name();
    let list = if field.is_list() { "[]" } else { "" };
    pb::IndexDefinition { name: format!("by_{name}"), fields: format!("{name}{list}") }
}

/// Returns one source for each pair of a source type and an action of the projection.
fn sources(
    service: &ServiceDescriptor,
    options: &DynamicMessage,
) -> Result<Vec<pb::SourceDefinition>, InvalidOption> {
    let subjects = options.get_field_by_name("subjects");
    let subjects = subjects.as_ref().and_then(|it| it.as_list()).unwrap_or_default();
    let mut grouped = BTreeMap::<_, Vec<String>>::new();
    let mut seen = HashSet::new();
    for subject in subjects.iter().filter_map(Value::as_message) {
        let [actor, source_action, action] = subject_names(subject)?;
        if !seen.insert((actor.clone(), source_action.clone())) {
            let message = format!("'subjects' lists {actor}.{source_action} twice");
            return Err(InvalidOption::new(message, "remove one of the two subjects"));
        }
        grouped.entry((actor, action)).or_default().push(source_action);
    }
    if grouped.len() > limits::SOURCES_MAX {
        let message = format!("'subjects' has more than {} sources", limits::SOURCES_MAX);
        return Err(InvalidOption::new(message, "split the projection"));
    }
    let sources = grouped.into_iter().map(|((r#type, action), source_actions)| {
        if find_actor(service, &r#type).is_some_and(|source| !is_sourceable(&source)) {
            let message = format!("the actor {type} in 'subjects' is not 'sourceable'");
            return Err(InvalidOption::new(message, format!("set 'sourceable: true' on {type}")));
        }
        let source = pb::SourceDefinition { r#type, action, source_actions, ..Default::default() };
        Ok(pb::SourceDefinition { state_only: true, ..source })
    });
    sources.collect()
}

fn subject_names(subject: &DynamicMessage) -> Result<[String; 3], InvalidOption> {
    let names = ["actor", "source_action", "action"].map(|field| text(subject, field));
    if names.iter().any(|name| name.is_empty() || name.contains(['*', '>'])) {
        return Err(InvalidOption::new(
            "each of the 'subjects' needs an 'actor', a 'source_action' and an 'action'",
            "set all three, without wildcards",
        ));
    }
    if subject.has_field_by_name("start_time") {
        return Err(InvalidOption::new(
            "'start_time' is not supported, because past turns are not kept",
            format!("remove 'start_time' from the subject {}", names[0]),
        ));
    }
    Ok(names)
}
