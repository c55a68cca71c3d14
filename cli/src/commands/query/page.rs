//! A page of a query's result. Rows stay JSON text, which keeps the order of their columns and all digits of numbers.

use std::{
    fmt,
    io::{self, Write},
};

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::declared::{FieldNames, RowsField};
use crate::{
    args::Global,
    failure::Failure,
    output::{self, Format, Printable},
    read_call::invalid_reply,
};

/// The fields of a JSON object, in their original order.
pub(super) struct Fields(Vec<(String, Box<RawValue>)>);

/// The rows of a page, and how to continue after them.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Page {
    pub(super) rows: Vec<Box<RawValue>>,
    pub(super) next_cursor: Option<String>,
    pub(super) partial: bool,
    /// The reason why a projection may differ from its sources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) incomplete: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    columns: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) plan: Option<serde_json::Value>,
    #[serde(skip)]
    actor_type: String,
    /// True after a page with the field `rows`. In any other reply, a field `changes` belongs to the user's message.
    #[serde(skip)]
    accepts_splices: bool,
}

/// One change of a live query's rows.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Splice {
    index: usize,
    remove: usize,
    insert: Vec<Box<RawValue>>,
}

#[derive(Serialize)]
struct Row<'a> {
    row: &'a RawValue,
    #[serde(skip)]
    name: String,
}

// === impl Page ===

impl Page {
    pub(super) fn new(actor_type: String) -> Self {
        Self { actor_type, ..Self::default() }
    }

    /// Applies a reply, which is a whole page or a live query's changes.
    pub(super) fn update(&mut self, reply: &Fields, names: &FieldNames) -> Result<(), Failure> {
        let cursor = reply.get::<String>("nextCursor").or_else(|| reply.get("nextPageToken"));
        self.next_cursor = cursor.filter(|cursor| !cursor.is_empty());
        self.partial = reply.get("partial").unwrap_or(false);
        self.incomplete = reply.get("incomplete").filter(|_| self.partial);
        if self.accepts_splices
            && let Some(splices) = reply.get::<Vec<Splice>>("changes")
        {
            for Splice { index, remove, insert } in splices {
                if index.saturating_add(remove) > self.rows.len() {
                    return Err(invalid_reply("a change refers to a row that is not in the page"));
                }
                self.rows.splice(index..index + remove, insert);
            }
            return Ok(());
        }
        self.accepts_splices =
            names.rows == RowsField::Unknown && reply.0.iter().any(|(name, _)| name == "rows");
        self.columns = reply.get("columns").unwrap_or_default();
        self.index = reply.get("index");
        self.rows = match &names.rows {
            // ProtoJSON may leave out an empty list.
            RowsField::Named(name) => reply.get(name).unwrap_or_default(),
            RowsField::WholeReply => reply.as_only_row(),
            RowsField::Unknown => reply.rows(),
        };
        Ok(())
    }

    pub(super) fn has_same_rows(&self, other: &Self) -> bool {
        (self.partial, self.next_cursor.is_some()) == (other.partial, other.next_cursor.is_some())
            && self.incomplete == other.incomplete
            && self.rows.iter().map(|row| row.get()).eq(other.rows.iter().map(|row| row.get()))
    }

    /// Prints one line for each row, for `-o jsonl` and `-o name`.
    pub(super) fn print_rows(&self, global: &Global) -> Result<(), Failure> {
        let mut rows = Vec::new();
        for row in &self.rows {
            let name =
                if global.output == Format::Name { self.name_of(row)? } else { String::new() };
            rows.push(Row { row, name });
        }
        Ok(global.printer().list(&rows, false)?)
    }

    fn name_of(&self, row: &RawValue) -> Result<String, Failure> {
        let key = Fields::of(row).get::<String>("key");
        key.map(|key| format!("{}/{key}", self.actor_type)).ok_or_else(|| {
            Failure::usage("-o name needs rows with a key").advice("select _key or *")
        })
    }
}

impl Printable for Page {
    const KIND: &'static str = "QueryResult";
    const COLUMNS: &'static [&'static str] = &[];

    fn cells(&self) -> Vec<String> {
        Vec::new()
    }

    fn name(&self) -> String {
        self.actor_type.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let rows: Vec<Fields> = self.rows.iter().map(|row| Fields::of(row)).collect();
        let mut columns: Vec<&str> = self.columns.iter().map(String::as_str).collect();
        for (name, _) in rows.iter().flat_map(|row| &row.0) {
            if !columns.contains(&name.as_str()) {
                columns.push(name);
            }
        }
        if columns.is_empty() {
            return Ok(());
        }
        let headings: Vec<String> = columns.iter().map(|name| output::visible(name)).collect();
        let cells = rows.iter().map(|row| columns.iter().map(|name| row.cell(name)).collect());
        output::columns(out, &headings.iter().map(String::as_str).collect::<Vec<_>>(), cells)
    }
}

impl Printable for Row<'_> {
    const KIND: &'static str = "QueryRow";
    const COLUMNS: &'static [&'static str] = &["ROW"];

    fn cells(&self) -> Vec<String> {
        vec![self.row.to_string()]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

// === impl Fields ===

impl Fields {
    /// Splits a row into columns. The rows of a protobuf query may be plain values.
    fn of(row: &RawValue) -> Self {
        serde_json::from_str(row.get())
            .unwrap_or_else(|_| Self(vec![("value".into(), row.to_owned())]))
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|field| field.0 == name).map(|field| field.1.get())
    }

    /// Returns a field's value, if it exists and has the requested type.
    fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.text(name)?).ok()
    }

    fn cell(&self, name: &str) -> String {
        self.get(name).unwrap_or_else(|| self.text(name).unwrap_or("-").to_owned())
    }

    /// Returns the rows of a reply of unknown form. A list beside other fields may be part of a single row, so such a
    /// reply is shown whole.
    fn rows(&self) -> Vec<Box<RawValue>> {
        let get_sole_field = || match self.data_fields().collect::<Vec<_>>()[..] {
            [name] => self.get(name),
            _ => None,
        };
        self.get("rows").or_else(get_sole_field).unwrap_or_else(|| self.as_only_row())
    }

    fn as_only_row(&self) -> Vec<Box<RawValue>> {
        let has_columns = self.data_fields().next().is_some();
        serde_json::value::to_raw_value(self).into_iter().filter(|_| has_columns).collect()
    }

    /// Returns the names of a reply's fields, except those for paging.
    fn data_fields(&self) -> impl Iterator<Item = &str> {
        let names = self.0.iter().map(|(name, _)| name.as_str());
        names.filter(|name| !matches!(*name, "nextCursor" | "nextPageToken" | "partial"))
    }
}

impl Serialize for Fields {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protobuf_reply_can_have_its_rows_in_a_field_named_changes() {
        let mut page = Page::default();
        for (reply, rows) in [(r#"{"changes":[{"id":"a"}]}"#, 1), (r#"{"changes":[]}"#, 0)] {
            let reply = serde_json::from_str(reply).expect("valid JSON");
            assert!(page.update(&reply, &FieldNames::default()).is_ok());
            assert_eq!(page.rows.len(), rows);
        }
    }
}
