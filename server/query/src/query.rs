//! A parsed query, and the checks of a declared one.

use std::sync::Arc;

use callboard_types::queries::DeclaredQuery;
use prost_reflect::{DescriptorPool, MessageDescriptor};

use crate::{
    bind::{Binding, Bound},
    error::{Result, invalid_query},
    parameters::{NOW, Parameter, is_bound_by_node, is_from_caller},
    plan,
    reply::ReplyMessage,
    request::{CURSOR, PAGE_SIZE, message::RequestMessage},
    syntax::Statement,
    table::Table,
};

/// A parsed query. Clones share their data.
#[derive(Clone, Debug)]
pub struct Query {
    pub(crate) statement: Arc<Statement>,
    pub(crate) input: Option<Arc<RequestMessage>>,
    pub(crate) output: Option<Arc<ReplyMessage>>,
    /// The declared page size, or 0.
    pub(crate) page_size: u32,
    /// True if a table has checked that an index supports the query.
    pub(crate) is_checked: bool,
}

impl Query {
    /// Parses a query, without checking it against a type.
    ///
    /// # Errors
    /// Returns `InvalidQuery` with the position of the syntax error.
    pub fn parse(sql: &str) -> Result<Self> {
        Ok(Self {
            statement: Arc::new(Statement::parse(sql)?),
            input: None,
            output: None,
            page_size: 0,
            is_checked: false,
        })
    }

    pub(crate) fn declare(
        table: &Table,
        declared: &DeclaredQuery,
        is_strict: bool,
    ) -> Result<Self> {
        let statement = Statement::parse(&declared.sql)?;
        let input = message(table, &declared.input_type)?
            .map(|it| RequestMessage::new(it, &statement))
            .transpose()?;
        let reserved =
            [CURSOR, PAGE_SIZE].into_iter().find_map(|it| statement.parameters.get_key_value(it));
        if let (None, Some((name, used))) = (&input, reserved) {
            return Err(statement
                .error(used.at, format!(":{name} is reserved for paging; choose another name")));
        }
        let mut samples = input.as_ref().map(RequestMessage::samples).unwrap_or_default();
        samples.insert(NOW.to_owned(), Parameter::time(0));
        let binding = Binding { is_check: true, is_strict, joined: &[] };
        let bound = Bound::new(table, &statement, &samples, binding)?;
        let output = message(table, &declared.output_type)?.map(|it| {
            ReplyMessage::new(it, &declared.rows_field, &table.schema, &statement, &bound)
        });
        let output = output.transpose().map_err(invalid_query)?;
        plan::check(table, &bound)?;
        Ok(Self {
            statement: Arc::new(statement),
            input: input.map(Arc::new),
            output: output.map(Arc::new),
            page_size: declared.page_size,
            is_checked: true,
        })
    }

    /// Returns the type that the FROM clause names.
    #[must_use]
    pub fn from_type(&self) -> Option<&str> {
        self.statement.from.as_ref().map(|it| it.0.as_str())
    }

    /// Returns the type of each join.
    pub fn joined_types(&self) -> impl Iterator<Item = &str> {
        self.statement.joins.iter().map(|it| it.actor_type.as_str())
    }

    /// Returns true if nodes of release 0.1.0 cannot parse the query.
    #[must_use]
    pub fn has_new_syntax(&self) -> bool {
        self.statement.has_new_syntax
    }

    /// Returns the names of the parameters that callers set, in the order of their first use.
    #[must_use]
    pub fn parameters(&self) -> Vec<String> {
        let mut used: Vec<_> =
            self.statement.parameters.iter().filter(|it| !is_bound_by_node(it.0)).collect();
        used.sort_by_key(|it| it.1.at);
        used.into_iter().map(|it| it.0.clone()).collect()
    }

    /// Returns the names of a JSON row's fields. For `SELECT *`, they are `key`, `state` and `tags`.
    #[must_use]
    pub fn columns(&self) -> Vec<String> {
        match &self.statement.columns[..] {
            [] => ["key", "state", "tags"].map(str::to_owned).into(),
            columns => columns.iter().map(|it| it.name.clone()).collect(),
        }
    }

    /// Returns the repeated field of a protobuf reply that has the rows. `None` for JSON, and if the reply is the only row.
    #[must_use]
    pub fn rows_field(&self) -> Option<&str> {
        self.output.as_ref()?.rows_field()
    }

    /// Returns true if the query uses `:principal`, `:subject` or a claim.
    #[must_use]
    pub fn uses_caller(&self) -> bool {
        self.statement.parameters.keys().any(|name| is_from_caller(name))
    }

    /// Returns true if the query uses `:now`.
    pub(crate) fn uses_time(&self) -> bool {
        self.statement.parameters.contains_key(NOW)
    }

    /// Returns true if the query's messages can carry a cursor in both directions.
    pub(crate) fn has_cursor(&self) -> bool {
        self.input.as_ref().is_none_or(|it| it.has_cursor())
            && self.output.as_ref().is_none_or(|it| it.has_cursor())
    }
}

fn message(table: &Table, name: &str) -> Result<Option<MessageDescriptor>> {
    if name.is_empty() {
        return Ok(None);
    }
    let descriptor = table
        .schema
        .pool
        .get_message_by_name(name)
        .or_else(|| DescriptorPool::global().get_message_by_name(name));
    descriptor.map(Some).ok_or_else(|| {
        invalid_query(format!("the message {name} is not among the registered descriptors"))
    })
}
