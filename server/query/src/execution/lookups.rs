//! Reads the actors that the rows of a page refer to, and adds their fields to the rows. Each actor is read once for each
//! join, however many rows have its key.

use std::collections::{BTreeMap, BTreeSet};

use callboard_types::{actor_id::check_key, limits::QUERY_MEMORY_BYTES_MAX};

use super::{
    collector::{Collector, Ending, cost},
    prepared::Prepared,
    read::{READ_KEYS_MAX, Read, is_answered},
};
use crate::{
    bind::Bound,
    document::{Document, Reader},
    error::{Result, over_budget},
    plan::Plan,
    reply::encode_row,
    value::Value,
};

/// The keys that a field refers to. A value that cannot be a key is `None`.
type Keys = Vec<Option<String>>;

/// A row or a looked-up actor, with what the query needs of it.
#[derive(Debug)]
pub(super) struct Unfinished {
    /// The JSON of each column. Those of other actors are empty.
    columns: Vec<String>,
    /// The keys of each join. Those that other actors provide are empty.
    keys: Vec<Keys>,
}

#[derive(Debug)]
pub(super) struct Lookups {
    /// The keys of each join that has begun, with the actors that were found.
    found: Vec<BTreeMap<String, Option<Unfinished>>>,
    /// The keys that the current join has yet to read, in ascending order.
    pending: Vec<String>,
    bytes: usize,
    /// What the actors have counted in their scan budget.
    pub scanned: u64,
}

impl Unfinished {
    /// Creates a row of the page. `values` reads a slot.
    pub(super) fn new(
        bound: &Bound,
        columns: impl Iterator<Item = String>,
        values: impl Fn(usize) -> Vec<Value>,
    ) -> Self {
        Self { columns: columns.collect(), keys: keys_of(bound, None, values) }
    }

    pub(super) fn size(&self) -> usize {
        let keys = self.keys.iter().flatten().map(|it| 1 + it.as_ref().map_or(0, String::len));
        self.columns.iter().map(String::len).chain(keys).sum()
    }
}

/// Returns the keys that an actor of the join `owner`, or else a row of the page, provides for each join.
fn keys_of(bound: &Bound, owner: Option<usize>, values: impl Fn(usize) -> Vec<Value>) -> Vec<Keys> {
    let keys = bound.lookups.iter().map(|lookup| {
        let field = &bound.fields[lookup.key];
        let own = if field.join() == owner { values(lookup.key) } else { Vec::new() };
        let texts = own.into_iter().map(|it| field.present(it).into_text());
        texts.map(|key| key.filter(|it| check_key(it).is_ok())).collect()
    });
    keys.collect()
}

impl Lookups {
    pub(super) fn new(bound: &Bound) -> Self {
        Self {
            found: Vec::with_capacity(bound.lookups.len()),
            pending: Vec::new(),
            bytes: 0,
            scanned: 0,
        }
    }

    pub(super) fn keys(&self) -> Vec<Vec<&str>> {
        self.found.iter().map(|it| it.keys().map(String::as_str).collect()).collect()
    }

    pub(super) fn next_read(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &Collector,
    ) -> Result<Option<Read>> {
        let bound = &prepared.bound;
        while self.pending.is_empty() {
            let join = self.found.len();
            let Some(lookup) = bound.lookups.get(join) else { return Ok(None) };
            let owners: Vec<_> = match bound.fields[lookup.key].join() {
                Some(earlier) => self.found[earlier].values().flatten().collect(),
                None => collector.top.unfinished().collect(),
            };
            let keys: BTreeSet<_> = owners.iter().flat_map(|it| &it.keys[join]).flatten().collect();
            self.pending = keys.into_iter().cloned().collect();
            self.found.push(self.pending.iter().map(|it| (it.clone(), None)).collect());
        }
        if self.scanned + self.pending.len() as u64 > prepared.budget {
            return Err(
                prepared.over_budget(plan, "its lookups need more; set a smaller page size")
            );
        }
        let keys = self.pending.iter().take(READ_KEYS_MAX).cloned().collect();
        Ok(Some(Read::Keys { join: Some(self.found.len() - 1), keys }))
    }

