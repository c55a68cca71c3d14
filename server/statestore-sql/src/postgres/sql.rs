//! The tuned statements for PostgreSQL. Each column is passed as an array and expanded with `unnest`, so a statement has
//! the same text for any number of rows, and is prepared once per connection.
//!
//! Many tables are often empty. For a join, the planner would assume that such a table stays tiny, and compare every stored
//! row with every requested row. A lateral subquery with `OFFSET 0` forces one index lookup per row instead. The statement
//! then finds the row again by its `ctid`, which is safe because the row is locked or belongs to the node's own shard.

use callboard_migrations::{Engine, entities::broadcast_done, spill_table};
use sea_orm::{EntityName as _, Iterable as _};

use crate::{
    queries::ScanBy,
    rows::{Action, Rows, insert_into, stored},
    shared::lookup::{self, Lookup, RangeRead, log_range, scan_range},
};

/// The version of a stored row: the id of the transaction that last wrote it.
pub(super) const VERSION: &str = "xmin::text::int8";

fn value(position: usize) -> String {
    format!("w.c{position}")
}

/// Builds the SQL for one set of rows, which it names `w`.
pub(super) struct Sql<'a> {
    pub(super) rows: &'a Rows<'a>,
    /// The number of parameters before those of the rows.
    pub(super) offset: usize,
    /// A condition without which there are no rows.
    pub(super) guard: Option<&'a str>,
    /// False for CockroachDB and YugabyteDB, which have no `ctid`, and wherever rows may change concurrently.
    pub(super) by_ctid: bool,
}

impl<'a> Sql<'a> {
    pub(super) fn new(rows: &'a Rows<'a>, by_ctid: bool) -> Self {
        Self { rows, offset: 0, guard: None, by_ctid }
    }

    fn arrays(&self) -> String {
        format!("unnest({})", self.rows.values(&|at| format!("${}", self.offset + at)))
    }

    fn source(&self) -> String {
        let names = self.rows.values(&|at| format!("c{at}"));
        match self.guard {
            Some(guard) => format!("(SELECT * FROM {} WHERE {guard}) AS w({names})", self.arrays()),
            None => format!("{} AS w({names})", self.arrays()),
        }
    }

    /// Like `source`, with the row number `n`.
    fn numbered(&self) -> String {
        let names = self.rows.values(&|at| format!("c{at}"));
        format!("{} WITH ORDINALITY AS w({names}, n)", self.arrays())
    }

    /// Returns the number of rows.
    pub(super) fn count(&self) -> String {
        format!("cardinality(${})", self.offset + 1)
    }

    /// Returns a FROM list that pairs each row with some columns of its stored rows `r`. `end` follows the condition.
    pub(super) fn each_stored(&self, columns: &str, end: &str) -> String {
        let condition = self.rows.condition(&value);
        let table = self.rows.table;
        format!(
            "{}, LATERAL (SELECT {columns} FROM {table} AS r WHERE {condition} {end}) AS r",
            self.source()
        )
    }

    pub(super) fn write(&self, action: Action) -> String {
        let table = self.rows.table;
        let done_table = broadcast_done::Entity.table_name();
        let condition = self.rows.condition(&value);
        let insert =
            format!("INSERT INTO {table} ({}) SELECT * FROM {}", self.rows.names(), self.source());
        match action {
            Action::Insert | Action::Append => insert,
            Action::InsertMissing => insert + " ON CONFLICT DO NOTHING",
            Action::CreateActors => format!(
                "{insert} ON CONFLICT (system, type, key) DO UPDATE SET {} WHERE {table}.revision = 0",
                self.rows.assignments(&|name, _| format!("{name} = excluded.{name}"))
            ),
            Action::Update | Action::Tombstone => self.update(false),
            Action::Delete if self.by_ctid => format!(
                "DELETE FROM {table} WHERE ctid = ANY(ARRAY(SELECT r.ctid FROM {}))",
                self.each_stored("r.ctid", "OFFSET 0")
            ),
            Action::Delete => {
                format!("DELETE FROM {table} AS r USING {} WHERE {condition}", self.source())
            }
            Action::RecordBroadcasts => format!(
                "{insert} WHERE NOT EXISTS (SELECT 1 FROM {done_table} AS r WHERE {condition} OFFSET 0) ON CONFLICT DO NOTHING"
            ),
            Action::FinishBroadcasts => format!(
                "{} SELECT r.* FROM {} ON CONFLICT DO NOTHING",
                insert_into(broadcast_done::Entity, '"'),
                self.each_stored(&stored(broadcast_done::Column::iter()), "OFFSET 0")
            ),
        }
    }

