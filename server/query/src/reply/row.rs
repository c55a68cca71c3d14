//! Fills the row message of a protobuf reply.

use callboard_schema::{key_field::is_key, wire::text_field};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};

use crate::{
    bind::{Bound, Term},
    convert,
    document::Reader,
    field::{Field, StateSchema, Step, field_named, kind_type, unknown_field, unwrapped},
    syntax::{CREATED, Column, Function, Path, SCORE, TAGS, UPDATED},
    value::Type,
    wire,
};

const KEY_OPTION: &str = "callboard.options.v1.actor_id";

#[derive(Debug)]
pub(super) struct RowMessage {
    /// The message, if the row is the state itself.
    state: Option<MessageDescriptor>,
    fields: Vec<(FieldDescriptor, Content)>,
    /// The fields that get the actor's key unless they have a value.
    key_fields: Vec<FieldDescriptor>,
}

#[derive(Debug)]
enum Content {
    Column(usize),
    Field(Field),
    State(MessageDescriptor),
    StateVersion,
}

fn takes_key(field: &FieldDescriptor) -> bool {
    is_key(field) || (field.name() == "key" && field.kind() == Kind::String && !field.is_list())
}

/// Finds the field for a column. As in Spawn's manual, `SUM(quantity)` can fill the field `quantity`.
pub(super) fn column_field(
    message: &MessageDescriptor,
    column: &Column,
) -> Option<FieldDescriptor> {
    let is_node_field = [CREATED, UPDATED, SCORE].contains(&column.name.as_str());
    let last_name = column.expression.path.last_name();
    let by_path = || {
        let without_underscore = || field_named(message, last_name.strip_prefix('_')?);
        field_named(message, last_name).or_else(|| without_underscore().filter(|_| is_node_field))
    };
    let marked = || message.fields().find(|it| column.name == "key" && is_key(it));
    field_named(message, &column.name)
        .or_else(|| by_path().or_else(marked).filter(|_| !column.has_alias))
}

impl RowMessage {
    fn empty(message: &MessageDescriptor, schema: &StateSchema) -> Self {
        // An empty field of the state is a stored value. Only Callboard's own option declares that it equals the key.
        let is_stored = |field: &FieldDescriptor| {
            schema.descriptor().is_some_and(|state| field_named(&state, field.name()).is_some())
                && field.options().extensions().all(|it| it.0.full_name() != KEY_OPTION)
        };
        Self {
            state: None,
            fields: Vec::new(),
            key_fields: message.fields().filter(|it| takes_key(it) && !is_stored(it)).collect(),
        }
    }

    pub(super) fn for_columns(
        message: &MessageDescriptor,
        schema: &StateSchema,
        columns: &[Column],
        bound: &Bound,
    ) -> Result<Self, String> {
        let mut row = Self::empty(message, schema);
        for (position, (column, term)) in columns.iter().zip(&bound.columns).enumerate() {
            let target = column_field(message, column).ok_or_else(|| {
                format!("{}. Rename the column with AS", unknown_field(message, &column.name))
            })?;
            if row.fields.iter().any(|it| it.0 == target) {
                return Err(format!("two columns fill {}; rename one with AS", target.full_name()));
            }
            check_column(bound, *term, &target, target.is_list())?;
            row.key_fields.retain(|it| *it != target || is_key(it));
            row.fields.push((target, Content::Column(position)));
        }
        Ok(row)
    }

    /// Maps `SELECT *`. The `paging` fields belong to the reply, if that is also the row.
    pub(super) fn for_state(
        message: &MessageDescriptor,
        schema: &StateSchema,
        paging: &[&FieldDescriptor],
    ) -> Result<Self, String> {
        let mut row = Self::empty(message, schema);
        if message.full_name() == schema.message {
            return Ok(Self { state: Some(message.clone()), ..row });
        }
        for target in message.fields().filter(|it| !paging.contains(&it)) {
            let in_state = match schema.descriptor() {
                Some(state) => Field::in_message(&state, &Path::of([target.name()])),
                None => Ok(Field::in_json(vec![Step::of(&target, false)])),
            };
            let is_declared = in_state.is_ok() && !schema.message.is_empty();
            let content = match (target.kind(), target.name()) {
                _ if is_declared => Content::Field(in_state?),
                (Kind::Message(inner), name)
                    if !target.is_list()
                        && !target.is_map()
                        && (inner.full_name() == schema.message || name == "state") =>
                {
                    Content::State(inner)
                }
                (_, "tags") if target.is_map() => {
                    Content::Field(schema.resolve(&Path::of([TAGS]))?)
                }
                (_, "state_version") => Content::StateVersion,
                _ if in_state.is_err() && takes_key(&target) => continue,
                _ => Content::Field(in_state.map_err(|why| {
                    format!("SELECT * cannot fill {}: {why}", target.full_name())
                })?),
            };
            if let Content::Field(field) = &content {
                check_type(&field.stored_type, false, &target, target.is_list())?;
            }
            row.fields.push((target, content));
        }
        Ok(row)
    }

