//! Resolves the fields of a statement against a table, and inserts the values of its parameters.

mod operands;

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    error::{Result, excerpt},
    field::{Cast, Field},
    filter::Filter,
    parameters::Parameters,
    syntax::{Condition, Expression, Function, Operand, Path, Predicate, Statement},
    table::Table,
    value::Type,
};
use operands::{Operands, Target};

/// The slot of the actor's key.
pub(crate) const KEY_SLOT: usize = 0;

/// A query that is ready to be planned. Fields are referred to by their slot, which is their position in `fields`.
#[derive(Debug)]
pub(crate) struct Bound {
    pub fields: Vec<Field>,
    pub filter: Filter,
    /// Empty for `SELECT *`.
    pub columns: Vec<Term>,
    /// `None` if the rows are actors. Empty for aggregates over all rows.
    pub group_by: Option<Vec<usize>>,
    /// The terms, with true for descending ones.
    pub order_by: Vec<(Term, bool)>,
    pub limit: Option<u64>,
}

/// A field, or an aggregate of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    pub function: Option<Function>,
    pub slot: usize,
}

impl Bound {
    /// Binds a statement. With `is_check`, parameters may be missing, and tests that have no field are left out.
    pub(crate) fn new(
        table: &Table,
        statement: &Statement,
        parameters: &Parameters,
        is_check: bool,
    ) -> Result<Self> {
        if let Some((name, at)) = statement.from.as_ref().filter(|it| !table.is_named(&it.0)) {
            let message = format!(
                "FROM names {:?}, but the query runs on the type {:?}",
                excerpt(name),
                table.name
            );
            return Err(statement.error(*at, message));
        }
        let operands = Operands::new(statement, parameters, is_check);
        let mut binder = Binder { table, statement, operands, fields: vec![Field::KEY] };
        let groups = statement
            .group_by
            .iter()
            .map(|it| binder.sort_field(it))
            .collect::<Result<Vec<_>>>()?;
        let group_by = statement.is_grouped().then_some(groups);
        let columns =
            statement.columns.iter().map(|it| binder.term(&it.expression, group_by.as_deref()));
        let columns = columns.collect::<Result<_>>()?;
        let mut order_by: Vec<(Term, bool)> = Vec::new();
        for (expression, descending) in &statement.order_by {
            if expression.function.is_none() {
                binder.sort_field(&expression.path)?;
            }
            let term = binder.term(expression, group_by.as_deref())?;
            if order_by.iter().all(|it| it.0 != term) {
                order_by.push((term, *descending));
            }
        }
        let filter = statement.condition.as_ref().map(|it| binder.condition(it)).transpose()?;
        let filter = filter.flatten().unwrap_or(Filter::Constant(true));
        let limit = statement.limit.as_ref().map(|it| binder.operands.limit(it)).transpose()?;
        Ok(Self { fields: binder.fields, filter, columns, group_by, order_by, limit })
    }

    /// Returns a hash that changes when a field gets another meaning.
    pub(crate) fn fields_hash(&self) -> u64 {
        let fields: Vec<_> = self.fields.iter().map(|it| (&it.location, it.cast)).collect();
        xxh3_64(&postcard::to_stdvec(&fields).unwrap_or_default())
    }

    /// Returns the type of a column's values.
    pub(crate) fn column_type(&self, term: Term) -> Type {
        let field = &self.fields[term.slot];
        match term.function {
            None if self.group_by.is_none() => field.stored_type.clone(),
            None | Some(Function::Min | Function::Max) => field.value_type(),
            Some(Function::Sum | Function::Avg) if field.stored_type == Type::Duration => {
                Type::Duration
            }
            Some(_) => Type::Number,
        }
    }
}

struct Binder<'a> {
    table: &'a Table,
    statement: &'a Statement,
    operands: Operands<'a>,
    fields: Vec<Field>,
}

impl Binder<'_> {
    fn resolve(&self, path: &Path, is_compared: bool) -> Result<Field> {
        let at_path = |why| self.statement.error(path.at, why);
        let field = self.table.resolve(path).map_err(at_path)?;
        if is_compared {
            field.require_comparable().map_err(at_path)?;
        }
        Ok(field)
    }

    fn slot(&mut self, field: Field) -> usize {
        self.fields.iter().position(|it| *it == field).unwrap_or_else(|| {
            self.fields.push(field);
            self.fields.len() - 1
        })
    }

    fn sort_field(&mut self, path: &Path) -> Result<usize> {
        let field = self.resolve(path, true)?;
        if field.is_list() {
            return Err(self.statement.error(
                path.at,
                format!("{path} has several values, so rows cannot be ordered or grouped by it"),
            ));
        }
        Ok(self.slot(field))
    }

    fn term(&mut self, expression: &Expression, groups: Option<&[usize]>) -> Result<Term> {
        let Expression { function, path } = expression;
        let field = self.resolve(path, function.is_some_and(|it| it != Function::Count))?;
        let value_type = field.value_type();
        let slot = self.slot(field);
        let is_numeric =
            matches!(value_type, Type::Any | Type::Number | Type::Text | Type::Duration);
        let problem = match function {
            Some(Function::Sum | Function::Avg) if !is_numeric => {
                format!("SUM and AVG need numbers, but {path} is {}", value_type.describe())
            }
            None if groups.is_some_and(|it| !it.contains(&slot)) => {
                format!("{path} must be listed in GROUP BY or be used in an aggregate")
            }
            _ => return Ok(Term { function: *function, slot }),
        };
        Err(self.statement.error(path.at, problem))
    }

    /// Returns `None` for a condition that depends only on parameters whose values are not known yet.
    fn condition(&mut self, condition: &Condition) -> Result<Option<Filter>> {
        Ok(match condition {
            Condition::All(parts) => self.combine(parts, false, Filter::and)?,
            Condition::Any(parts) => self.combine(parts, true, Filter::or)?,
            Condition::Not(inner) => self.condition(inner)?.map(Filter::negate),
            Condition::Field(path, predicate) => Some(self.field_test(path, predicate)?),
            Condition::Constant(..) if self.operands.is_check => None,
            Condition::Constant(left, predicate) => {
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
        let mut field = self.resolve(path, !matches!(predicate, Predicate::IsNull))?;
        let may_be_text = matches!(field.value_type(), Type::Any | Type::Text);
        if matches!(predicate, Predicate::Like(_) | Predicate::StartsWith(_)) && !may_be_text {
            let message = format!(
                "LIKE and STARTS WITH need a string, but {path} is {}",
                field.value_type().describe()
            );
            return Err(self.statement.error(path.at, message));
        }
        // JSON has no timestamps, so a comparison with one would otherwise never match.
        let is_time = |it: &Operand| self.operands.is_time(it);
        if may_be_text
            && field.cast.is_none()
            && field != Field::KEY
            && predicate.operands().into_iter().any(is_time)
        {
            field.cast = Some(Cast::Timestamp);
        }
        let name = &path.to_string();
        let target = Target { name, value_type: field.value_type(), field: Some(&field) };
        let test = self.operands.test(predicate, &target)?;
        Ok(Filter::Field(self.slot(field), test))
    }
}

fn is_constant(condition: &Condition) -> bool {
    match condition {
        Condition::All(parts) | Condition::Any(parts) => parts.iter().all(is_constant),
        Condition::Not(inner) => is_constant(inner),
        Condition::Field(..) => false,
        Condition::Constant(..) => true,
    }
}