    /// With `skips_rewritten`, an update by `ctid` skips a row that was rewritten after the statement began.
    pub(super) fn update(&self, skips_rewritten: bool) -> String {
        let table = self.rows.table;
        let assignments = self.rows.assignments(&|name, at| format!("{name} = {}", value(at)));
        if !self.by_ctid {
            let condition = self.rows.condition(&value) + &self.rows.checks("r", &value);
            return format!(
                "UPDATE {table} AS r SET {assignments} FROM {} WHERE {condition}",
                self.source()
            );
        }
        let (found, same_version) = match skips_rewritten {
            true => ("r.ctid, r.xmin", " AND t.xmin = r.xmin"),
            false => ("r.ctid", ""),
        };
        format!(
            "UPDATE {table} AS t SET {assignments} FROM {} WHERE t.ctid = r.ctid{same_version}{}",
            self.each_stored(found, "OFFSET 0"),
            self.rows.checks("t", &value)
        )
    }

    pub(super) fn look_up(&self, lookup: Lookup, engine: Engine) -> String {
        let table = self.rows.table;
        let source = self.numbered();
        let condition = self.rows.condition(&value);
        let columns = lookup.columns();
        let join = format!("{source} JOIN {table} AS r ON {condition}");
        let select = format!("SELECT w.n, {columns} FROM {join}");
        // YugabyteDB optimises updates that change no value, so they cannot be relied on to cause a conflict.
        let (rewrite_fence, rewrite_actor) = match engine {
            Engine::Yugabyte => ("writes = r.writes + 1", "prev_revision = r.prev_revision + 1"),
            _ => ("epoch = r.epoch", "revision = r.revision"),
        };
        let rewrite_fences = |rows: &str| {
            format!(
                "UPDATE {table} AS r SET {rewrite_fence} FROM {rows} WHERE {condition} RETURNING w.n, {columns}"
            )
        };
        let in_key_order = "ORDER BY r.system, r.type, r.shard";
        let actor = one_actor("w.c1", "w.c2", "w.c3", engine);
        match lookup {
            Lookup::Load | Lookup::Revisions => select,
            Lookup::LockActors { wait } => format!(
                "SELECT w.n, {columns} FROM {source}, LATERAL (SELECT a.* {actor} FOR UPDATE{}) AS r",
                if wait { "" } else { " SKIP LOCKED" }
            ),
            Lookup::RewriteActors if self.by_ctid => format!(
                "UPDATE {table} SET revision = revision WHERE ctid = ANY(ARRAY(SELECT (SELECT a.ctid {actor}) FROM {source}))"
            ),
            Lookup::RewriteActors => {
                format!("UPDATE {table} AS r SET {rewrite_actor} FROM {source} WHERE {condition}")
            }
            // Above the READ COMMITTED level, a transaction that waited for a plain lock would continue with its old
            // snapshot, and miss the lock holder's writes. An update causes a serialization conflict instead.
            Lookup::FencesShared | Lookup::FencesExclusive if !self.by_ctid => {
                rewrite_fences(&source)
            }
            Lookup::FencesShared => {
                format!(
                    "SELECT w.n, {columns}, r.{VERSION} FROM {join} {in_key_order} FOR SHARE OF r"
                )
            }
            // The rows are locked first, because UPDATE alone would lock them in no particular order.
            Lookup::FencesExclusive => format!(
                "WITH locked AS MATERIALIZED (SELECT w.* FROM {join} {in_key_order} FOR UPDATE OF r) {}, r.{VERSION}",
                rewrite_fences("locked AS w")
            ),
            // CockroachDB ignores shared locks. Without the lock, a commit can add a pack to a table that is being emptied,
            // but only an expired one. A later pack first raises the table's bound, which conflicts with the expiry.
            Lookup::SlotsShared if engine == Engine::Cockroach => select,
            Lookup::SlotsShared => format!("{select} ORDER BY r.slot FOR KEY SHARE OF r"),
            // Narrow packs need only a short index range. An actor has few wide packs.
            Lookup::FindPacks => {
                format!(
                    "{select} AND r.wide = 0 AND r.until_ms <= w.c1 UNION ALL {select} AND r.wide = 1"
                )
            }
        }
    }
}