    pub(super) fn feed(
        &mut self,
        prepared: &Prepared,
        answer: (&[Document<'_>], bool),
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        let bound = &prepared.bound;
        let join = self.found.len() - 1;
        let asked = &self.pending[..self.pending.len().min(READ_KEYS_MAX)];
        let answered = asked.partition_point(|key| is_answered(key, answer));
        self.pending.drain(..answered);
        // An actor that the caller may not see counts like a missing one, so that no error reveals it.
        self.scanned += answered as u64;
        for document in answer.0.iter().filter(|it| is_visible(it.key)) {
            let reader = Reader::new(*document, &prepared.joined[join].schema);
            let columns = bound.columns.iter().map(|term| &bound.fields[term.slot]).map(|field| {
                if field.join() == Some(join) { reader.column(field) } else { String::new() }
            });
            let keys =
                keys_of(bound, Some(join), |slot| reader.values_with_gaps(&bound.fields[slot]));
            let actor = Unfinished { columns: columns.collect(), keys };
            self.scanned += cost(*document) - 1;
            self.bytes += actor.size();
            self.found[join].insert(document.key.to_owned(), Some(actor));
        }
        if self.bytes > QUERY_MEMORY_BYTES_MAX {
            return Err(over_budget(format!(
                "the looked-up fields of one page exceed {QUERY_MEMORY_BYTES_MAX} bytes; select fewer of them, or \
                 set a smaller page size"
            )));
        }
        Ok(())
    }

    /// Encodes the rows of the page.
    pub(super) fn complete(&self, prepared: &Prepared, collector: &mut Collector) {
        let Prepared { query, bound, .. } = prepared;
        if bound.lookups.is_empty() {
            return;
        }
        let is_shortened = collector.top.finish_rows(|row, key| {
            let columns = bound.columns.iter().enumerate().map(|(position, term)| {
                let join = bound.fields[term.slot].join();
                join.map_or_else(
                    || row.columns[position].clone(),
                    |it| self.column(prepared, &row, it, position),
                )
            });
            let actor =
                Reader::new(Document { key, ..Document::default() }, &prepared.table.schema);
            encode_row(query, columns, bound.group_by.is_none().then_some(&actor))
        });
        if is_shortened && matches!(collector.ending, Ending::Interrupted(_)) {
            collector.ending = Ending::Complete;
        }
    }

    fn column(
        &self,
        prepared: &Prepared,
        row: &Unfinished,
        join: usize,
        position: usize,
    ) -> String {
        let actors = self.actors(&prepared.bound, row, join);
        let mut values = actors.map(|actor| actor.map_or("null", |it| &it.columns[position]));
        if !prepared.bound.lookups[join].is_list {
            return values.next().unwrap_or("null").to_owned();
        }
        let mut list = String::from("[");
        // A repeated protobuf field cannot hold null.
        for value in values.filter(|it| *it != "null" || prepared.query.output.is_none()) {
            // The row is refused anyway, and a key can be repeated very often.
            if list.len() > QUERY_MEMORY_BYTES_MAX {
                break;
            }
            list.extend([if list.len() > 1 { "," } else { "" }, value]);
        }
        list + "]"
    }

    /// Returns the actor for each of a row's keys in a join.
    fn actors<'a>(
        &'a self,
        bound: &'a Bound,
        row: &'a Unfinished,
        join: usize,
    ) -> Box<dyn Iterator<Item = Option<&'a Unfinished>> + 'a> {
        let key = &bound.fields[bound.lookups[join].key];
        let owners = match key.join() {
            Some(earlier) => self.actors(bound, row, earlier),
            None => Box::new(std::iter::once(Some(row))),
        };
        // An owner without a key still has its place in a list, unless its keys are a list themselves.
        let keeps_place = key.join().is_some() && key.location.steps().iter().all(|it| !it.each);
        let keys = owners.flat_map(move |owner| {
            let keys = owner.map_or(&[][..], |it| &it.keys[join]);
            if keys.is_empty() && keeps_place { &[None] } else { keys }
        });
        let actors = keys.map(move |key| self.found[join].get(key.as_ref()?)?.as_ref());
        Box::new(actors.take(QUERY_MEMORY_BYTES_MAX / "null,".len()))
    }
}
