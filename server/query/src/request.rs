//! Reads the argument of a query call.

pub(crate) mod message;

use std::{collections::HashMap, sync::Arc};

use callboard_types::limits::{QUERY_LIST_ROWS_MAX, QUERY_SCAN_ROWS_DEFAULT, QUERY_SCAN_ROWS_MAX};

use crate::{
    cursor::invalid_cursor,
    document::Format,
    error::{Result, excerpt, invalid_argument},
    json,
    parameters::{Parameter, Parameters, is_bound_by_node},
    plan::Scan,
    query::Query,
    table::Table,
    value::Value,
};

pub(crate) const CURSOR: &str = "cursor";
pub(crate) const PAGE_SIZE: &str = "pageSize";
const LIST_SIZE: &str = "listSize";

/// A query with the parameters and the paging options of one call.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) query: Query,
    pub(crate) parameters: Parameters,
    /// Empty for the first page.
    pub(crate) cursor: String,
    /// 0 for the default.
    pub(crate) page_size: u64,
    /// The size of a page that may exceed the usual limits and must not be cut short, or 0.
    pub(crate) list_size: u64,
    /// The number of the page, from 1, if the caller pages as in Spawn. Otherwise 0.
    pub(crate) page_number: u64,
    pub(crate) scan: Scan,
    pub(crate) scan_budget: u64,
    pub(crate) is_ad_hoc: bool,
    /// True while a node runs release 0.1.0. It must be able to open the next cursor, and its commit hints are coarser.
    pub has_old_nodes: bool,
    /// True for a live query.
    pub is_live: bool,
    /// True if the caller may see every actor, so that the store can count entries without returning their keys.
    pub sees_all: bool,
    /// True if an index entry alone does not show that its actor belongs to the result.
    pub needs_states: bool,
    /// The table of each of [`Query::joined_types`].
    pub joined: Vec<Arc<Table>>,
}

impl Request {
    fn new(query: Query) -> Self {
        Self {
            scan: if query.is_checked { Scan::UnlessBuilding } else { Scan::Refused },
            query,
            parameters: Parameters::new(),
            cursor: String::new(),
            page_size: 0,
            list_size: 0,
            page_number: 0,
            scan_budget: QUERY_SCAN_ROWS_DEFAULT,
            is_ad_hoc: false,
            has_old_nodes: false,
            is_live: false,
            sees_all: false,
            needs_states: false,
            joined: Vec::new(),
        }
    }

    /// Lets the query read all actors, within its scan budget, if no ready index supports it.
    pub fn allow_scan(&mut self) {
        self.scan = Scan::Allowed;
    }

    /// Reads a call of a declared query. A protobuf query also accepts ProtoJSON. With `text_parameters`, the JSON values
    /// are strings from a URL.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if the argument is malformed, or a parameter is unknown or missing.
    pub fn declared(
        query: &Query,
        content_type: &str,
        argument: &[u8],
        metadata: &HashMap<String, String>,
        text_parameters: bool,
    ) -> Result<Self> {
        let mut request = Self::new(query.clone());
        if let Some(input) = &query.input {
            input.read(&mut request, content_type, argument, text_parameters)?;
            let entry =
                |name| metadata.get(name).map_or(Ok(0), |it| count(name, &Value::Text(it.clone())));
            if request.cursor.is_empty() {
                request.page_number = entry("page")?;
            }
            if request.page_size == 0 {
                request.page_size = entry("page_size")?;
            }
            return Ok(request);
        }
        let fields =
            request.take_paging(object("the argument", json_argument(content_type, argument)?)?)?;
        request.set_parameters(fields, text_parameters)?;
        Ok(request)
    }

    /// Reads the JSON argument of an ad-hoc query.
    ///
    /// # Errors
    /// Returns `InvalidQuery` for a syntax error, and otherwise fails like [`declared`](Self::declared).
    pub fn ad_hoc(argument: &[u8]) -> Result<Self> {
        let fields = object("the argument", json_argument("", argument)?)?;
        let Some(Value::Text(sql)) =
            fields.iter().rfind(|it| it.0 == "sql").map(|it| Value::from_json(it.1))
        else {
            return Err(invalid_argument(
                "the argument needs the query as a string in the field \"sql\"",
            ));
        };
        let mut request = Self { is_ad_hoc: true, ..Self::new(Query::parse(&sql)?) };
        let mut parameters = Vec::new();
        for (name, value) in request.take_paging(fields)? {
            match (&*name, value) {
                ("sql", _) | ("allowScan", "false" | "null") => {}
                ("allowScan", "true") => request.scan = Scan::Allowed,
                ("allowScan", _) => {
                    return Err(invalid_argument("allowScan must be true or false"));
                }
                ("parameters", _) => parameters = object("\"parameters\"", value)?,
                ("scanBudget", _) => match count(&name, &Value::from_json(value))? {
                    0 => {}
                    budget @ ..=QUERY_SCAN_ROWS_MAX => request.scan_budget = budget,
                    _ => {
                        return Err(invalid_argument(format!(
                            "scanBudget may be at most {QUERY_SCAN_ROWS_MAX}"
                        )));
                    }
                },
                _ => {
                    return Err(invalid_argument(format!(
                        "unknown field {:?}; the fields are sql, parameters, cursor, pageSize, listSize, allowScan and scanBudget",
                        excerpt(&name)
                    )));
                }
            }
        }
        request.set_parameters(parameters, false)?;
        Ok(request)
    }

