//! Computes an aggregate from index entries, without their actors.
//!
//! An entry cannot always be decoded: its value may be cut, hashed, or stand for a list that is too long. The actor of such
//! an entry is read by key. That also reveals the values of its hashes, so each distinct hash costs one actor.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::{
    collector::{Collector, ENTRIES_PER_ACTOR},
    prepared::Prepared,
    read::{Answer, READ_KEYS_MAX, Read, Span, is_answered, unexpected_answer},
    scanner::Scanner,
};
use crate::{
    document::Document,
    error::Result,
    index::{Index, OVERFLOW, may_be_cut},
    plan::{Plan, covering::Covering},
    value::{Value, sortable},
};

/// The most entries in one read.
const READ_ENTRIES_MAX: usize = 8_192;
/// The memory for the values of hashes, in bytes. When it is full, they are forgotten and read again.
const LEARNED_BYTES_MAX: usize = 8 * 1_024 * 1_024;

#[derive(Debug)]
pub(super) struct EntryScan {
    scanner: Scanner,
    /// The values and the keys of the entries that could not be decoded yet.
    deferred: Vec<(Vec<u8>, String)>,
    /// The keys of the read that is under way.
    requested: Vec<String>,
    learned: HashMap<Vec<u8>, Value>,
    learned_bytes: usize,
}

/// The index of a plan, and where it has the query's fields.
#[derive(Clone, Copy)]
struct Layout<'a> {
    index: &'a Index,
    covering: &'a Covering,
}

