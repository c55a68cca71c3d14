//! The queryable form of an actor type: its schema and its indexes.

use std::sync::Arc;

use callboard_types::queries::{DeclaredQuery, TypeQueries};

use crate::{
    cursor::CursorKeys,
    document::{Document, Reader},
    error::{Result, within},
    field::{Field, StateSchema},
    index::{Entry, Index, unchanged::IndexedParts},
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
        indexes.iter().flat_map(|it| &it.parts).for_each(|part| indexed_parts.add(&part.field));
        let cursor_keys = CursorKeys::new(&metadata.secret);
        Ok(Self { name: name.to_owned(), schema, indexes, encrypted, cursor_keys, indexed_parts })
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

    /// Parses and checks a declared query.
    ///
    /// # Errors
    /// Returns `InvalidQuery` if the query does not fit the state or its messages, and `IndexRequired` if no index,
    /// ready or not, supports it.
    pub fn declare(&self, name: &str, query: &DeclaredQuery) -> Result<Query> {
        Query::declare(self, query).map_err(|error| within(format!("query {name:?}"), error))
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
        index
            .parts
            .iter()
            .all(|part| self.resolve(&part.field.path()).is_ok_and(|it| it == part.field))
    }

    /// Returns true if `FROM name` refers to this type.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        let simplify = |name: &str| name.replace('_', "").to_lowercase();
        let full = [self.name.as_str(), &self.schema.message, SPAWN_TABLE];
        let short = full.iter().filter_map(|it| it.rsplit('.').next());
        short.chain(full).any(|it| !it.is_empty() && simplify(it) == simplify(name))
    }
}