    /// Returns the query.
    #[must_use]
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// Reads the paging options, and returns the other fields.
    fn take_paging<'a>(&mut self, mut fields: json::Fields<'a>) -> Result<json::Fields<'a>> {
        // Queries of release 0.1.0 can have a parameter of this name.
        let has_list_size =
            self.is_ad_hoc || !self.query.statement.parameters.contains_key(LIST_SIZE);
        let is_paging = |name: &str| {
            name == CURSOR || name == PAGE_SIZE || (name == LIST_SIZE && has_list_size)
        };
        for (name, value) in fields.extract_if(.., |it| is_paging(&it.0)) {
            match Value::from_json(value) {
                value if name == LIST_SIZE => self.set_list_size(LIST_SIZE, &value)?,
                value if name == PAGE_SIZE => self.page_size = count(PAGE_SIZE, &value)?,
                Value::Text(cursor) => self.cursor = cursor,
                Value::Null => {}
                _ => return Err(invalid_cursor("the cursor is not a string")),
            }
        }
        Ok(fields)
    }

    fn set_list_size(&mut self, name: &str, value: &Value) -> Result<()> {
        self.list_size = count(name, value)?;
        if self.list_size <= QUERY_LIST_ROWS_MAX as u64 {
            return Ok(());
        }
        let message = format!(
            "{name} may be at most {QUERY_LIST_ROWS_MAX}, but is {}; start another list at the last cursor",
            self.list_size
        );
        Err(invalid_argument(message).with("field", name).with("limit", QUERY_LIST_ROWS_MAX))
    }

    fn set_parameters(&mut self, fields: json::Fields<'_>, is_text: bool) -> Result<()> {
        let used = &self.query.statement.parameters;
        let error = |name: &str, problem: &str| {
            let name = excerpt(name);
            let names = self.query.parameters().join(", ");
            invalid_argument(format!(
                "the parameter {name:?} {problem}; the query's parameters are [{names}]"
            ))
            .with("field", name)
        };
        for (name, value) in fields {
            if is_bound_by_node(&name) {
                return Err(error(&name, "is set by the node, and callers cannot set it"));
            }
            if !used.contains_key(&*name) {
                return Err(error(&name, "is unknown"));
            }
            self.parameters.insert(name.into_owned(), Parameter::from_json(value, is_text));
        }
        for (name, usage) in used {
            if is_bound_by_node(name) || self.parameters.contains_key(name) {
                continue;
            }
            if !usage.is_optional {
                return Err(error(name, "is missing"));
            }
            self.parameters.insert(name.clone(), Parameter::single(Value::Null));
        }
        Ok(())
    }
}

fn json_argument<'a>(content_type: &str, argument: &'a [u8]) -> Result<&'a str> {
    if argument.trim_ascii().is_empty() {
        return Ok("null");
    }
    if !content_type.is_empty() && Format::of(content_type) != Format::Json {
        return Err(invalid_argument(format!(
            "the argument must be JSON, but has the content type {:?}",
            excerpt(content_type)
        )));
    }
    json::validate(argument)
        .map_err(|error| invalid_argument(format!("the argument is not valid JSON: {error}")))
}

fn object<'a>(what: &str, text: &'a str) -> Result<json::Fields<'a>> {
    // PHP writes an empty object as `[]`.
    let is_empty = text == "null" || text.bytes().filter(|it| !it.is_ascii_whitespace()).eq(*b"[]");
    let fields = if is_empty { Some(Vec::new()) } else { json::fields(text) };
    fields.ok_or_else(|| {
        invalid_argument(format!("{what} must be a JSON object, but is {}", excerpt(text)))
    })
}

/// Reads a numeric option, for which null means 0.
fn count(name: &str, value: &Value) -> Result<u64> {
    value.to_count().or((*value == Value::Null).then_some(0)).ok_or_else(|| {
        let message = format!(
            "{name} must be a whole number that is not negative, but is {}",
            excerpt(&value.to_json())
        );
        invalid_argument(message).with("field", name)
    })
}
