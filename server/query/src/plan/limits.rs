//! Converts tests to limits of the encoded values of one index field, or of the key.

use crate::{
    filter::Test,
    index::Part,
    value::{
        Value,
        sortable::{self, after_prefix, successor},
    },
};

/// Sorts after every actor key, because UTF-8 has no such byte.
pub(super) const AFTER_KEYS: &[u8] = &[0xff];

/// An inclusive start and an exclusive end.
pub(super) type Limits = (Vec<u8>, Vec<u8>);

/// Returns the limits of the values that can pass a test. There are two if a bound has two readings.
pub(super) fn part_limits(part: &Part, test: &Test) -> Option<Vec<Limits>> {
    match test {
        Test::Like(pattern) if !part.is_ordered() => {
            Some(vec![of_prefix(part.hashed_prefix(pattern.prefix())?)])
        }
        _ if !part.is_ordered() => None,
        Test::EitherRange(both) => {
            both.iter().map(|it| field_limits(it, part.descending)).collect()
        }
        _ => field_limits(test, part.descending).map(|it| vec![it]),
    }
}

pub(super) fn of_prefix(prefix: Vec<u8>) -> Limits {
    let end = after_prefix(&prefix);
    (prefix, end)
}

pub(super) fn intersect(a: &[Limits], b: &[Limits]) -> Vec<Limits> {
    let pairs = a.iter().flat_map(|a| b.iter().map(move |b| ((&a.0).max(&b.0), (&a.1).min(&b.1))));
    pairs
        .filter(|(start, end)| start < end)
        .map(|(start, end)| (start.clone(), end.clone()))
        .collect()
}

pub(super) fn key_limits(test: &Test) -> Option<Limits> {
    let limit = |bound: &Option<(Value, bool)>, is_end: bool| match bound {
        Some((Value::Text(key), inclusive)) if *inclusive == is_end => {
            Some(successor(key.as_bytes()))
        }
        Some((Value::Text(key), _)) => Some(key.as_bytes().to_vec()),
        _ => None,
    };
    match test {
        Test::Range(low, high) => Some((
            limit(low, false).unwrap_or_default(),
            limit(high, true).unwrap_or_else(|| AFTER_KEYS.to_vec()),
        )),
        Test::Like(pattern) => {
            Some((pattern.prefix().into(), after_prefix(pattern.prefix().as_bytes())))
        }
        Test::In(_) | Test::NotNull | Test::EitherRange(_) => None,
    }
}

fn field_limits(test: &Test, descending: bool) -> Option<Limits> {
    // Each bound is a prefix of encodings, with true if the encodings that have this prefix are included.
    let mut bounds = match test {
        Test::In(_) | Test::EitherRange(_) => return None,
        Test::NotNull => [sortable::NOT_NULL.0, sortable::NOT_NULL.1].map(|tag| (vec![tag], true)),
        Test::Like(pattern) => [pattern.prefix(); 2].map(|it| (sortable::text_prefix(it), true)),
        Test::Range(low, high) => {
            let (first, last) = sortable::kind_bounds(&low.as_ref().or(high.as_ref())?.0);
            [(low, first), (high, last)].map(|(bound, tag)| match bound {
                Some((value, inclusive)) => (sortable::encode(value, false), *inclusive),
                None => (vec![tag], true),
            })
        }
    };
    if descending {
        bounds.reverse();
        bounds.iter_mut().for_each(|it| sortable::invert_if(true, &mut it.0));
    }
    let [(start, includes_start), (end, includes_end)] = bounds;
    Some((
        if includes_start { start } else { after_prefix(&start) },
        if includes_end { after_prefix(&end) } else { end },
    ))
}
