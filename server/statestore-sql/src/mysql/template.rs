//! Inlines parameters into statement templates.
//!
//! These databases have no array parameters. A prepared statement would need a different text for each number of rows,
//! and an extra round trip to prepare each text. Values are therefore inlined, always as decimal or hexadecimal digits.
//! Nothing needs escaping, and no character set or `sql_mode` changes their meaning.
//!
//! | placeholder | expands to |
//! |---|---|
//! | `$1` to `$9` | a parameter |
//! | `@values` | all rows, as the `VALUES` list of an `INSERT` |
//! | `@rows` | all rows, as a table `w` with the row number `n` and the columns `c1`, `c2`, ... |
//! | `@any(...)` | the condition for each row, joined with `OR` |

use std::{io::Write as _, ops::Range};

use crate::shared::rows::{Parameters, Value};

/// The maximum number of rows in one statement.
const ROWS_MAX: usize = 512;
/// The maximum bytes of values in one statement. A single larger row gets its own statement.
const BYTES_MAX: usize = 512 * 1024;

enum Cell<'a> {
    Number(i64),
    Bytes(&'a [u8]),
    Null,
}

fn cell<'a>(value: &Value<'a>, row: usize) -> Cell<'a> {
    match value {
        Value::Number(one) => Cell::Number(*one),
        Value::Text(one) => Cell::Bytes(one.as_bytes()),
        Value::Blob(one) => Cell::Bytes(one),
        Value::Numbers(column) => Cell::Number(column[row]),
        Value::Texts(column) => Cell::Bytes(column[row].as_bytes()),
        Value::Blobs(column) => Cell::Bytes(column[row]),
        Value::NullableBlobs(column) => column[row].map_or(Cell::Null, Cell::Bytes),
    }
}

/// Splits the parameter rows into ranges, one per statement. Scalar parameters count as one row, and empty columns
/// produce no range.
pub(super) fn chunks(parameters: &Parameters<'_>) -> Vec<Range<usize>> {
    let count = match parameters.0.first() {
        None | Some(Value::Number(_) | Value::Text(_) | Value::Blob(_)) => 1,
        Some(Value::Numbers(column)) => column.len(),
        Some(Value::Texts(column)) => column.len(),
        Some(Value::Blobs(column)) => column.len(),
        Some(Value::NullableBlobs(column)) => column.len(),
    };
    let mut pieces = Vec::<Range<usize>>::new();
    let mut bytes = 0;
    for row in 0..count {
        let size = |value| if let Cell::Bytes(bytes) = cell(value, row) { bytes.len() } else { 0 };
        let size: usize = parameters.0.iter().map(size).sum();
        bytes += size;
        match pieces.last_mut() {
            Some(last) if last.len() < ROWS_MAX && bytes <= BYTES_MAX => last.end += 1,
            _ => {
                pieces.push(row..row + 1);
                bytes = size;
            }
        }
    }
    pieces
}

/// Builds the statement for one range from [`chunks`].
pub(super) fn fill(
    template: &str,
    parameters: &Parameters<'_>,
    rows: &Range<usize>,
    is_mariadb: bool,
) -> String {
    let mut text = Text { bytes: Vec::with_capacity(template.len() * 2), values: &parameters.0 };
    let mut parts = template.split('@');
    text.with_values(parts.next().unwrap_or_default(), rows.start);
    for part in parts {
        let rest = if let Some(rest) = part.strip_prefix("values") {
            text.each(rows.clone(), "(", ",", |text, row| text.row(row));
            rest
        } else if let Some(rest) = part.strip_prefix("rows") {
            text.table(rows, if is_mariadb { "(" } else { "ROW(" });
            rest
        } else {
            let any = part.strip_prefix("any(").and_then(|rest| rest.split_once(')'));
            let (condition, rest) = any.expect("the template is well-formed");
            text.each(rows.clone(), "(", " OR ", |text, row| text.with_values(condition, row));
            rest
        };
        text.with_values(rest, rows.start);
    }
    String::from_utf8(text.bytes).expect("templates are text, and values are digits")
}

struct Text<'a> {
    bytes: Vec<u8>,
    values: &'a [Value<'a>],
}

impl Text<'_> {
    fn push(&mut self, part: impl std::fmt::Display) {
        write!(self.bytes, "{part}").expect("writing to a Vec cannot fail");
    }

    fn with_values(&mut self, template: &str, row: usize) {
        let mut parts = template.split('$');
        self.push(parts.next().unwrap_or_default());
        for part in parts {
            self.value(usize::from(part.as_bytes()[0] - b'1'), row);
            self.push(&part[1..]);
        }
    }

    /// Writes a parenthesised item for each row, separated by `between`.
    fn each(
        &mut self,
        rows: Range<usize>,
        open: &str,
        between: &str,
        inside: impl Fn(&mut Self, usize),
    ) {
        for (at, row) in rows.enumerate() {
            self.push(format_args!("{}{open}", if at == 0 { "" } else { between }));
            inside(self, row);
            self.bytes.push(b')');
        }
    }

    /// Writes the rows as the table `w`. The first row is a SELECT, which is the only way to name the columns in both
    /// databases.
    fn table(&mut self, rows: &Range<usize>, open: &str) {
        self.push(format_args!("(SELECT {} n", rows.start + 1));
        for column in 0..self.values.len() {
            self.bytes.push(b',');
            self.value(column, rows.start);
            self.push(format_args!(" c{}", column + 1));
        }
        if rows.len() > 1 {
            self.push(" UNION ALL VALUES ");
        }
        self.each(rows.start + 1..rows.end, open, ",", |text, row| {
            text.push(format_args!("{},", row + 1));
            text.row(row);
        });
        self.push(") w");
    }

    fn row(&mut self, row: usize) {
        for column in 0..self.values.len() {
            self.bytes.extend((column > 0).then_some(b','));
            self.value(column, row);
        }
    }

    fn value(&mut self, column: usize, row: usize) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        match cell(&self.values[column], row) {
            Cell::Number(number) => self.push(number),
            Cell::Null => self.push("NULL"),
            Cell::Bytes(bytes) => {
                let mut digits = vec![[0; 2]; bytes.len()];
                for (pair, byte) in digits.iter_mut().zip(bytes) {
                    *pair = [DIGITS[(byte >> 4) as usize], DIGITS[(byte & 15) as usize]];
                }
                self.bytes.extend_from_slice(b"x'");
                self.bytes.extend_from_slice(digits.as_flattened());
                self.bytes.push(b'\'');
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_inlined_only_as_digits() {
        let parameters = Parameters::default().and(vec!["'\\", "$1@"]).and(vec![-1_i64, 2]);
        let filled = |template| fill(template, &parameters, &(0..2), false);
        assert_eq!(filled("VALUES @values;"), "VALUES (x'275c',-1),(x'243140',2);");
        assert_eq!(filled("@any(a = $1)"), "(a = x'275c') OR (a = x'243140')");
        assert_eq!(
            filled("@rows"),
            "(SELECT 1 n,x'275c' c1,-1 c2 UNION ALL VALUES ROW(2,x'243140',2)) w"
        );
    }

    #[test]
    fn a_large_row_gets_its_own_statement() {
        let large = vec![0; BYTES_MAX + 1];
        let column: Vec<&[u8]> = vec![b"a", b"b", &large, b"c"];
        assert_eq!(chunks(&Parameters::default().and(column)), [0..2, 2..3, 3..4]);
    }
}
