//! The values of one actor that a query uses. Each is computed at most once.

use std::cell::OnceCell;

use crate::{
    bind::Bound,
    document::Reader,
    field::{Derived, Field},
    filter::Tested,
    value::{Number, Value},
};

/// The decimal places of a score.
const SCORE_SCALE: u32 = 9;

pub(crate) struct Row<'a> {
    pub reader: Reader<'a>,
    bound: &'a Bound,
    /// The values of each slot.
    values: Vec<OnceCell<Vec<Value>>>,
    /// The score of each search, which is `None` if the search does not match.
    scores: Vec<OnceCell<Option<f64>>>,
}

impl<'a> Row<'a> {
    pub(crate) fn new(reader: Reader<'a>, bound: &'a Bound) -> Self {
        let values = vec![OnceCell::new(); bound.fields.len()];
        Self { reader, bound, values, scores: vec![OnceCell::new(); bound.searches.len()] }
    }

    /// Provides the stored values of a slot, so that they are not read from the state.
    pub(crate) fn set(&mut self, slot: usize, stored: Vec<Value>) {
        self.values[slot] = derive(&self.bound.fields[slot], stored).into();
    }

    pub(crate) fn value(&self, slot: usize) -> &Value {
        self.values(slot).first().unwrap_or(&Value::Null)
    }

    /// Returns the values of a slot for each element of the `depth`-th list in its path.
    pub(crate) fn values_per_element(&self, slot: usize, depth: usize) -> Vec<Vec<Value>> {
        let field = &self.bound.fields[slot];
        let elements = self.reader.values_per_element(field, depth);
        elements.into_iter().map(|it| derive(field, it)).collect()
    }

    /// Returns a selected field as JSON. A looked-up field is left empty.
    pub(crate) fn column(&self, slot: usize) -> String {
        let field = &self.bound.fields[slot];
        let present = |value: &Value| field.present(value.clone()).to_json();
        match field.derived {
            None => self.reader.column(field),
            Some(Derived::Lookup { .. }) => String::new(),
            Some(_) if field.is_list() => {
                format!("[{}]", Vec::from_iter(self.values(slot).iter().map(present)).join(","))
            }
            Some(_) => present(self.value(slot)),
        }
    }

    fn score(&self, position: usize) -> Option<f64> {
        let search = &self.bound.searches[position];
        let fields = search.locations.iter().map(|it| self.reader.texts(it));
        *self.scores[position].get_or_init(|| search.score(fields))
    }

    fn total_score(&self) -> Value {
        let total: f64 = (0..self.scores.len()).filter_map(|it| self.score(it)).sum();
        let units = (total * f64::from(10_u32.pow(SCORE_SCALE))).round();
        Value::Number(Number::scaled(units as i128, SCORE_SCALE.into()))
    }
}

impl Tested for Row<'_> {
    fn values(&self, slot: usize) -> &[Value] {
        let field = &self.bound.fields[slot];
        self.values[slot].get_or_init(|| match field.derived {
            Some(Derived::Score) => vec![self.total_score()],
            _ => derive(field, self.reader.values(field)),
        })
    }

    fn has_null_element(&self, slot: usize) -> bool {
        let field = &self.bound.fields[slot];
        field.is_list() && self.reader.has_null_element(field, self.values(slot).len())
    }

    fn is_found_by(&self, search: usize) -> bool {
        self.score(search).is_some()
    }
}

/// Computes a field's values from the stored ones, and removes nulls.
fn derive(field: &Field, mut stored: Vec<Value>) -> Vec<Value> {
    let Some(Derived::Bucket(buckets)) = &field.derived else {
        stored.retain(|it| *it != Value::Null);
        return stored;
    };
    stored.iter().filter_map(|it| buckets.start(it.to_time()?)).map(Value::Time).collect()
}