    /// Encodes a row from the JSON of its columns. A group has no `actor`.
    pub(super) fn encode(
        &self,
        columns: &[String],
        actor: Option<&Reader<'_>>,
    ) -> Result<Vec<u8>, String> {
        let mut out = match self.state.as_ref().zip(actor) {
            Some((message, actor)) => state_as(message, actor)?.unwrap_or_default(),
            None => Vec::new(),
        };
        for (target, content) in &self.fields {
            match (content, actor) {
                (Content::Column(position), _) => {
                    out.extend(convert::to_field(target, &columns[*position])?);
                }
                (Content::Field(field), Some(actor)) => {
                    out.extend(convert::to_field(target, &actor.column(field))?);
                }
                (Content::State(message), Some(actor)) => {
                    if let Some(state) = state_as(message, actor)? {
                        wire::append(&mut out, target, &state);
                    }
                }
                (Content::StateVersion, Some(actor)) => {
                    out.extend(convert::to_field(
                        target,
                        &actor.document.version().unwrap_or(0).to_string(),
                    )?);
                }
                (_, None) => {}
            }
        }
        for field in &self.key_fields {
            if let Some(actor) = actor.filter(|_| text_field(&out, &[field.number()]) == Some("")) {
                wire::append(&mut out, field, actor.document.key.as_bytes());
            }
        }
        Ok(out)
    }
}

/// Returns `None` for a missing, opaque or broken state, which must not make the whole reply unreadable.
fn state_as(message: &MessageDescriptor, actor: &Reader<'_>) -> Result<Option<Vec<u8>>, String> {
    let state = actor.document.state;
    if actor.is_message(message.full_name()) {
        return Ok(DynamicMessage::decode(message.clone(), state).is_ok().then(|| state.to_vec()));
    }
    actor.state_json().map(|json| convert::to_message(message, json)).transpose()
}

/// Checks that a field can hold a column. `takes_list` is false if each row is one element of the field.
pub(super) fn check_column(
    bound: &Bound,
    term: Term,
    target: &FieldDescriptor,
    takes_list: bool,
) -> Result<(), String> {
    let kind = unwrapped(&target.kind());
    let is_integer =
        kind_type(&kind) == Type::Number && !matches!(kind, Kind::Float | Kind::Double);
    if bound.fields[term.slot] == Field::score() && is_integer {
        return Err(format!("{} cannot hold a score; make it a double", target.full_name()));
    }
    if term.function == Some(Function::Avg) && is_integer {
        return Err(format!(
            "{} cannot hold the fraction of an average; make it a double or a string",
            target.full_name()
        ));
    }
    check_type(&bound.column_type(term), bound.is_list_column(term), target, takes_list)
}

/// Checks that a column of type `source` fits `target`. `is_list` describes the column, and `takes_list` the target.
fn check_type(
    source: &Type,
    is_list: bool,
    target: &FieldDescriptor,
    takes_list: bool,
) -> Result<(), String> {
    let expected = kind_type(&unwrapped(&target.kind()));
    let fits = match (source, &expected) {
        (Type::Any | Type::Composite, _) if takes_list => true,
        (_, Type::Any) if !takes_list => true,
        _ if is_list != takes_list => false,
        (Type::Any, _)
        | (_, Type::Any)
        | (Type::Enum(_) | Type::Text, Type::Enum(_))
        | (Type::Number | Type::Text, Type::Time)
        | (Type::Number | Type::Time | Type::Duration | Type::Enum(_), Type::Text) => true,
        _ => *source == expected,
    };
    if fits {
        return Ok(());
    }
    let describe = |it: &Type, is_list| {
        format!("{}{}", if is_list { "a list, each element " } else { "" }, it.describe())
    };
    Err(format!(
        "{} is {}, but its column is {}",
        target.full_name(),
        describe(&expected, takes_list),
        describe(source, is_list)
    ))
}
