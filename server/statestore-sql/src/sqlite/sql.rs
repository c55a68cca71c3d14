//! The tuned SQLite statements.
//!
//! A statement writes or looks up one row, and runs once per row. Running it again is only a function call. A statement
//! that writes several rows would be slower, because SQLite copies each page that it changes to a statement journal.

use callboard_migrations::entities::broadcast_done;
use sea_orm::{EntityName as _, Iterable as _};

use crate::{
    queries::ScanBy,
    rows::{Action, Rows, Write, insert_into, stored},
};

fn parameter(position: usize) -> String {
    format!("?{position}")
}

pub(super) fn write(Write { action, rows }: &Write<'_>) -> String {
    let table = rows.table;
    let done_table = broadcast_done::Entity.table_name();
    let insert = || format!("INSERT INTO {table} ({})", rows.names());
    let insert_values = || format!("{} VALUES ({})", insert(), rows.values(&parameter));
    let update = |more: &str| {
        let assignments = rows.assignments(&|name, at| format!("{name} = ?{at}"));
        let condition = rows.condition(&parameter) + &rows.checks("r", &parameter);
        format!("UPDATE {table} AS r SET {assignments}{more} WHERE {condition}")
    };
    match action {
        Action::Insert => insert_values(),
        Action::InsertMissing | Action::Append => insert_values() + " ON CONFLICT DO NOTHING",
        Action::CreateActors => {
            let assignments = rows.assignments(&|name, _| format!("{name} = excluded.{name}"));
            format!(
                "{} ON CONFLICT DO UPDATE SET {assignments} WHERE revision = 0",
                insert_values()
            )
        }
        Action::Update => update(""),
        // Removing a state can leave pages nearly empty, and SQLite merges such pages only when a row is deleted.
        // Assigning the rowid to itself makes SQLite delete and reinsert the row.
        Action::Tombstone => update(", rowid = rowid"),
        Action::Delete => format!("DELETE FROM {table} AS r WHERE {}", rows.condition(&parameter)),
        Action::RecordBroadcasts => format!(
            "{} SELECT {} WHERE NOT EXISTS (SELECT 1 FROM {done_table} AS r WHERE {}) ON CONFLICT DO NOTHING",
            insert(),
            rows.values(&parameter),
            rows.condition(&parameter)
        ),
        Action::FinishBroadcasts => {
            let select = look_up(&stored(broadcast_done::Column::iter()), rows);
            format!("{} {select} ON CONFLICT DO NOTHING", insert_into(broadcast_done::Entity, '"'))
        }
    }
}

/// Reads some columns of the stored row `r`.
pub(super) fn look_up(columns: &str, rows: &Rows<'_>) -> String {
    format!("SELECT {columns} FROM {} AS r WHERE {}", rows.table, rows.condition(&parameter))
}

/// Takes the rows of [`crate::writes::pack_search`]. Narrow and wide packs are separate ranges of the index.
pub(super) fn find_packs(rows: &Rows<'_>) -> String {
    let packs = look_up("r.data", rows);
    format!("{packs} AND r.wide = 0 AND r.until_ms <= ?1 UNION ALL {packs} AND r.wide = 1")
}

/// The columns of [`crate::columns::scanned`], except the entry's value.
const SCANNED: &str = "coalesce(octet_length(a.state), 0) + octet_length(a.tags), a.key, a.revision, a.content_type, \
    a.type_url, a.tags, a.state, a.updated_at";
const OF_TYPE: &str = "a.system = ?1 AND a.type = ?2 AND a.deleted <> a.revision + 1";

/// Parameters: system, type, from, to, and as far as the range has them, index id and value. CROSS JOIN fixes the order.
pub(super) fn scan(by: ScanBy, descending: bool) -> String {
    let source = match by {
        ScanBy::Actors => "x'' FROM actors a",
        _ => "e.value FROM index_entry e CROSS JOIN actors a ON a.key = e.key",
    };
    format!("SELECT {SCANNED}, {source} WHERE {OF_TYPE} AND {}", scan_range(by, descending))
}

/// Takes the parameters of [`scan`].
pub(super) fn entries(by: ScanBy, descending: bool) -> String {
    let range = scan_range(by, descending);
    format!("SELECT length(e.value), e.value, e.key FROM index_entry e WHERE {range}")
}

/// Takes the parameters of [`scan`], with the limit in place of the system.
pub(super) fn count(by: ScanBy) -> String {
    format!(
        "SELECT count(*) FROM (SELECT 1 FROM index_entry e WHERE {} LIMIT ?1)",
        scan_range(by, false)
    )
}

/// Parameters: system, type, key.
pub(super) fn get() -> String {
    format!("SELECT {SCANNED}, x'' FROM actors a WHERE {OF_TYPE} AND a.key = ?3")
}

fn scan_range(by: ScanBy, descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    match by {
        ScanBy::Actors => format!("a.key >= ?3 AND a.key < ?4 ORDER BY a.key {order}"),
        ScanBy::Values => format!(
            "e.index_id = ?5 AND e.value >= ?3 AND e.value < ?4 ORDER BY e.value {order}, e.key {order}"
        ),
        ScanBy::Keys => format!(
            "e.index_id = ?5 AND e.value = ?6 AND e.key >= ?3 AND e.key < ?4 ORDER BY e.key {order}"
        ),
    }
}

/// Parameters: system, type, key, after, before, earliest time.
pub(super) fn read_log(descending: bool) -> String {
    let order = if descending { "DESC" } else { "ASC" };
    format!(
        "SELECT data_bytes, position, appended_at, data FROM log_entry WHERE system = ?1 AND type = ?2 AND key = ?3 AND \
         position > max(?4, (SELECT coalesce(max(end_position), 0) - 1 FROM log_trim WHERE system = ?1 AND type = ?2 AND \
         key = ?3)) AND position < ?5 AND appended_at >= ?6 ORDER BY position {order}"
    )
}

#[cfg(test)]
mod tests;
