//! Encodes the rows of a result, as JSON or as parts of a protobuf reply.

mod row;

use callboard_schema::json::WellKnown;
use callboard_types::{CallError, ErrorKind, limits::MESSAGE_BYTES_MAX};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::{
    bind::{Bound, KEY_SLOT},
    convert,
    document::Reader,
    error::{Result, invalid_query},
    field::{StateSchema, field_named, unknown_field},
    filter::Test,
    json,
    query::Query,
    syntax::Statement,
    wire,
};
use row::{RowMessage, check_column, column_field};

/// The most bytes of rows in a reply. The rest of a message is left for the cursor, the column names and the envelope.
pub(crate) const ROWS_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 512 * 1024;

/// Encodes one row from the JSON of its columns. A group has no `actor`.
pub(crate) fn encode_row(
    query: &Query,
    columns: impl Iterator<Item = String>,
    actor: Option<&Reader<'_>>,
) -> Result<Vec<u8>> {
    let subject = || {
        actor.map_or_else(
            || "a row".to_owned(),
            |it| format!("the row of actor {:?}", it.document.key),
        )
    };
    let check_size = |bytes| {
        if bytes <= ROWS_BYTES_MAX {
            return Ok(());
        }
        let message =
            format!("{} has more than {ROWS_BYTES_MAX} bytes; select fewer columns", subject());
        Err(CallError::new(ErrorKind::PayloadTooLarge, message))
    };
    let mut bytes = 0;
    let columns = columns.map(|column| {
        bytes += column.len();
        check_size(bytes).map(|()| column)
    });
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let row = match (&query.output, actor) {
        (Some(reply), _) => reply.encode_row(&columns, actor).map_err(|why| {
            invalid_query(format!("{} does not fit the reply {}: {why}", subject(), reply.name()))
        })?,
        (None, Some(actor)) if columns.is_empty() => whole_actor(actor).into_bytes(),
        (None, _) => json::object(query.statement.columns.iter().map(|it| &it.name).zip(columns))
            .into_bytes(),
    };
    check_size(row.len()).map(|()| row)
}

fn whole_actor(actor: &Reader<'_>) -> String {
    let key = json::quote(actor.document.key);
    let tags = actor.document.tags_json();
    let version =
        actor.document.version().map(|it| format!(",\"stateVersion\":{it}")).unwrap_or_default();
    let state = actor.state_json().unwrap_or("null");
    ["{\"key\":", &key, ",\"state\":", state, ",\"tags\":", &tags, &version, "}"].concat()
}

/// The mapping of a result to a protobuf message. The message is the concatenation of its rows and its paging fields.
#[derive(Debug)]
pub(crate) struct ReplyMessage {
    descriptor: MessageDescriptor,
    rows: Rows,
    cursor: Option<FieldDescriptor>,
    partial: Option<FieldDescriptor>,
}

#[derive(Debug)]
enum Rows {
    /// The reply is the only row.
    Single(RowMessage),
    Messages(FieldDescriptor, RowMessage),
    /// Each element is the only column of a row.
    Values(FieldDescriptor),
}

