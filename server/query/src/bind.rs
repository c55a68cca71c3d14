//! Resolves the fields of a statement against a table, and inserts the values of its parameters.

mod conditions;
mod impossible;
mod operands;
mod slots;
mod times;

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    clock::ClockUse,
    error::{Result, excerpt},
    field::{Derived, Field},
    filter::Filter,
    parameters::Parameters,
    syntax::{Function, Statement},
    table::Table,
    text::search::Search,
    value::{Type, Value, sortable},
};
use conditions::Conditions;
use operands::Operands;
use slots::Slots;

/// The slot of the actor's key.
pub(crate) const KEY_SLOT: usize = 0;

/// A query that is ready to be planned. Fields are referred to by their slot, which is their position in `fields`.
#[derive(Debug)]
pub(crate) struct Bound {
    pub fields: Vec<Field>,
    pub filter: Filter,
    pub searches: Vec<Search>,
    pub lookups: Vec<Lookup>,
    /// Empty for `SELECT *`.
    pub columns: Vec<Term>,
    /// `None` if the rows are actors. Empty for aggregates over all rows.
    pub group_by: Option<Vec<usize>>,
    /// The filter of groups. Its slots are positions in `having_terms`.
    pub having: Filter,
    pub having_terms: Vec<Term>,
    pub order_by: Vec<(Term, Direction)>,
    pub limit: Option<u64>,
    pub clock: ClockUse,
}

/// A field, or an aggregate of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    pub function: Option<Function>,
    pub slot: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Direction {
    pub descending: bool,
    /// True if null counts as the highest value instead of the lowest.
    pub moves_nulls: bool,
}

/// A resolved join.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub actor_type: String,
    /// The slot of the keys. It may belong to an earlier join.
    pub key: usize,
    /// True if a row can have several keys.
    pub is_list: bool,
}

/// The circumstances in which a statement is bound.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binding<'a> {
    /// True while a declaration is checked. Parameters may then be missing, and tests that have no field are left out.
    pub is_check: bool,
    /// True to refuse unknown names, and comparisons that can never match.
    pub is_strict: bool,
    /// The table of each join. It is empty during a check, because the other types may be registered later.
    pub joined: &'a [Arc<Table>],
}

impl Direction {
    /// Appends a value to a sort key.
    pub(crate) fn append(self, out: &mut Vec<u8>, value: &Value) {
        self.append_null_flag(out, *value == Value::Null);
        sortable::append(out, value, self.descending);
    }

    /// Appends the part of a sort key that precedes the value, and moves nulls to the other end.
    pub(crate) fn append_null_flag(self, out: &mut Vec<u8>, is_null: bool) {
        if self.moves_nulls {
            sortable::append(out, &Value::Bool(is_null), self.descending);
        }
    }
}

impl Bound {
    pub(crate) fn new(
        table: &Table,
        statement: &Statement,
        parameters: &Parameters,
        binding: Binding<'_>,
    ) -> Result<Self> {
        if let Some((name, at)) = statement.from.as_ref().filter(|it| !table.is_named(&it.0)) {
            let message = format!(
                "FROM names {:?}, but the query runs on the type {:?}",
                excerpt(name),
                table.name
            );
            return Err(statement.error(*at, message));
        }
        let mut operands = Operands::new(statement, parameters, binding.is_check);
        let mut slots = Slots::new(table, statement, binding)?;
        slots.group(&operands)?;
        let columns = statement.columns.iter().map(|it| slots.term(&it.expression, &operands));
        let columns = columns.collect::<Result<_>>()?;
        let mut order_by: Vec<(Term, Direction)> = Vec::new();
        for written in &statement.order_by {
            let term = slots.order_term(&written.expression, &operands)?;
            let moves_nulls = written.moves_nulls && term != Term::field(KEY_SLOT);
            if order_by.iter().all(|it| it.0 != term) {
                order_by.push((term, Direction { descending: written.descending, moves_nulls }));
            }
        }
        let mut conditions = Conditions::new(&mut slots, &mut operands);
        let filter = conditions.of_actors(statement.condition.as_ref())?;
        let having = conditions.of_groups(statement.having.as_ref())?;
        let Conditions { searches, having_terms, clock, .. } = conditions;
        if statement.order_by.is_empty() && !statement.is_grouped() && filter.has_search() {
            let best_first = Direction { descending: true, moves_nulls: false };
            order_by.push((Term::field(slots.slot(Field::score())), best_first));
        }
        let limit = statement.limit.as_ref().map(|it| operands.limit(it)).transpose()?;
        slots.check_lookups_used()?;
        let Slots { fields, lookups, groups: group_by, .. } = slots;
        // An optional search that was left out gives all rows the same score.
        order_by.retain(|it| !searches.is_empty() || fields[it.0.slot] != Field::score());
        Ok(Self {
            fields,
            filter,
            searches,
            lookups,
            columns,
            group_by,
            having,
            having_terms,
            order_by,
            limit,
            clock,
        })
    }

    /// Returns a hash that changes when a field gets another meaning.
    pub(crate) fn fields_hash(&self) -> u64 {
        let fields: Vec<_> = self.fields.iter().map(|it| (&it.location, it.cast)).collect();
        xxh3_64(&postcard::to_vec(&fields).unwrap_or_default())
    }

    /// Returns the columns, and the terms of HAVING and ORDER BY.
    pub(crate) fn terms(&self) -> impl Iterator<Item = Term> {
        let ordered = self.order_by.iter().map(|it| &it.0);
        self.columns.iter().chain(&self.having_terms).chain(ordered).copied()
    }

    /// Returns true if the best matches of a search come first.
    pub(crate) fn is_ranked(&self) -> bool {
        self.order_by.first().is_some_and(|(term, direction)| {
            direction.descending && self.fields[term.slot] == Field::score()
        })
    }

    /// Returns the type of a column's values.
    pub(crate) fn column_type(&self, term: Term) -> Type {
        let field = &self.fields[term.slot];
        let is_as_stored = match field.derived {
            Some(Derived::Lookup { .. }) => true,
            Some(_) => false,
            None => term.function.is_none() && self.group_by.is_none(),
        };
        match term.value_type(field) {
            _ if is_as_stored => field.stored_type.clone(),
            Type::FoldedText => Type::Text,
            other => other,
        }
    }

    /// Returns true if a column's value is a list.
    pub(crate) fn is_list_column(&self, term: Term) -> bool {
        let field = &self.fields[term.slot];
        field.is_list() && (self.group_by.is_none() || field.join().is_some())
    }
}

impl Term {
    pub(crate) fn field(slot: usize) -> Self {
        Self { function: None, slot }
    }

    /// Returns the type of the term's value in a group.
    fn value_type(self, field: &Field) -> Type {
        match self.function {
            None | Some(Function::Min | Function::Max) => field.value_type(),
            Some(Function::Sum | Function::Avg) if field.stored_type == Type::Duration => {
                Type::Duration
            }
            Some(_) => Type::Number,
        }
    }
}
