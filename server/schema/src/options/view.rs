//! Translates one of Spawn's views into a declared query.
//!
//! The query engine rejects the SQL that it does not know. This module rejects the SQL that the engine would accept
//! with another meaning than Spawn's.

use std::ops::Range;

use callboard_proto::{options::v1::QueryOptions, types::v1 as pb};
use callboard_types::limits::QUERY_PAGE_ROWS_MAX;
use prost_reflect::{Kind, MessageDescriptor, MethodDescriptor};

use super::{InvalidOption, message_option, query, text};

const VIEW: &str = "spawn.actors.view";
/// Spawn's page size for a view that sets none.
const PAGE_SIZE_DEFAULT: u32 = 10;
/// The parameters that the node does not take from the request's field of the same name.
const RESERVED_PARAMETERS: [&str; 6] =
    [":principal", ":subject", ":now", ":cursor", ":page_token", ":page_size"];

/// A keyword, name or parameter of a query.
struct Word {
    lowercase: String,
    bytes: Range<usize>,
}

pub(super) fn is_view(method: &MethodDescriptor) -> bool {
    message_option(&method.options(), VIEW).is_some()
}

/// Returns the query of a view, or `None` for another method. Its page size is 0 exactly if it has a `LIMIT`, because
/// Spawn does not divide such a view into pages.
pub(super) fn read(
    method: &MethodDescriptor,
    row: &MessageDescriptor,
) -> Result<Option<pb::QueryDefinition>, InvalidOption> {
    let Some(view) = message_option(&method.options(), VIEW) else { return Ok(None) };
    let mut sql = text(&view, "query");
    let words = words(&sql);
    let declared = view.get_field_by_name("page_size").and_then(|it| it.as_i32());
    let page_size = check_parameters(&words, &method.input())
        .and_then(|()| check_order(&words, row))
        .and_then(|()| remove_table(&mut sql, &words, method.parent_service().name()))
        .and_then(|()| page_size(&words, declared.unwrap_or(0)))
        .map_err(|InvalidOption { message, help, .. }| {
            InvalidOption::new(format!("view {} {message}", method.name()), help).at(method.name())
        })?;
    sql.truncate(sql.trim_end().len());
    query(method, QueryOptions { sql, rows_field: text(&view, "map_to"), page_size, tool: None })
        .map(Some)
}

/// Returns the words outside of string literals and comments. A quoted name keeps its quotes.
fn words(sql: &str) -> Vec<Word> {
    let is_name = |character: char| character.is_alphanumeric() || character == '_';
    let mut words = Vec::new();
    let mut at = 0;
    while let Some(first) = sql[at..].chars().next() {
        let rest = &sql[at + first.len_utf8()..];
        let bytes_through = |end: char| rest.find(end).map_or(rest.len(), |index| index + 1);
        let (rest_bytes, is_word) = match first {
            '\'' | '"' | '`' => (bytes_through(first), first != '\''),
            '-' if rest.starts_with('-') => (bytes_through('\n'), false),
            '/' if rest.starts_with('*') => {
                (rest[1..].find("*/").map_or(rest.len(), |index| index + "**/".len()), false)
            }
            _ if first == ':' || is_name(first) => {
                (rest.find(|it| !is_name(it)).unwrap_or(rest.len()), true)
            }
            _ => (0, false),
        };
        let bytes = at..at + first.len_utf8() + rest_bytes;
        at = bytes.end;
        if is_word {
            words.push(Word { lowercase: sql[bytes.clone()].to_lowercase(), bytes });
        }
    }
    words
}

impl Word {
    fn unquoted(&self) -> &str {
        self.lowercase.trim_matches(['"', '`'])
    }
}

fn check_parameters(words: &[Word], request: &MessageDescriptor) -> Result<(), InvalidOption> {
    for (at, Word { lowercase: name, .. }) in words.iter().enumerate() {
        if RESERVED_PARAMETERS.contains(&name.as_str()) {
            let message = format!("uses the parameter {name}, whose name is reserved");
            return Err(InvalidOption::new(message, "rename the field of the request"));
        }
        // The node takes every default value for NULL, but Spawn only the empty string.
        let is_tested = words.get(at + 1).is_some_and(|next| next.lowercase == "is");
        let field = name.strip_prefix(':').and_then(|name| request.get_field_by_name(name));
        if is_tested && field.is_some_and(|it| it.kind() != Kind::String && !it.supports_presence())
        {
            let message = format!("tests whether {name} IS NULL, which is never true in Spawn");
            return Err(InvalidOption::new(
                message,
                "make the field `optional`, or remove the test",
            ));
        }
    }
    Ok(())
}

fn page_size(words: &[Word], declared: i32) -> Result<u32, InvalidOption> {
    let limit = words.iter().skip_while(|word| word.lowercase != "limit").nth(1);
    let size = if declared > 0 { declared.unsigned_abs() } else { PAGE_SIZE_DEFAULT };
    if limit.map_or(size as usize, |it| it.lowercase.parse().unwrap_or(0)) > QUERY_PAGE_ROWS_MAX {
        let message = format!("has a LIMIT or 'page_size' above {QUERY_PAGE_ROWS_MAX}");
        return Err(InvalidOption::new(message, "read the rows in smaller pages"));
    }
    Ok(if limit.is_some() { 0 } else { size })
}

fn check_order(words: &[Word], row: &MessageDescriptor) -> Result<(), InvalidOption> {
    let ordered = words.iter().skip_while(|word| word.lowercase != "order");
    let mut fields = ordered.filter_map(|word| row.get_field_by_name(word.unquoted()));
    match fields.find(|field| field.kind().as_enum().is_some()) {
        Some(field) => Err(InvalidOption::new(
            format!("has the enum '{}' in ORDER BY, which Spawn sorts by name", field.name()),
            "order by a string or a number",
        )),
        None => Ok(()),
    }
}

/// Replaces the `FROM` clause with spaces, so that the positions in errors still refer to the text in the proto.
fn remove_table(sql: &mut String, words: &[Word], service: &str) -> Result<(), InvalidOption> {
    let Some([from, table]) = words.windows(2).find(|pair| pair[0].lowercase == "from") else {
        return Ok(());
    };
    // Spawn's table is the service's name in snake case. Its guide writes `projection_actor` instead.
    let folded = |name: &str| name.replace('_', "").to_lowercase();
    if table.unquoted() != "projection_actor" && folded(table.unquoted()) != folded(service) {
        return Err(InvalidOption::new(
            format!("reads FROM {}, which is not the table of {service}", table.lowercase),
            "select only from the projection's own table",
        ));
    }
    // Without this check, an alias or a second table would become part of the list of columns.
    let rest = sql[table.bytes.end..].trim_start().to_lowercase();
    let next = rest.split_whitespace().next().unwrap_or(";");
    let keyword = next.split('(').next().unwrap_or(next);
    if !["where", "group", "order", "limit", ";"].contains(&keyword) {
        return Err(InvalidOption::new(
            format!("has {:?} after its table, which is not supported", next.to_uppercase()),
            "select from one table without an alias, and continue with WHERE, GROUP BY, ORDER BY or LIMIT",
        ));
    }
    let clause = from.bytes.start..table.bytes.end;
    let blank = sql[clause.clone()].replace(|character| character != '\n', " ");
    sql.replace_range(clause, &blank);
    Ok(())
}
