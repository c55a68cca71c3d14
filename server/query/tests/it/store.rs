//! An in-memory store that performs the reads of an execution.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt::Debug,
    sync::Arc,
};

use bytes::Bytes;
use callboard_query::{
    Answer, Document, Execution, Page, Read, Request, Span, StateSchema, Table, next_index_layouts,
};
use callboard_types::{
    CallError, ErrorKind, Millis,
    access::Principal,
    queries::{DeclaredQuery, Index, Secret, TypeQueries},
};
use serde_json::{Value, json};

pub(crate) const JSON: &str = "application/json";

#[derive(Clone, Debug, Default)]
pub(crate) struct Actor {
    pub content_type: &'static str,
    pub type_url: String,
    pub state: Vec<u8>,
    pub tags: Vec<u8>,
    pub created: i64,
}

impl Actor {
    pub(crate) fn json(state: impl std::fmt::Display) -> Self {
        Self { content_type: JSON, state: state.to_string().into(), ..Self::default() }
    }

    pub(crate) fn document<'a>(&'a self, key: &'a str) -> Document<'a> {
        Document {
            key,
            content_type: self.content_type,
            type_url: &self.type_url,
            state: &self.state,
            tags: &self.tags,
            created: self.created,
            updated: self.created,
        }
    }
}

#[derive(Default)]
pub(crate) struct Store {
    pub schema: StateSchema,
    pub encrypted: bool,
    pub metadata: TypeQueries,
    pub caller: Option<Principal>,
    pub now: i64,
    /// Ends reads early, as a store does for large states.
    pub read_rows_max: Option<usize>,
    /// True if no actor is hidden from the caller. Otherwise, keys that end with `hidden` are.
    pub sees_all: bool,
    pub is_live: bool,
    /// The type that joins read.
    pub other: Option<Box<Store>>,
    actors: BTreeMap<String, Actor>,
    /// The entries that lead to actors. They are never removed, so every update leaves stale ones behind.
    entries: Entries,
    /// The entries as commits maintain them.
    maintained: Entries,
}

type Entries = BTreeSet<(Option<u64>, (Bytes, Bytes))>;

impl Store {
    pub(crate) fn new(indexes: &[&str]) -> Self {
        Self::with(StateSchema::default(), false, indexes)
    }

    pub(crate) fn with(schema: StateSchema, encrypted: bool, indexes: &[&str]) -> Self {
        let metadata = TypeQueries { secret: Secret([7; 32]), ..TypeQueries::default() };
        let mut store = Self { schema, encrypted, metadata, ..Self::default() };
        store.add_indexes(indexes).unwrap();
        store
    }

    /// Creates the actors `a`, `b` and so on, whose field `v` has these JSON values.
    pub(crate) fn of_values(index: &str, values: &[&str]) -> Self {
        let mut store = Self::new(&[index]);
        store.fill(
            ('a'..)
                .zip(values)
                .map(|(key, value)| (key, Actor::json(format!("{{\"v\":{value}}}")))),
        );
        store
    }

    /// Adds and builds indexes. Each is named by its fields.
    pub(crate) fn add_indexes(&mut self, indexes: &[&str]) -> Result<(), CallError> {
        let named: Vec<_> = indexes.iter().map(|it| (it.to_string(), it.to_string())).collect();
        for (layout, (name, fields)) in
            next_index_layouts(&named, &self.schema, self.encrypted, &self.metadata.indexes)?
                .into_iter()
                .zip(named)
        {
            self.metadata.revision += 1;
            self.metadata.indexes.push(Index {
                id: self.metadata.revision,
                name,
                fields,
                layout,
                build: None,
            });
        }
        let actors = std::mem::take(&mut self.actors);
        self.fill(actors);
        Ok(())
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        Arc::new(
            Table::new(
                "AuctionLot",
                self.schema.clone(),
                Arc::new(self.metadata.clone()),
                self.encrypted,
            )
            .unwrap(),
        )
    }

    pub(crate) fn fill(&mut self, actors: impl IntoIterator<Item = (impl ToString, Actor)>) {
        let table = self.table();
        for (key, actor) in actors {
            let key = key.to_string();
            let entries = table
                .entries(actor.document(&key))
                .into_iter()
                .map(|it| (Some(it.index), it.value));
            self.entries.extend(
                entries.chain([(None, Bytes::new())]).map(|it| (it.0, (it.1, key.clone().into()))),
            );
            let before = self.actors.get(&key).map(|it| it.document(&key));
            for (entry, is_present) in table.entry_changes(before, Some(actor.document(&key))) {
                let entry = (Some(entry.index), (entry.value, key.clone().into()));
                let _changed = if is_present {
                    self.maintained.insert(entry)
                } else {
                    self.maintained.remove(&entry)
                };
            }
            self.actors.insert(key, actor);
        }
    }

    pub(crate) fn run(&self, request: &Request) -> Result<Page, CallError> {
        self.execute(request)?.finish()
    }