impl ReplyMessage {
    /// Finds the reply's paging fields and the place of its rows, which is a repeated field or the reply itself.
    pub(crate) fn new(
        descriptor: MessageDescriptor,
        rows_field: &str,
        schema: &StateSchema,
        statement: &Statement,
        bound: &Bound,
    ) -> Result<Self, String> {
        let is_state = descriptor.full_name() == schema.message;
        let paging_field = |names: &[&str], kind: Kind| match names
            .iter()
            .find_map(|it| field_named(&descriptor, it))
        {
            _ if is_state => Ok(None),
            Some(field) if field.kind() != kind || field.is_list() => {
                Err(format!("{} must be a single {kind:?}", field.full_name()))
            }
            found => Ok(found),
        };
        let cursor = paging_field(
            &["next_page_token", "nextPageToken", "next_cursor", "nextCursor"],
            Kind::String,
        )?;
        let partial = paging_field(&["partial"], Kind::Bool)?;
        let columns = &statement.columns[..];
        let row = |message: &MessageDescriptor| match columns {
            [] => RowMessage::for_state(
                message,
                schema,
                &Vec::from_iter(cursor.iter().chain(&partial)),
            ),
            _ => RowMessage::for_columns(message, schema, columns, bound),
        };
        let rows_in_list = |list: FieldDescriptor| match (list.kind(), &bound.columns[..]) {
            (Kind::Message(message), _) if WellKnown::of(&message).is_none() => {
                Ok(Rows::Messages(list, row(&message)?))
            }
            (_, [only]) => check_column(bound, *only, &list, false).map(|()| Rows::Values(list)),
            _ => Err(format!(
                "{} holds single values, so the query must select exactly one column",
                list.full_name()
            )),
        };
        let reply_may_be_row = rows_field.is_empty() && has_single_row(bound);
        let has_all_columns =
            !columns.is_empty() && columns.iter().all(|it| column_field(&descriptor, it).is_some());
        let rows = match list_field(&descriptor, rows_field).and_then(rows_in_list) {
            listed if reply_may_be_row && (listed.is_err() || is_state || has_all_columns) => {
                match row(&descriptor) {
                    Err(_) if descriptor.fields().any(|it| it.is_list()) => listed?,
                    single => Rows::Single(single?),
                }
            }
            listed => listed?,
        };
        Ok(Self { descriptor, rows, cursor, partial })
    }

    pub(crate) fn name(&self) -> &str {
        self.descriptor.full_name()
    }

    pub(crate) fn has_cursor(&self) -> bool {
        self.cursor.is_some()
    }

    pub(crate) fn has_partial(&self) -> bool {
        self.partial.is_some()
    }

    /// Returns `None` if the reply is the only row.
    pub(crate) fn rows_field(&self) -> Option<&str> {
        match &self.rows {
            Rows::Single(_) => None,
            Rows::Messages(list, _) | Rows::Values(list) => Some(list.name()),
        }
    }

    fn encode_row(
        &self,
        columns: &[String],
        actor: Option<&Reader<'_>>,
    ) -> Result<Vec<u8>, String> {
        match &self.rows {
            Rows::Single(row) => row.encode(columns, actor),
            Rows::Values(list) => convert::to_field(list, &format!("[{}]", columns.concat())),
            Rows::Messages(list, row) => {
                let mut out = Vec::new();
                wire::append(&mut out, list, &row.encode(columns, actor)?);
                Ok(out)
            }
        }
    }

    pub(crate) fn encode(&self, rows: &[Vec<u8>], cursor: Option<&str>, partial: bool) -> Vec<u8> {
        let mut out = rows.concat();
        if let Some((field, cursor)) = self.cursor.as_ref().zip(cursor) {
            wire::append(&mut out, field, cursor.as_bytes());
        }
        if let Some(field) = self.partial.as_ref().filter(|_| partial) {
            prost::encoding::bool::encode(field.number(), &true, &mut out);
        }
        out
    }
}

fn has_single_row(bound: &Bound) -> bool {
    let is_lookup =
        |it: &(usize, &Test)| matches!(it, (KEY_SLOT, Test::In(keys)) if keys.len() == 1);
    bound.limit == Some(1)
        || bound.group_by.as_ref().is_some_and(Vec::is_empty)
        || bound.filter.required_tests().iter().any(is_lookup)
}

fn list_field(reply: &MessageDescriptor, name: &str) -> Result<FieldDescriptor, String> {
    if !name.is_empty() {
        let field = field_named(reply, name).ok_or_else(|| unknown_field(reply, name))?;
        return if field.is_list() {
            Ok(field)
        } else {
            Err(format!("{} receives the rows, so it must be repeated", field.full_name()))
        };
    }
    let mut lists = reply.fields().filter(FieldDescriptor::is_list);
    match (lists.next(), lists.next()) {
        (Some(only), None) => Ok(only),
        (Some(_), Some(_)) => Err(format!(
            "{} has several repeated fields; name one in rows_field",
            reply.full_name()
        )),
        (None, _) => Err(format!(
            "{} has no repeated field for the rows; add one, or use LIMIT 1",
            reply.full_name()
        )),
    }
}
