//! Descriptions of queries, which a client or a context then runs, and their results.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::{
    Call, Error, Metadata, Payload, PayloadExt, Result,
    codec::{Decoder, Encoder, codec_error},
    formats::Timestamp,
    raw::QUERY_ACTION,
};

/// A JSON object whose values stay text, so that numbers keep all their digits.
pub(crate) type Fields = BTreeMap<String, Box<RawValue>>;

/// A query that has not been run yet. `R` is the reply: a [`Page`] of rows, or the message of a protobuf query.
///
/// Parameters that cannot be encoded are reported when the query is run.
#[derive(Debug)]
#[must_use = "a query does nothing until it is passed to a client or a context"]
pub struct Query<R>(pub(crate) Call<R>);

impl<R> Clone for Query<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: DeserializeOwned> Query<Page<T>> {
    /// Describes a declared query. `parameters` is a struct or a map, or `()` for none.
    pub fn json(actor_type: &str, name: &str, parameters: &impl Serialize) -> Self {
        Self::new(actor_type, name, fields(parameters).and_then(|fields| encode(&fields)))
    }

    /// Describes an ad-hoc query, which needs the viewer role. The text names its type with `FROM`.
    pub fn sql(text: &str, parameters: &impl Serialize) -> Self {
        let argument =
            fields(parameters).and_then(|fields| encode(&BTreeMap::from([("parameters", fields)])));
        Self::new("", QUERY_ACTION, argument).set("sql", &text)
    }

    fn new(actor_type: &str, name: &str, argument: Result<Payload>) -> Self {
        Self(Call::new([actor_type, "", name], argument, Decoder::JSON))
    }
}

impl<T> Query<Page<T>> {
    /// Continues after the page that had this [`Page::next_cursor`].
    pub fn cursor(self, cursor: &str) -> Self {
        self.set("cursor", &cursor)
    }

    /// Sets the number of rows per page, at most 1,000. The default is 100, or the query's `LIMIT`.
    pub fn page_size(self, rows: u32) -> Self {
        self.set("pageSize", &rows)
    }

    /// Reads up to 20,000 rows from one snapshot, instead of a page. To extend a live list without gaps, watch the query
    /// again with a larger size.
    pub fn list_size(self, rows: u32) -> Self {
        self.set("listSize", &rows)
    }

    /// Lets an ad-hoc query read all actors of the type if no index supports it.
    pub fn allow_scan(self) -> Self {
        self.set("allowScan", &true)
    }

    /// Sets how many actors an ad-hoc query may read. The default is 100,000.
    pub fn scan_budget(self, actors: u64) -> Self {
        self.set("scanBudget", &actors)
    }

    fn set(mut self, name: &str, value: &impl Serialize) -> Self {
        self.0.payload = self.0.payload.and_then(|argument| {
            let mut fields: Fields = argument.json()?;
            fields.insert(name.to_owned(), encode(value)?.json()?);
            encode(&fields)
        });
        self
    }
}

impl<R> Query<R> {
    /// Adds a metadata entry, such as `traceparent`.
    pub fn metadata(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        Self(self.0.metadata(name, value))
    }

    /// Sets how long to wait for one page, including all retries. For a live query, this is the first page.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self(self.0.timeout(timeout))
    }
}

fn fields(parameters: &impl Serialize) -> Result<Fields> {
    let not_object = |_| Error::invalid("the parameters of a query must be a struct, a map or ()");
    let fields: Fields = encode(parameters)?.json().map_err(not_object)?;
    fields.into_iter().map(|(name, value)| Ok((name.clone(), comparable(&name, value)?))).collect()
}

/// Replaces serde's object for a `SystemTime` with the string that the node can compare.
fn comparable(name: &str, value: Box<RawValue>) -> Result<Box<RawValue>> {
    let text = value.get();
    if text.starts_with(r#"{"nanos"#) || text.starts_with(r#"{"secs"#) {
        if let Ok(time) = serde_json::from_str::<Timestamp>(text) {
            return encode(&time)?.json();
        }
        if serde_json::from_str::<Duration>(text).is_ok() {
            return Err(Error::invalid(format!(
                "the parameter {name} is a Duration, which a query would compare as text; store and compare a \
                 number, such as milliseconds"
            )));
        }
    } else if text.starts_with(r#"[{"nanos"#) || text.starts_with(r#"[{"secs"#) {
        let items = serde_json::from_str::<Vec<Box<RawValue>>>(text).map_err(codec_error)?;
        let items = items.into_iter().map(|item| comparable(name, item));
        return encode(&items.collect::<Result<Vec<_>>>()?)?.json();
    }
    Ok(value)
}

fn encode(parameters: &impl Serialize) -> Result<Payload> {
    Encoder::JSON.encode("parameters", parameters)
}

/// One page of a query's result. `T` is a [`Row`] for `SELECT *`, and otherwise a struct of the columns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Page<T> {
    /// The rows.
    pub rows: Vec<T>,
    /// The cursor of the next page, or `None` on the last page.
    pub next_cursor: Option<String>,
    /// True if the scan budget ended this page early, or a projection may differ from its sources.
    pub partial: bool,
    /// For an ad-hoc query, the names of the columns.
    #[serde(default)]
    pub columns: Vec<String>,
    /// For an ad-hoc query, the index that it used.
    pub index: Option<String>,
}

/// A row of `SELECT *`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Row<S> {
    /// The actor's key.
    pub key: String,
    /// The state as it is stored, before any migration, or `None` if the actor has none.
    pub state: Option<S>,
    /// The version of the stored state, or 0 if it has none.
    #[serde(default)]
    pub state_version: u32,
    /// The actor's tags.
    pub tags: Metadata,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_duration_is_not_a_parameter() {
        let took = Duration::from_hours(3);
        for parameters in [json!({"took": took}), json!({"took": [took]})] {
            let error = fields(&parameters).unwrap_err();
            assert!(error.message().contains("took is a Duration"), "{error}");
        }
    }
}
