//! Resolves the paths of a statement to fields, and gives each distinct field a slot.

use callboard_types::CallError;

use super::{Binding, Lookup, Term, operands::Operands, times};
use crate::{
    error::Result,
    field::{Cast, Derived, Field, StateSchema},
    syntax::{Condition, Expression, Function, Join, Path, SCORE, STATE, Statement},
    table::Table,
    value::Type,
};

pub(super) struct Slots<'a> {
    pub table: &'a Table,
    pub statement: &'a Statement,
    pub binding: Binding<'a>,
    pub fields: Vec<Field>,
    pub lookups: Vec<Lookup>,
    /// The slots of GROUP BY, or `None` if the rows are actors.
    pub groups: Option<Vec<usize>>,
}

impl<'a> Slots<'a> {
    /// Resolves the statement's joins, on which all other paths depend.
    pub(super) fn new(
        table: &'a Table,
        statement: &'a Statement,
        binding: Binding<'a>,
    ) -> Result<Self> {
        let fields = vec![Field::KEY];
        let mut slots =
            Self { table, statement, binding, fields, lookups: Vec::new(), groups: None };
        statement.joins.iter().try_for_each(|it| slots.add_lookup(it))?;
        Ok(slots)
    }

    fn error(&self, path: &Path, message: impl std::fmt::Display) -> CallError {
        self.statement.error(path.at, message)
    }

    fn add_lookup(&mut self, join: &Join) -> Result<()> {
        let mut field = self.resolve(&join.key)?;
        let is_of_groups = self.statement.is_grouped() && field.join().is_none();
        // A group has only the converted value, and "Ada" or "007" is another key than "ada" or "7".
        field.cast = field.cast.filter(|_| is_of_groups);
        let is_key_type = !matches!(field.value_type(), Type::Composite | Type::Time);
        let lossy = field.cast.filter(|it| *it != Cast::String && it.target() != field.stored_type);
        if !is_key_type || field == Field::score() || lossy.is_some() {
            let what = match lossy {
                Some(cast) => format!("grouped as a {}, because of its index", cast.noun()),
                None => field.value_type().describe(),
            };
            let message = format!("a join needs an actor's key, but {} is {what}", join.key);
            return Err(self.error(&join.key, message));
        }
        let is_list = field.is_list() && !is_of_groups;
        let key = self.slot(field);
        self.lookups.push(Lookup { actor_type: join.actor_type.clone(), key, is_list });
        Ok(())
    }

    /// Fails if no field of a joined actor is used. A misspelled alias would otherwise be a field that is always null.
    pub(super) fn check_lookups_used(&self) -> Result<()> {
        let is_used = |join: usize| self.fields.iter().any(|it| it.join() == Some(join));
        let mut joins = self.statement.joins.iter().enumerate();
        let Some((_, Join { alias, key, .. })) = joins.find(|it| !is_used(it.0)) else {
            return Ok(());
        };
        Err(self.error(key, format!("no column uses this join; select a field as {alias}.FIELD")))
    }

    /// Resolves any path: of the actor, of a looked-up actor, or the score.
    fn resolve(&self, written: &Path) -> Result<Field> {
        let joins = &self.statement.joins;
        let is_key_field = joins.iter().any(|it| it.key.first_name() == written.first_name());
        for (position, join) in joins.iter().enumerate() {
            let is_whole = !is_key_field && written.to_string() == join.alias;
            let whole = is_whole.then(|| Path { at: written.at, ..Path::of([STATE]) });
            match (written.within(&join.alias).or(whole), self.lookups.get(position)) {
                (Some(path), Some(lookup)) => return self.in_lookup(&path, position, lookup),
                (Some(_), None) if position > self.lookups.len() => {
                    return Err(self.error(written, format!("JOIN {} must come first", join.alias)));
                }
                _ => {}
            }
        }
        let qualified = self.statement.qualifier.as_ref().and_then(|it| written.within(it));
        let path = self.table.with_own_names(qualified.as_ref().unwrap_or(written));
        let is_score = path.to_string() == SCORE && !self.table.schema.has_field(SCORE);
        if is_score && self.statement.condition.as_ref().is_some_and(has_search) {
            return Ok(Field::score());
        } else if is_score && self.binding.is_strict {
            return Err(self.error(written, "_score needs a SEARCH condition"));
        }
        let field = self.table.resolve(&path).map_err(|why| self.error(written, why))?;
        self.check_name(&self.table.schema, &path, field)
    }

    fn in_lookup(&self, path: &Path, join: usize, lookup: &Lookup) -> Result<Field> {
        let derived = Some(Derived::Lookup { join, is_list: lookup.is_list });
        let Some(table) = self.binding.joined.get(join) else {
            let field =
                StateSchema::default().resolve(path).map_err(|why| self.error(path, why))?;
            return Ok(Field { derived, ..self.check_name(&StateSchema::default(), path, field)? });
        };
        let path = &table.with_own_names(path);
        let field = table.schema.resolve(path).map_err(|why| self.error(path, why))?;
        Ok(Field { derived, ..self.check_name(&table.schema, path, field)? })
    }

