//! The queryable form of an actor type: its schema and its indexes.

use std::sync::Arc;

use callboard_types::queries::{DeclaredQuery, TypeQueries};

use crate::{
    cursor::CursorKeys,
    document::{Document, Reader},
    error::{Result, within},
    field::{Field, Location, StateSchema},
    index::{Entry, Index, layout::own_names, unchanged::IndexedParts},
    query::Query,
    syntax::Path,
};

/// The table name that Spawn's manual uses in the views of every projection.
const SPAWN_TABLE: &str = "projection_actor";

/// The schema and the indexes of one actor type.
#[derive(Debug)]
pub struct Table {
    pub(crate) name: String,
    pub(crate) schema: StateSchema,
    /// The indexes. If several give a field a type, the last one decides.
    pub(crate) indexes: Vec<Arc<Index>>,
    pub(crate) encrypted: bool,
    pub(crate) cursor_keys: CursorKeys,
    indexed_parts: IndexedParts,
    /// The names that start with `_` and are fields of the state, because an index has them.
    own_names: Vec<String>,
}

impl Table {
    /// Prepares the indexes of a type. An index that no longer fits the schema is maintained, but not used.
    ///
    /// # Errors
    /// Fails only if a layout was written by a later version.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the cluster view shares the metadata in this form"
    )]
    pub fn new(
        name: &str,
        schema: StateSchema,
        metadata: Arc<TypeQueries>,
        encrypted: bool,
    ) -> Result<Self> {
        let indexes = metadata
            .indexes
            .iter()
            .map(|it| Index::new(it, &metadata.secret, &schema).map(Arc::new));
        let indexes = indexes.collect::<Result<Vec<_>>>()?;
        let mut indexed_parts = IndexedParts::default();
        indexes
            .iter()
            .flat_map(|it| &it.parts)
            .for_each(|part| indexed_parts.add(&part.field.location));
        let cursor_keys = CursorKeys::new(&metadata.secret);
        let own_names = own_names(&metadata.indexes);
        let name = name.to_owned();
        Ok(Self { name, schema, indexes, encrypted, cursor_keys, indexed_parts, own_names })
    }

    /// Removes the indexes that give a field a type, except those in `kept`. The others then cannot change the meaning of
    /// a query.
    #[must_use]
    pub fn typed_only_by(mut self, kept: &[u64]) -> Self {
        let has_types = |index: &Index| index.parts.iter().any(|part| part.field.cast.is_some());
        self.indexes.retain(|index| kept.contains(&index.id) || !has_types(index));
        self
    }

    /// Returns the document's entries in all indexes, sorted and distinct.
    #[must_use]
    pub fn entries(&self, document: Document<'_>) -> Vec<Entry> {
        let reader = Reader::new(document, &self.schema);
        let mut entries: Vec<_> = self.indexes.iter().flat_map(|it| it.entries(&reader)).collect();
        entries.sort_unstable();
        entries
    }

    /// Returns true if two documents certainly have the same entries. This is much cheaper than computing the entries.
    #[must_use]
    pub fn same_entries(&self, a: Document<'_>, b: Document<'_>) -> bool {
        self.indexed_parts.are_equal(a, b)
    }

    /// Returns false if the document's entries depend on the descriptors, and not only on the layouts.
    #[must_use]
    pub fn is_stable(&self, document: Document<'_>) -> bool {
        self.indexed_parts.is_stable(document)
    }

    /// Returns the entries that a commit must delete (false) and insert (true), in this order. `None` is an actor that
    /// does not exist.
    #[must_use]
    pub fn entry_changes(
        &self,
        before: Option<Document<'_>>,
        after: Option<Document<'_>>,
    ) -> Vec<(Entry, bool)> {
        let is_unchanged = |parts: &IndexedParts| {
            before.zip(after).is_some_and(|(a, b)| parts.is_stable(a) && parts.are_equal(a, b))
        };
        // A build skips each actor that commits after the build has read it, so such commits write unchanged entries too.
        let is_building = |index: &Index| index.build.is_some();
        if !self.indexes.iter().any(|it| is_building(it)) && is_unchanged(&self.indexed_parts) {
            return Vec::new();
        }
        let [old_reader, new_reader] =
            [before, after].map(|it| Some(Reader::new(it?, &self.schema)));
        let mut changes = Vec::new();
        for index in &self.indexes {
            // Only words are so costly that another comparison pays.
            let has_words = index.parts.iter().any(|it| it.field.is_words());
            if has_words && !is_building(index) && is_unchanged(&index.indexed_parts) {
                continue;
            }
            let is_stable = before.is_none_or(|it| index.indexed_parts.is_stable(it));
            let old = match &old_reader {
                Some(reader) if is_stable => index.entries(reader),
                Some(reader) => possible_entries(index, reader),
                None => Vec::new(),
            };
            let new = new_reader.as_ref().map_or_else(Vec::new, |it| index.entries(it));
            let removed = old.iter().filter(|it| new.binary_search(it).is_err());
            changes.extend(removed.map(|it| (it.clone(), false)));
            let is_stored =
                |it: &Entry| is_stable && !is_building(index) && old.binary_search(it).is_ok();
            changes.extend(new.into_iter().filter(|it| !is_stored(it)).map(|it| (it, true)));
        }
        changes
    }

    /// Returns the topics by which live queries recognise a commit that replaces or stores the document.
    #[must_use]
    pub fn topics(&self, document: Document<'_>) -> Vec<u64> {
        let reader = Reader::new(document, &self.schema);
        let mut topics = Vec::new();
        self.indexes.iter().for_each(|it| it.add_topics(&reader, &mut topics));
        topics
    }

    /// Parses and checks a declared query.
    ///
    /// # Errors
    /// Returns `InvalidQuery` if the query does not fit the state or its messages, and `IndexRequired` if no index,
    /// ready or not, supports it.
    pub fn declare(&self, name: &str, query: &DeclaredQuery) -> Result<Query> {
        Query::declare(self, query, true).map_err(|error| within(format!("query {name:?}"), error))
    }

    /// Like [`declare`](Self::declare), for a query that is already in effect. It may be from a release that accepted
    /// unknown names and comparisons that never match.
    ///
    /// # Errors
    /// As [`declare`](Self::declare).
    pub fn load(&self, name: &str, query: &DeclaredQuery) -> Result<Query> {
        Query::declare(self, query, false).map_err(|error| within(format!("query {name:?}"), error))
    }

    /// Marks a path as a field of the state if an index has a field of its first name.
    pub(crate) fn with_own_names(&self, path: &Path) -> Path {
        let is_own = self.own_names.iter().any(|it| it == path.first_name());
        Path { is_quoted: path.is_quoted || is_own, ..path.clone() }
    }

    /// Resolves a field, with the type that it has in the last index that contains it.
    pub(crate) fn resolve(&self, path: &Path) -> Result<Field, String> {
        let field = self.schema.resolve(path)?;
        let mut parts = self.indexes.iter().flat_map(|it| &it.parts);
        let cast =
            parts.rfind(|it| it.field.location == field.location).and_then(|it| it.field.cast);
        Ok(Field { cast, ..field })
    }

    /// Returns true if every field of the index has the meaning that its path has in queries now.
    pub(crate) fn is_current(&self, index: &Index) -> bool {
        index.parts.iter().all(|part| match &part.field.location {
            Location::Words(fields) => fields
                .iter()
                .all(|field| self.resolve(&field.path()).is_ok_and(|it| it.location == *field)),
            _ => self.resolve(&part.field.path()).is_ok_and(|it| it == part.field),
        })
    }

    /// Returns true if `FROM name` refers to this type.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        let simplify = |name: &str| name.replace('_', "").to_lowercase();
        let full = [self.name.as_str(), &self.schema.message, SPAWN_TABLE];
        let short = full.iter().filter_map(|it| it.rsplit('.').next());
        short.chain(full).any(|it| !it.is_empty() && simplify(it) == simplify(name))
    }
}

/// Returns the entries that may be stored for a document that is read with the help of descriptors. Earlier descriptors may
/// have lacked a field or an enum value. An entry that stayed behind would be counted by queries that read only the index.
fn possible_entries(index: &Index, reader: &Reader<'_>) -> Vec<Entry> {
    let is_in_state = |position: usize| !index.parts[position].field.location.steps().is_empty();
    let mut entries = index.entries(reader);
    entries.extend(index.entries_without(reader, &is_in_state));
    for missing in (0..index.parts.len()).filter(|it| is_in_state(*it)) {
        entries.extend(index.entries_without(reader, &|position| position == missing));
    }
    entries.sort_unstable();
    entries.dedup();
    entries
}