/// Returns the end of a subquery that looks up one actor. It asks for an ordered range, which only the primary key provides.
/// With an equality, a plan that was made for an empty table could read all of `actors_shard` for each row.
fn one_actor(system: &str, actor_type: &str, key: &str, engine: Engine) -> String {
    if engine == Engine::Cockroach {
        // CockroachDB rewrites the subquery as a join, for which a lookup of the whole key is the best plan.
        return format!(
            "FROM actors a WHERE a.system = {system} AND a.type = {actor_type} AND a.key = {key}"
        );
    }
    format!(
        "FROM actors a WHERE a.system = {system} AND a.type = {actor_type} AND a.key BETWEEN {key} AND {key} ORDER BY \
         a.key LIMIT 1"
    )
}

pub(super) fn range_read(read: RangeRead, engine: Engine) -> String {
    match read {
        RangeRead::Scan { by, descending } => scan(by, descending, engine),
        RangeRead::Entries { by, descending } => lookup::entries("index_entry e", by, descending),
        RangeRead::Count { by } => lookup::count("index_entry e", by),
        RangeRead::Get => {
            let actor = one_actor("$3", "$4", "e.key", engine);
            let keys = "unnest($5) WITH ORDINALITY AS e(key, n)";
            scanned(
                &format!("''::bytea FROM {keys}, LATERAL (SELECT * {actor}) AS a WHERE"),
                "true ORDER BY e.n LIMIT $1",
            )
        }
        RangeRead::Log { descending } => format!(
            "SELECT l.data_bytes, l.position, l.appended_at, CASE WHEN l.data_bytes <= $2 THEN l.data END FROM log_entry l \
             WHERE {}",
            log_range(descending)
        ),
    }
}

fn scan(by: ScanBy, descending: bool, engine: Engine) -> String {
    let source = match by {
        ScanBy::Actors => "''::bytea FROM actors a WHERE a.system = $3 AND a.type = $4 AND".into(),
        ScanBy::Values | ScanBy::Keys => format!(
            "e.value FROM index_entry e, LATERAL (SELECT * {}) AS a WHERE",
            one_actor("$3", "$4", "e.key", engine)
        ),
    };
    scanned(&source, &scan_range(by, descending))
}

/// `source` is the text from the entry's value to the first condition, and `end` the text after that.
fn scanned(source: &str, end: &str) -> String {
    const SIZE: &str = "(coalesce(octet_length(a.state), 0) + octet_length(a.tags))::int8";
    format!(
        "SELECT {SIZE}, a.key, a.revision, a.content_type, a.type_url, CASE WHEN {SIZE} <= $2 THEN a.tags END, CASE WHEN \
         {SIZE} <= $2 THEN a.state END, a.updated_at, {source} a.deleted <> a.revision + 1 AND {end}"
    )
}

/// Deletes up to `limit` packs that end before a time, and returns the count.
pub(super) fn delete_packs(slot: usize, before: i64, limit: i64) -> String {
    let table = spill_table(slot);
    format!(
        "WITH gone AS (DELETE FROM {table} WHERE (key_hash, wide, until_ms) IN (SELECT key_hash, wide, until_ms \
         FROM {table} WHERE until_ms < {before} LIMIT {limit}) RETURNING 1) SELECT 'count', count(*) FROM gone"
    )
}

/// Truncates a spill table. The lock timeout is short, so that a long reader such as a backup does not cause all other
/// statements to queue behind the TRUNCATE.
pub(super) fn truncate(slot: usize) -> String {
    format!("SET LOCAL lock_timeout = '50ms'; TRUNCATE {}", spill_table(slot))
}
