//! The tuned statements for MariaDB and MySQL.
//!
//! These databases have no array parameters. A prepared statement would need a different text for each number of rows,
//! and an extra round trip to prepare each text. Values are therefore inlined, always as decimal or hexadecimal digits.
//! Nothing needs escaping, and no character set or `sql_mode` changes their meaning.
//!
//! Every join forces its order and its index. InnoDB locks each row that it scans, so a full scan of a small table
//! would wait for other nodes' commits.

use std::{fmt, ops::Range};

use callboard_migrations::entities::broadcast_done;
use sea_orm::{EntityName as _, Iterable as _};

use crate::{
    queries::ScanBy,
    rows::{Action, Cell, Role, Rows, insert_into, stored},
    shared::lookup::{self, Lookup, RangeRead, log_range, scan_range},
};

/// The maximum number of rows in one statement.
const ROWS_MAX: usize = 512;
/// The maximum bytes of values in one statement. A single larger row gets its own statement.
const BYTES_MAX: usize = 512 * 1024;

/// A value as SQL.
struct Literal<'a>(Cell<'a>);

impl fmt::Display for Literal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Cell::Null => f.write_str("NULL"),
            Cell::Number(number) => write!(f, "{number}"),
            Cell::Text(text) => write!(f, "x'{}'", hex::encode(text)),
            Cell::Bytes(bytes) => write!(f, "x'{}'", hex::encode(bytes)),
        }
    }
}

/// Replaces each placeholder with its value. `?` is the next value, and `$1` to `$9` are the values at those positions.
pub(super) fn inline(text: &str, cells: &[Cell<'_>]) -> String {
    let mut inlined = String::new();
    let mut next = 0..;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        let position = match character {
            '?' => next.next(),
            '$' => characters.next().and_then(|digit| digit.to_digit(10)).map(|at| at as usize - 1),
            _ => None,
        };
        match position {
            Some(at) => inlined += &Literal(cells[at]).to_string(),
            None => inlined.push(character),
        }
    }
    inlined
}

/// Splits rows into ranges, one per statement.
pub(super) fn chunks(rows: &Rows<'_>) -> Vec<Range<usize>> {
    let mut chunks = Vec::<Range<usize>>::new();
    let mut bytes = 0;
    for row in 0..rows.len() {
        let sizes = rows.columns.iter().map(|column| match column.cells[row] {
            Cell::Text(text) => text.len(),
            Cell::Bytes(bytes) => bytes.len(),
            Cell::Null | Cell::Number(_) => 0,
        });
        let size: usize = sizes.sum();
        bytes += size;
        match chunks.last_mut() {
            Some(last) if last.len() < ROWS_MAX && bytes <= BYTES_MAX => last.end += 1,
            _ => {
                chunks.push(row..row + 1);
                bytes = size;
            }
        }
    }
    chunks
}

fn value(position: usize) -> String {
    format!("w.c{position}")
}

/// Builds the SQL for one range of [`chunks`].
pub(super) struct Sql<'a> {
    pub(super) rows: &'a Rows<'a>,
    pub(super) range: Range<usize>,
    pub(super) is_mariadb: bool,
}

impl Sql<'_> {
    fn literal(&self, position: usize, row: usize) -> String {
        Literal(self.rows.columns[position - 1].cells[row]).to_string()
    }

    fn literals(&self, row: usize) -> String {
        self.rows.values(&|at| self.literal(at, row))
    }

    /// Returns the rows as the table `w`, with the row number `n`. The first row is a SELECT, which is the only way to name
    /// the columns in both databases.
    fn source(&self) -> String {
        let first = self.range.start;
        let first_row = self.rows.values(&|at| format!("{} c{at}", self.literal(at, first)));
        let keyword = if self.is_mariadb { "" } else { "ROW" };
        let row = |row: usize| format!("{keyword}({}, {})", row + 1, self.literals(row));
        let others = Vec::from_iter(self.range.clone().skip(1).map(row)).join(", ");
        let union = if others.is_empty() { "" } else { " UNION ALL VALUES " };
        format!("(SELECT {} n, {first_row}{union}{others}) w", first + 1)
    }

    /// Pairs each row with its stored rows `r`.
    fn join(&self, index: &str) -> String {
        let Rows { table, .. } = self.rows;
        format!(
            "{} STRAIGHT_JOIN {table} r FORCE INDEX ({index}) ON {}",
            self.source(),
            self.rows.condition(&value)
        )
    }

    pub(super) fn write(&self, action: Action) -> String {
        let Rows { table, index, columns } = self.rows;
        let done_table = broadcast_done::Entity.table_name();
        let names = self.rows.join(", ", &|_, column| Some(format!("`{}`", column.name)));
        let insert = || {
            let rows = Vec::from_iter(self.range.clone().map(|row| self.literals(row)));
            format!("INSERT INTO {table} ({names}) VALUES ({})", rows.join("), ("))
        };
        let key = columns[0].name;
        let keep = |table: &str| format!("ON DUPLICATE KEY UPDATE {table}.{key} = {table}.{key}");
        match action {
            Action::Insert | Action::Append => insert(),
            Action::InsertMissing => format!("{} {}", insert(), keep(table)),
            // The caller has checked the revisions.
            Action::CreateActors => {
                let assignments =
                    self.rows.assignments(&|name, _| format!("{name} = VALUES({name})"));
                format!("{} ON DUPLICATE KEY UPDATE {assignments}", insert())
            }
            Action::Update | Action::Tombstone => format!(
                "UPDATE {}{} SET {}",
                self.join(index),
                self.rows.checks("r", &value),
                self.rows.assignments(&|name, at| format!("r.{name} = {}", value(at)))
            ),
            Action::Delete if columns.iter().all(|column| column.role == Role::Find("=")) => {
                format!("DELETE r FROM {}", self.join(index))
            }
            // A join would use the index only for the equality conditions, and would scan beyond each range.
            Action::Delete => {
                let condition = |row| self.rows.condition(&|at| self.literal(at, row));
                let ranges = Vec::from_iter(self.range.clone().map(condition)).join(" OR ");
                format!("DELETE r FROM {table} r FORCE INDEX ({index}) WHERE {ranges}")
            }
            Action::RecordBroadcasts => format!(
                "INSERT INTO {table} ({names}) SELECT {} FROM {} LEFT JOIN {done_table} r FORCE INDEX (PRIMARY) ON {} WHERE r.id \
                 IS NULL {}",
                self.rows.values(&value),
                self.source(),
                self.rows.condition(&value),
                keep(table)
            ),
            Action::FinishBroadcasts => {
                let columns = stored(broadcast_done::Column::iter());
                let insert = insert_into(broadcast_done::Entity, '`');
                format!("{insert} SELECT {columns} FROM {} {}", self.join(index), keep(done_table))
            }
        }
    }

    pub(super) fn look_up(&self, lookup: Lookup, is_galera: bool) -> String {
        let join = self.join(self.rows.index);
        let select = format!("SELECT w.n, {} FROM {join}", lookup.columns());
        match lookup {
            Lookup::Load => select,
            Lookup::Revisions | Lookup::LockActors { wait: true } => select + " FOR UPDATE",
            Lookup::LockActors { wait: false } => select + " FOR UPDATE SKIP LOCKED",
            // InnoDB's writes always see the newest rows, so the lock is enough.
            Lookup::RewriteActors => "DO 0".to_owned(),
            Lookup::SlotsShared => select + " LOCK IN SHARE MODE",
            Lookup::FencesShared if !is_galera => select + " LOCK IN SHARE MODE",
            // A plain lock is local to one server. An update reaches the other servers: Galera checks it for conflicts on
            // every member, and a semisynchronous primary waits for it to replicate.
            Lookup::FencesShared | Lookup::FencesExclusive => {
                format!("UPDATE {join} SET r.writes = r.writes + 1; {select} FOR UPDATE")
            }
            Lookup::FindPacks => select + " AND (r.wide = 1 OR r.until_ms <= w.c1)",
        }
    }
}