impl EntryScan {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            scanner: Scanner::new(plan, false, READ_ENTRIES_MAX, READ_ENTRIES_MAX),
            deferred: Vec::new(),
            requested: Vec::new(),
            learned: HashMap::new(),
            learned_bytes: 0,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.scanner.frontier().is_none() && self.deferred.is_empty()
    }

    pub(super) fn next_read(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &Collector,
    ) -> Option<Read> {
        let layout = Layout::of(plan)?;
        let remaining = prepared.budget.checked_sub(collector.scanned())?;
        if !self.deferred.is_empty() {
            self.requested = self.keys_to_read(layout);
            return Some(Read::Keys { join: None, keys: self.requested.clone() });
        }
        // Reading beyond the budget shows whether the budget was too small.
        let limit = usize::try_from((remaining + 1) * ENTRIES_PER_ACTOR).unwrap_or(usize::MAX);
        let span = self.scanner.next_span(plan, limit)?;
        Some(match layout.covering.is_count && span.from.0 != OVERFLOW {
            true => Read::Count(Span { limit, ..span }),
            false => Read::Entries(span),
        })
    }

    /// Returns the key of each deferred entry, but only one for each hash that is unknown.
    fn keys_to_read(&self, layout: Layout<'_>) -> Vec<String> {
        let mut hashes = HashSet::new();
        let wanted = self.deferred.iter().filter(|(value, _)| {
            let fields = layout.split(value).unwrap_or_default();
            let mut hashed = layout.hashed().filter_map(|position| fields.get(position).copied());
            hashed.find(|it| !self.learned.contains_key(*it)).is_none_or(|it| hashes.insert(it))
        });
        BTreeSet::from_iter(wanted.take(READ_KEYS_MAX).map(|it| it.1.clone())).into_iter().collect()
    }

    pub(super) fn feed(
        &mut self,
        prepared: &Prepared,
        plan: &Plan,
        collector: &mut Collector,
        answer: Answer<'_>,
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        let layout = Layout::of(plan).ok_or_else(unexpected_answer)?;
        match answer {
            Answer::Count(count) => {
                collector.charge_entries(count);
                // A count that has reached its limit exceeds the budget, and leaves the range unfinished.
                if collector.scanned() <= prepared.budget {
                    self.scanner.finish_range();
                }
                collector.add_to_groups(prepared, &prepared.row(Document::default()), count)
            }
            Answer::Entries(entries, more) => {
                collector.charge_entries(entries.len() as u64);
                match entries.last().filter(|_| more) {
                    Some((value, key)) => self.scanner.advance(value, key),
                    None => self.scanner.finish_range(),
                }
                let visible = entries.iter().copied().filter(|it| is_visible(it.1));
                self.add_entries(prepared, layout, collector, &visible.collect::<Vec<_>>())
            }
            Answer::Actors(rows, more) => {
                let documents: Vec<_> = rows.iter().map(|it| it.1).collect();
                self.add_actors(prepared, layout, collector, (&documents, more))
            }
        }
    }

    fn add_entries(
        &mut self,
        prepared: &Prepared,
        layout: Layout<'_>,
        collector: &mut Collector,
        mut entries: &[(&[u8], &str)],
    ) -> Result<()> {
        while let Some(&(value, key)) = entries.first() {
            let fields = layout.split(value);
            // Neighbours that agree in all needed fields are added at once.
            let count = match fields.as_ref().filter(|_| !layout.covering.needs_key) {
                Some(fields) => {
                    let shared = &value[..fields.iter().map(|it| it.len()).sum()];
                    entries
                        .iter()
                        .take_while(|it| it.0.starts_with(shared) && it.0 != OVERFLOW)
                        .count()
                }
                None => 1,
            };
            let (same, rest) = entries.split_at(count);
            entries = rest;
            let Some(values) = fields.and_then(|it| self.decode(layout, &it)) else {
                self.deferred.extend(same.iter().map(|it| (it.0.to_vec(), it.1.to_owned())));
                continue;
            };
            let mut row = prepared.row(Document { key, ..Document::default() });
            for (&(slot, _), value) in layout.covering.slots.iter().zip(values) {
                row.set(slot, vec![value]);
            }
            if collector.matches(prepared, &row) {
                collector.add_to_groups(prepared, &row, count as u64)?;
            }
        }
        Ok(())
    }

    /// Returns the value of each needed slot.
    fn decode(&self, layout: Layout<'_>, fields: &[&[u8]]) -> Option<Vec<Value>> {
        let decode =
            |&(_, position): &(usize, usize)| match layout.index.parts[position].is_ordered() {
                true => sortable::decode(fields[position]),
                false => self.learned.get(fields[position]).cloned(),
            };
        layout.covering.slots.iter().map(decode).collect()
    }

    /// Evaluates the deferred entries of the actors that were read, and tries the others again.
    fn add_actors(
        &mut self,
        prepared: &Prepared,
        layout: Layout<'_>,
        collector: &mut Collector,
        answer: (&[Document<'_>], bool),
    ) -> Result<()> {
        if self.learned_bytes > LEARNED_BYTES_MAX {
            self.learned.clear();
            self.learned_bytes = 0;
        }
        let is_read =
            |key: &String| self.requested.binary_search(key).is_ok() && is_answered(key, answer);
        let (read, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.deferred).into_iter().partition(|it| is_read(&it.1));
        for (value, key) in read {
            let Ok(at) = answer.0.binary_search_by(|it| it.key.cmp(&key)) else { continue };
            collector.charge_actor(answer.0[at]);
            self.add_actor(prepared, layout, collector, &value, answer.0[at])?;
        }
        let others: Vec<_> = others.iter().map(|(value, key)| (&value[..], &key[..])).collect();
        self.add_entries(prepared, layout, collector, &others)
    }

    fn add_actor(
        &mut self,
        prepared: &Prepared,
        layout: Layout<'_>,
        collector: &mut Collector,
        entry: &[u8],
        document: Document<'_>,
    ) -> Result<()> {
        let mut row = prepared.row(document);
        let parts = &layout.index.parts;
        if layout.index.entries(&row.reader).iter().all(|it| it.value != entry) {
            return Ok(());
        }
        for part in layout.hashed().map(|it| &parts[it]).filter(|_| entry != OVERFLOW) {
            for value in row.reader.values(&part.field).into_iter().chain([Value::Null]) {
                self.learned_bytes += 2 * value.size();
                self.learned.insert(part.encode(&value), value);
            }
        }
        let list = layout.covering.slots.iter().find(|it| parts[it.1].field.is_list());
        if let Some(&(slot, position)) = list.filter(|_| entry != OVERFLOW) {
            // The actor's other elements have entries of their own.
            let rest = layout.skip(entry, position);
            let mut elements = row.reader.values(&parts[position].field);
            elements.retain(|it| parts[position].encode(it).iter().zip(rest).all(|(a, b)| a == b));
            row.set(slot, elements);
        }
        match collector.matches(prepared, &row) {
            true => collector.add_to_groups(prepared, &row, 1),
            false => Ok(()),
        }
    }
}

impl<'a> Layout<'a> {
    fn of(plan: &'a Plan) -> Option<Self> {
        Some(Self {
            index: plan.sources.first()?.index.as_ref()?,
            covering: plan.covering.as_ref()?,
        })
    }

    /// Returns the positions of the needed fields that are hashed.
    fn hashed(self) -> impl Iterator<Item = usize> {
        let positions = self.covering.slots.iter().map(|it| it.1);
        positions.filter(|it| !self.index.parts[*it].is_ordered())
    }

    /// Returns an entry's encoded fields up to the last needed one, or `None` if the entry does not have them whole.
    fn split(self, value: &[u8]) -> Option<Vec<&[u8]>> {
        let count = self.covering.slots.iter().map(|it| it.1 + 1).max().unwrap_or(0);
        let mut rest = value;
        let fields =
            self.index.parts[..count].iter().map(|part| rest.split_off(..part.length(rest)?));
        let fields = fields.collect::<Option<_>>()?;
        let is_whole = !(rest.is_empty() && may_be_cut(value));
        (is_whole && value != OVERFLOW).then_some(fields)
    }

    /// Returns what an entry has after its first `count` fields.
    fn skip(self, value: &[u8], count: usize) -> &[u8] {
        let mut parts = self.index.parts[..count].iter();
        parts.try_fold(value, |rest, part| rest.get(part.length(rest)?..)).unwrap_or_default()
    }
}
