//! Converts the conditions of WHERE and HAVING to filters.

use super::{
    Term, impossible,
    operands::{Operands, Target},
    slots::Slots,
    times,
};
use crate::{
    clock::ClockUse,
    error::Result,
    field::{Cast, Field},
    filter::{Filter, Test},
    syntax::{Condition, Expression, Function, Operand, Path, Predicate},
    text::search::Search,
    value::Type,
};

pub(super) struct Conditions<'b, 'a> {
    slots: &'b mut Slots<'a>,
    operands: &'b mut Operands<'a>,
    /// True while HAVING is converted.
    tests_groups: bool,
    /// True while the current condition is within an odd number of negations.
    is_negated: bool,
    pub searches: Vec<Search>,
    pub having_terms: Vec<Term>,
    pub clock: ClockUse,
}

impl<'b, 'a> Conditions<'b, 'a> {
    pub(super) fn new(slots: &'b mut Slots<'a>, operands: &'b mut Operands<'a>) -> Self {
        Self {
            slots,
            operands,
            tests_groups: false,
            is_negated: false,
            searches: Vec::new(),
            having_terms: Vec::new(),
            clock: ClockUse::default(),
        }
    }

    pub(super) fn of_actors(&mut self, condition: Option<&Condition>) -> Result<Filter> {
        let filter = condition.map(|it| self.condition(it)).transpose()?;
        Ok(filter.flatten().unwrap_or(Filter::Constant(true)))
    }

    pub(super) fn of_groups(&mut self, condition: Option<&Condition>) -> Result<Filter> {
        self.tests_groups = true;
        self.of_actors(condition)
    }

    /// Returns `None` for a condition that depends only on parameters whose values are not known yet.
    fn condition(&mut self, condition: &Condition) -> Result<Option<Filter>> {
        Ok(match condition {
            Condition::All(parts) => self.combine(parts, false, Filter::and)?,
            Condition::Any(parts) => self.combine(parts, true, Filter::or)?,
            Condition::Not(inner) => {
                self.is_negated = !self.is_negated;
                let filter = self.condition(inner)?;
                self.is_negated = !self.is_negated;
                filter.map(Filter::negate)
            }
            Condition::Field(path, predicate) if self.tests_groups => {
                let column = self.slots.statement.column_named(path).cloned();
                let expression = column.unwrap_or_else(|| Expression::field(path.clone()));
                Some(self.group_test(&expression, predicate)?)
            }
            Condition::Field(path, predicate) => Some(self.field_test(path, predicate)?),
            Condition::Column(expression, predicate) => {
                Some(self.group_test(expression, predicate)?)
            }
            Condition::Search(paths, text) => Some(self.search(paths, text)?),
            Condition::Constant(..) if self.operands.is_check => None,
            Condition::Constant(left, predicate) => {
                self.note_clock(predicate.operands().into_iter().chain([left]), None)?;
                Some(Filter::Constant(self.operands.evaluate(left, predicate)?))
            }
        })
    }

    fn combine(
        &mut self,
        parts: &[Condition],
        decisive: bool,
        join: fn(Filter, Filter) -> Filter,
    ) -> Result<Option<Filter>> {
        // Constants come first: in `time > :t OR :t IS NULL`, an unset protobuf string must not be converted.
        let (constants, others): (Vec<_>, Vec<_>) = parts.iter().partition(|it| is_constant(it));
        let mut combined = None;
        for part in constants.into_iter().chain(others) {
            combined = combined.into_iter().chain(self.condition(part)?).reduce(join);
            if matches!(combined, Some(Filter::Constant(result)) if result == decisive) {
                break;
            }
        }
        Ok(combined)
    }