    /// Performs all reads of a request.
    pub(crate) fn execute(&self, request: &Request) -> Result<Execution, CallError> {
        let mut request = request.clone();
        let other = self.other.as_deref().unwrap_or(self);
        request.joined = request.query().joined_types().map(|_| other.table()).collect();
        request.sees_all = self.sees_all;
        request.is_live = self.is_live;
        let is_visible = |key: &str| self.sees_all || !key.ends_with("hidden");
        let rows_max = self.read_rows_max.unwrap_or(usize::MAX);
        let mut execution =
            Execution::new(&self.table(), &request, self.caller.as_ref(), Millis(self.now))?;
        while let Some(read) = execution.next_read()? {
            match read {
                Read::Actors(span) => {
                    let (entries, more) = first(&self.entries, span, rows_max);
                    let rows = entries
                        .into_iter()
                        .map(|(value, key)| (value, self.actors[key].document(key)));
                    execution.feed(Answer::Actors(&Vec::from_iter(rows), more), &is_visible)
                }
                Read::Entries(span) => {
                    let (entries, more) = first(&self.maintained, span, rows_max);
                    execution.feed(Answer::Entries(&entries, more), &is_visible)
                }
                Read::Count(span) => {
                    let count = first(&self.maintained, span, usize::MAX).0.len();
                    execution.feed(Answer::Count(count as u64), &is_visible)
                }
                Read::Keys { join, keys } => {
                    let actors = &join.map_or(self, |_| other).actors;
                    let mut found =
                        keys.iter().filter_map(|it| Some((&[][..], actors.get(it)?.document(it))));
                    let rows = Vec::from_iter(found.by_ref().take(rows_max));
                    execution.feed(Answer::Actors(&rows, found.next().is_some()), &is_visible)
                }
            }?;
        }
        Ok(execution)
    }

    /// Returns the plan of a query.
    #[track_caller]
    pub(crate) fn explain(&self, sql: &str) -> Value {
        let request = Request::ad_hoc(json!({ "sql": sql }).to_string().as_bytes()).unwrap();
        serde_json::from_str(&self.execute(&request).unwrap().explain()).unwrap()
    }

    pub(crate) fn page(&self, argument: &Value) -> Result<Page, CallError> {
        self.run(&Request::ad_hoc(argument.to_string().as_bytes())?)
    }

    pub(crate) fn reply(&self, argument: &Value) -> Result<Value, CallError> {
        self.page(argument).map(|page| decode(&page))
    }

    pub(crate) fn sql(&self, sql: &str) -> Result<Value, CallError> {
        self.reply(&json!({ "sql": sql }))
    }

    /// Returns the rows of all pages.
    pub(crate) fn all(&self, mut argument: Value) -> Result<Vec<Value>, CallError> {
        let mut rows = Vec::new();
        for _ in 0..5_000 {
            let reply = self.reply(&argument)?;
            rows.extend_from_slice(reply["rows"].as_array().unwrap());
            if reply["nextCursor"].is_null() {
                return Ok(rows);
            }
            argument["cursor"] = reply["nextCursor"].clone();
        }
        panic!("the pages of {argument} do not end");
    }

    /// Returns the concatenated keys of all rows, read two at a time.
    #[track_caller]
    pub(crate) fn keys(&self, clauses: &str) -> String {
        keys(
            &self
                .all(json!({"sql": format!("SELECT _key {clauses}"), "pageSize": 2}))
                .unwrap()
                .into(),
        )
    }

    /// Returns the rows as text, with all digits.
    #[track_caller]
    pub(crate) fn text(&self, sql: &str) -> String {
        let data = self.page(&json!({ "sql": sql })).unwrap().encode().data;
        serde_json::from_slice::<HashMap<&str, &serde_json::value::RawValue>>(&data).unwrap()["rows"].to_string()
    }

    pub(crate) fn declared(
        &self,
        sql: &str,
        argument: &Value,
        is_text: bool,
    ) -> Result<String, CallError> {
        let query = self
            .table()
            .declare("find", &DeclaredQuery { sql: sql.into(), ..DeclaredQuery::default() })?;
        let request = Request::declared(
            &query,
            JSON,
            argument.to_string().as_bytes(),
            &HashMap::new(),
            is_text,
        )?;
        Ok(keys(&decode(&self.run(&request)?)["rows"]))
    }
}

/// Returns the first entries of a span, and whether more may follow.
fn first(entries: &Entries, span: Span, rows_max: usize) -> (Vec<(&[u8], &str)>, bool) {
    let mut range = entries.range((span.index, span.from)..(span.index, span.to));
    let found =
        std::iter::from_fn(|| if span.descending { range.next_back() } else { range.next() });
    let found = found
        .take(span.limit.min(rows_max))
        .map(|(_, (value, key))| (&value[..], str::from_utf8(key).unwrap()));
    let found = Vec::from_iter(found);
    let more = found.len() == span.limit || range.next().is_some();
    (found, more)
}

pub(crate) fn decode(page: &Page) -> Value {
    serde_json::from_slice(&page.encode().data).unwrap()
}

pub(crate) fn keys(rows: &Value) -> String {
    rows.as_array().unwrap().iter().map(|it| it["key"].as_str().unwrap()).collect()
}

#[track_caller]
pub(crate) fn fails<T: Debug>(
    result: Result<T, CallError>,
    kind: ErrorKind,
    text: &str,
) -> CallError {
    let error = result.expect_err(text);
    assert!(
        error.kind == kind && error.message.contains(text),
        "expected {kind:?} with {text:?}, got {error}"
    );
    error
}

/// Returns the seeds of a random test. `CALLBOARD_QUERY_SEEDS` sets their number.
pub(crate) fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("CALLBOARD_QUERY_SEEDS").map_or(30, |it| it.parse().unwrap())
}
