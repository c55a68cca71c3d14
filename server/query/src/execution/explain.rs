//! Describes how a page was computed, and what its columns mean. `docs/api.md` documents the fields.

use std::fmt::Write as _;

use serde_json::{Map, Value, json};

use super::prepared::Prepared;
use crate::{
    bind::{KEY_SLOT, Term},
    field::{Derived, Field, Location},
    plan::{Plan, Source},
};

pub(super) fn json(prepared: &Prepared, plan: &Plan, scanned: u64) -> String {
    let Prepared { bound, query, .. } = prepared;
    let method = match &plan.covering {
        Some(covering) if covering.is_count => "count",
        Some(_) => "entries",
        None => "actors",
    };
    let read = |Source { index, ranges, .. }: &Source| {
        let fields = index.as_ref().map_or("", |it| &it.fields);
        json!({"index": index.as_ref().map(|it| &it.name), "fields": fields, "ranges": ranges.len()})
    };
    let mut keys = Map::new();
    let mut times = Map::new();
    let mut groups = Vec::new();
    let mut aggregates = Vec::new();
    if bound.columns.is_empty() {
        keys.insert("key".to_owned(), json!(prepared.table.name));
    }
    for (name, term) in query.columns().into_iter().zip(&bound.columns) {
        keys.extend(key_type(prepared, *term).map(|it| (name.clone(), json!(it))));
        if let Some(Derived::Bucket(buckets)) = &bound.fields[term.slot].derived {
            times.insert(name.clone(), json!(buckets.unit.name()));
        }
        if term.function.is_some() {
            aggregates.push(name);
        } else if bound.group_by.iter().flatten().any(|it| *it == term.slot) {
            groups.push(name);
        }
    }
    ascii(&json!({
        "method": method,
        "reads": Vec::from_iter(plan.sources.iter().map(read)),
        "sorts": !plan.gives_order,
        "scanned": scanned,
        "lookups": Vec::from_iter(bound.lookups.iter().map(|it| &it.actor_type)),
        "keyColumns": keys,
        "groupColumns": groups,
        "aggregateColumns": aggregates,
        "timeColumns": times,
    }))
}

/// Returns the type of the actors whose keys a column holds.
fn key_type(prepared: &Prepared, term: Term) -> Option<&str> {
    let bound = &prepared.bound;
    let field = term.function.is_none().then(|| &bound.fields[term.slot])?;
    // The column `watchers` holds the keys of a join on `watchers[]`.
    let name = |field: &Field| field.path().to_string().trim_end_matches("[]").to_owned();
    let is_same = |key: &Field| key.derived == field.derived && name(key) == name(field);
    let lookup = match field.join() {
        Some(join) if field.location == Location::Key => bound.lookups.get(join),
        _ if term.slot == KEY_SLOT => return Some(&prepared.table.name),
        _ => bound.lookups.iter().find(|it| is_same(&bound.fields[it.key])),
    };
    lookup.map(|it| it.actor_type.as_str())
}

/// Escapes all other characters, so that the text can be an HTTP header.
fn ascii(json: &Value) -> String {
    let mut out = String::new();
    for unit in json.to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => out.push(byte.into()),
            _ => write!(out, "\\u{unit:04x}").unwrap_or_default(),
        }
    }
    out
}