    fn field_test(&mut self, path: &Path, predicate: &Predicate) -> Result<Filter> {
        let is_compared = !matches!(predicate, Predicate::IsNull);
        let mut field = self.slots.stored(path, is_compared, "in a condition")?;
        self.cast_for_time(&mut field, predicate);
        let test = self.test(path, &field, field.value_type(), predicate)?;
        // Generated queries use a test such as `_key IS NOT NULL` as a condition that is always true.
        if self.slots.binding.is_strict && !self.is_negated {
            impossible::check(self.slots.table, &field, predicate, &test)
                .map_err(|why| self.slots.statement.error(path.at, why))?;
        }
        let slot = self.slots.slot(field);
        match predicate {
            Predicate::Range(low, high) => {
                self.note_clock(low.iter().map(|it| &it.0), Some((slot, false)))?;
                self.note_clock(high.iter().map(|it| &it.0), Some((slot, true)))?;
            }
            _ => self.note_clock(predicate.operands(), None)?,
        }
        Ok(Filter::Field(slot, test))
    }

    fn group_test(&mut self, expression: &Expression, predicate: &Predicate) -> Result<Filter> {
        let path = &expression.path;
        self.slots.stored(path, false, "in a condition")?;
        let mut term = self.slots.term(expression, self.operands)?;
        let mut field = self.slots.fields[term.slot].clone();
        if matches!(term.function, Some(Function::Min | Function::Max)) {
            self.cast_for_time(&mut field, predicate);
            term.slot = self.slots.slot(field.clone());
        }
        let value_type = term.value_type(&field);
        let has_time = predicate.operands().into_iter().any(|it| self.operands.is_time(it));
        if has_time && value_type == Type::Any {
            let message = format!("{path} is not known to be a timestamp; compare it in WHERE");
            return Err(self.slots.statement.error(path.at, message));
        }
        let test = self.test(path, &field, value_type, predicate)?;
        self.note_clock(predicate.operands(), None)?;
        self.having_terms.push(term);
        Ok(Filter::Field(self.having_terms.len() - 1, test))
    }

    /// JSON has no timestamps, so a comparison with one would otherwise never match.
    fn cast_for_time(&self, field: &mut Field, predicate: &Predicate) {
        if matches!(field.value_type(), Type::Any | Type::Text)
            && field.cast.is_none()
            && *field != Field::KEY
            && predicate.operands().into_iter().any(|it| self.operands.is_time(it))
            && !matches!(predicate, Predicate::Like(_) | Predicate::StartsWith(_))
        {
            field.cast = Some(Cast::Timestamp);
        }
    }

    fn test(
        &mut self,
        path: &Path,
        field: &Field,
        value_type: Type,
        predicate: &Predicate,
    ) -> Result<Test> {
        let may_be_text = matches!(value_type, Type::Any | Type::Text | Type::FoldedText);
        if matches!(predicate, Predicate::Like(_) | Predicate::StartsWith(_)) && !may_be_text {
            let what = value_type.describe();
            let message = format!("LIKE and STARTS WITH need a string, but {path} is {what}");
            return Err(self.slots.statement.error(path.at, message));
        }
        let name = &path.to_string();
        self.operands.test(predicate, &Target { name, value_type, field: Some(field) })
    }

    fn search(&mut self, paths: &[Path], text: &Operand) -> Result<Filter> {
        let mut locations = Vec::new();
        for path in paths {
            let field = self.slots.stored(path, true, "searched")?;
            field.require_text().map_err(|why| self.slots.statement.error(path.at, why))?;
            if !locations.contains(&field.location) {
                locations.push(field.location);
            }
        }
        let words = self.operands.search_text(text)?;
        let search =
            Search::parse(locations, &words).map_err(|why| self.operands.error(text, &why))?;
        let Some(search) = search else { return Ok(Filter::Constant(false)) };
        self.searches.push(search);
        Ok(Filter::Search(self.searches.len() - 1))
    }

    /// Records the operands that depend on `:now`. If they are a bound of a field, `bound` has the field's slot, and true
    /// for an upper bound.
    fn note_clock<'o>(
        &mut self,
        operands: impl IntoIterator<Item = &'o Operand>,
        bound: Option<(usize, bool)>,
    ) -> Result<()> {
        for operand in operands {
            if let Some((now, steps)) = times::from_now(self.operands, operand)? {
                self.clock.add(now, &steps, bound);
            }
        }
        Ok(())
    }
}

fn is_constant(condition: &Condition) -> bool {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().all(is_constant),
        Condition::Not(inner) => is_constant(inner),
        Condition::Field(..) | Condition::Column(..) | Condition::Search(..) => false,
        Condition::Constant(..) => true,
    }
}