    fn check_name(&self, schema: &StateSchema, path: &Path, field: Field) -> Result<Field> {
        match schema.check_name(path, &field) {
            Err(why) if self.binding.is_strict => Err(self.error(path, why)),
            _ => Ok(field),
        }
    }

    /// Resolves a field that the actor itself stores. `usage` completes the error for any other field.
    pub(super) fn stored(&self, path: &Path, is_compared: bool, usage: &str) -> Result<Field> {
        let field = self.resolve(path)?;
        if field.derived.is_some() {
            let allowed = match field.join() {
                Some(_) => {
                    "a looked-up field can only be selected. To filter or order by it, use a projection"
                }
                None => "the score can only be selected and ordered by",
            };
            return Err(self.error(path, format!("{path} cannot be {usage}; {allowed}")));
        }
        if is_compared {
            field.require_comparable().map_err(|why| self.error(path, why))?;
        }
        Ok(field)
    }

    pub(super) fn slot(&mut self, field: Field) -> usize {
        self.fields.iter().position(|it| *it == field).unwrap_or_else(|| {
            self.fields.push(field);
            self.fields.len() - 1
        })
    }

    /// Resolves the field or the time bucket of an expression, without its aggregate.
    fn field(&self, expression: &Expression, operands: &Operands<'_>) -> Result<Field> {
        let Expression { function, path, truncation } = expression;
        let Some(truncation) = truncation else {
            return match function {
                Some(function) => self.stored(path, *function != Function::Count, "aggregated"),
                None => self.resolve(path),
            };
        };
        let field = self.stored(path, true, "truncated")?;
        let value_type = field.value_type();
        if !matches!(value_type, Type::Any | Type::Time | Type::Number | Type::Text) {
            let what = value_type.describe();
            return Err(
                self.error(path, format!("DATE_TRUNC needs a timestamp, but {path} is {what}"))
            );
        }
        Ok(Field { derived: Some(Derived::Bucket(times::buckets(operands, truncation)?)), ..field })
    }

    /// Resolves GROUP BY.
    pub(super) fn group(&mut self, operands: &Operands<'_>) -> Result<()> {
        let mut groups = Vec::new();
        for expression in &self.statement.group_by {
            let path = &expression.path;
            let field = self.field(expression, operands)?;
            // A looked-up field depends only on its key, which must be listed too.
            if field.join().is_some() {
                continue;
            }
            self.stored(path, true, "grouped by")?;
            let slot = self.slot(field);
            let is_list = |slot: &usize| self.fields[*slot].is_list();
            if !groups.contains(&slot) && is_list(&slot) && groups.iter().any(is_list) {
                return Err(self.error(path, "GROUP BY accepts only one list"));
            }
            groups.push(slot);
        }
        let joins = self.statement.joins.iter().zip(&self.lookups);
        for (join, lookup) in joins.filter(|_| self.statement.is_grouped()) {
            if self.fields[lookup.key].join().is_none() && !groups.contains(&lookup.key) {
                let message =
                    format!("{} must be listed in GROUP BY to be the key of a join", join.key);
                return Err(self.error(&join.key, message));
            }
        }
        self.groups = self.statement.is_grouped().then_some(groups);
        Ok(())
    }

    pub(super) fn term(
        &mut self,
        expression: &Expression,
        operands: &Operands<'_>,
    ) -> Result<Term> {
        let Expression { function, path, .. } = expression;
        let field = self.field(expression, operands)?;
        let value_type = field.value_type();
        let is_looked_up = field.join().is_some();
        let slot = self.slot(field);
        let is_numeric =
            matches!(value_type, Type::Any | Type::Number | Type::Text | Type::Duration);
        let problem = match function {
            Some(Function::Sum | Function::Avg) if !is_numeric => {
                format!("SUM and AVG need numbers, but {path} is {}", value_type.describe())
            }
            None if !is_looked_up && self.groups.as_ref().is_some_and(|it| !it.contains(&slot)) => {
                format!("{path} must be listed in GROUP BY or be used in an aggregate")
            }
            _ => return Ok(Term { function: *function, slot }),
        };
        Err(self.error(path, problem))
    }

    pub(super) fn order_term(
        &mut self,
        expression: &Expression,
        operands: &Operands<'_>,
    ) -> Result<Term> {
        let path = &expression.path;
        if expression.function.is_none() && self.resolve(path)? != Field::score() {
            let field = self.stored(path, true, "in ORDER BY")?;
            if field.is_list() && self.groups.is_none() {
                let message = format!("{path} has several values, so rows cannot be ordered by it");
                return Err(self.error(path, message));
            }
        }
        self.term(expression, operands)
    }
}

fn has_search(condition: &Condition) -> bool {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().any(has_search),
        Condition::Not(inner) => has_search(inner),
        other => matches!(other, Condition::Search(..)),
    }
}