/// The contents are fetched with a conditional subquery. InnoDB reads every blob that the outer query names, even if the
/// row's result does not use it.
pub(super) fn range_read(read: RangeRead, cells: &[Cell<'_>]) -> String {
    const ENTRIES: &str = "index_entry e FORCE INDEX (PRIMARY)";
    match read {
        RangeRead::Scan { by, descending } => scanned(by, &scan_range(by, descending)),
        RangeRead::Entries { by, descending } => lookup::entries(ENTRIES, by, descending),
        RangeRead::Count { by } => lookup::count(ENTRIES, by),
        RangeRead::Get => {
            let keys =
                Vec::from_iter(read.split(cells).1.iter().map(|it| Literal(*it).to_string()));
            scanned(
                ScanBy::Actors,
                &format!("a.key IN ({}) ORDER BY a.key LIMIT $1", keys.join(", ")),
            )
        }
        RangeRead::Log { descending } => format!(
            "SELECT l.data_bytes, l.position, l.appended_at, CASE WHEN l.data_bytes <= $2 THEN (SELECT r.data FROM \
             log_entry r FORCE INDEX (PRIMARY) WHERE r.system = l.system AND r.type = l.type AND r.key = l.key AND \
             r.position = l.position) END FROM log_entry l FORCE INDEX (PRIMARY) WHERE {}",
            log_range(descending)
        ),
    }
}

fn scanned(by: ScanBy, end: &str) -> String {
    const SIZE: &str = "coalesce(a.state_bytes, 0) + length(a.tags)";
    let source = match by {
        ScanBy::Actors => "x'' FROM actors a FORCE INDEX (PRIMARY)",
        ScanBy::Values | ScanBy::Keys => {
            "e.value FROM index_entry e FORCE INDEX (PRIMARY) STRAIGHT_JOIN actors a FORCE INDEX (PRIMARY) ON a.key = e.key"
        }
    };
    format!(
        "SELECT {SIZE}, a.key, a.revision, a.content_type, a.type_url, CASE WHEN {SIZE} <= $2 THEN a.tags END, CASE WHEN \
         {SIZE} <= $2 THEN (SELECT r.state FROM actors r FORCE INDEX (PRIMARY) WHERE r.system = a.system AND r.type = \
         a.type AND r.key = a.key) END, a.updated_at, {source} WHERE a.system = $3 AND a.type = $4 AND a.deleted <> \
         a.revision + 1 AND {end}"
    )
}

#[cfg(test)]
mod tests {
    use callboard_migrations::entities::index_entry;

    use super::*;

    #[test]
    fn values_are_inlined_only_as_digits() {
        let cells = [Cell::Text("'\\"), Cell::Text("$1?"), Cell::Number(-1)];
        assert_eq!(inline("?, ?, $3, $1", &cells), "x'275c', x'24313f', -1, x'275c'");
    }

    #[test]
    fn a_large_row_gets_its_own_statement() {
        let large = vec![0; BYTES_MAX + 1];
        let values: [&[u8]; 4] = [b"a", b"b", &large, b"c"];
        let rows =
            Rows::of(index_entry::Entity, &values).value(index_entry::Column::Value, |it| it);
        assert_eq!(chunks(&rows.rows), [0..2, 2..3, 3..4]);
    }
}
