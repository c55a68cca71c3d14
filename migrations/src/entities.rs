//! The tables of the store, as sea-orm entities. The migrations, the store's statements and backups all take their tables
//! and columns from here. [`Kind`](crate::Kind) says how each field type is stored in each database.
//!
//! The order of the fields is the order of the columns, and of the primary key. Times are Unix milliseconds. `system`,
//! `type`, `key` and `shard` identify an actor or a shard, and have these names in every table.
//!
//! Never change a released field. A new field needs a new migration, and the migration that creates its table must leave the
//! field out.

#![expect(missing_docs, reason = "the module's documentation describes the common columns")]

/// Declares what sea-orm requires of an entity besides its model.
macro_rules! without_relations {
    () => {
        use sea_orm::entity::prelude::*;

        #[derive(Clone, Copy, Debug, EnumIter, DeriveRelation)]
        pub enum Relation {}

        impl ActiveModelBehavior for ActiveModel {}
    };
}

/// One row per actor. The large columns come last, so that a revision check does not have to read past them.
pub mod actors {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "actors")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub key: String,
        pub shard: i64,
        /// The number of committed turns.
        pub revision: i64,
        /// Normally 0. The statements of earlier releases use it, so it stays for rollbacks. On YugabyteDB, an index
        /// backfill increments it in order to conflict with concurrent commits.
        #[sea_orm(default_value = 0)]
        pub prev_revision: i64,
        pub updated_at: i64,
        /// See `ActorRecord::spilled_until`.
        pub spilled_until: i64,
        /// The state's media type, or null if there is no state.
        #[sea_orm(column_type = "Text")]
        pub content_type: Option<String>,
        /// The full name of the state's protobuf message, or empty.
        #[sea_orm(column_type = "Text")]
        pub type_url: String,
        pub tags: Vec<u8>,
        pub outcomes: Vec<u8>,
        pub state: Option<Vec<u8>>,
        /// The revision at which the actor was deleted, plus one, or 0 if it was never deleted.
        ///
        /// The actor counts as deleted only while this equals `revision + 1`. A later turn increments the revision, and so
        /// recreates the actor without writing this column. This works even in a release that does not know the column.
        #[sea_orm(default_value = 0)]
        pub deleted: i64,
    }
}

/// Accepted calls.
pub mod inbox {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "inbox")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub shard: i64,
        #[sea_orm(primary_key)]
        pub sequence: i64,
        pub key: String,
        pub call: Vec<u8>,
    }
}

/// Side effects that have not been delivered yet, under the names of their source actor.
pub mod outbox {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "outbox")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub shard: i64,
        #[sea_orm(primary_key)]
        pub sequence: i64,
        /// The due time, or 0 for immediately.
        pub due_at: i64,
        pub key: String,
        pub item: Vec<u8>,
    }
}

/// Calls and messages that could not be delivered, under the names of their source actor.
pub mod dead_letter {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "dead_letter")]
    pub struct Model {
        #[sea_orm(primary_key, auto_increment = false)]
        pub id: String,
        pub system: String,
        pub r#type: String,
        pub key: String,
        /// The time of the final failure.
        pub died_at: i64,
        /// The encoded call and the reason for its failure.
        pub letter: Vec<u8>,
    }
}

/// Messages that shards deliver to their subscribers.
pub mod broadcast {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "broadcast")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub shard: i64,
        #[sea_orm(primary_key)]
        pub id: String,
        /// The message's position in the shard's delivery order.
        pub sequence: i64,
        /// The arrival time.
        pub came_at: i64,
        /// The key of the last subscriber that has received the message.
        pub cursor: String,
        pub item: Vec<u8>,
    }
}

/// The ids of messages that all of a shard's subscribers have received, kept for deduplication.
pub mod broadcast_done {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "broadcast_done")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub shard: i64,
        #[sea_orm(primary_key)]
        pub id: String,
        pub came_at: i64,
    }
}

/// Past states of actors.
pub mod history {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "history")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub key: String,
        #[sea_orm(primary_key)]
        pub revision: i64,
        /// The time at which the turn's result was applied.
        pub settled_at: i64,
        #[sea_orm(column_type = "Text")]
        pub content_type: Option<String>,
        #[sea_orm(column_type = "Text")]
        pub type_url: String,
        pub tags: Vec<u8>,
        pub state: Option<Vec<u8>>,
    }
}

/// The entries of all indexes on actor state.
pub mod index_entry {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "index_entry")]
    pub struct Model {
        /// The cluster metadata maps this id to a type.
        #[sea_orm(primary_key)]
        pub index_id: i64,
        /// The encoded fields. A scan bound can be slightly longer than the longest value, and must fit too.
        #[sea_orm(primary_key, column_type = "VarBinary(StringLen::N(1280))")]
        pub value: Vec<u8>,
        #[sea_orm(primary_key)]
        pub key: String,
    }
}

/// The entries of the actors' logs.
pub mod log_entry {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "log_entry")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub key: String,
        #[sea_orm(primary_key)]
        pub position: i64,
        pub appended_at: i64,
        /// The size of `data`.
        pub data_bytes: i64,
        pub data: Vec<u8>,
    }
}

/// Ranges of logs that were too long to delete in a commit. Reads skip them, and expiry deletes them.
pub mod log_trim {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "log_trim")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub key: String,
        /// The first position that is not deleted yet.
        pub start_position: i64,
        /// The first position to keep.
        #[sea_orm(primary_key)]
        pub end_position: i64,
    }
}

/// The model of every [spill table](crate::spill_table). A row is a *pack*: a group of one actor's older outcomes that were
/// moved out of the actor's row.
pub mod spill {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "spill")]
    pub struct Model {
        /// An increasing id, which puts new rows at the end. PostgreSQL appends rows anyway, and has no such column.
        #[sea_orm(primary_key)]
        pub id: i64,
        /// A hash of the actor's key. It only narrows the search; lookups also compare the full key.
        pub key_hash: i64,
        /// 1 if the pack spans a long time range, which makes lookups search it differently; see `ring.rs` in the SQL store.
        pub wide: i64,
        /// The creation time of the pack's newest call.
        pub until_ms: i64,
        /// The creation time of the pack's oldest call.
        pub from_ms: i64,
        pub system: String,
        pub r#type: String,
        pub key: String,
        pub data: Vec<u8>,
    }
}

/// One row per spill table, with an upper bound on the creation times of the calls in that table.
pub mod spill_slot {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "spill_slot")]
    pub struct Model {
        /// The number of the spill table.
        #[sea_orm(primary_key, auto_increment = false)]
        pub slot: i64,
        /// Every pack in the table ends before this time. It is 0 if the table is empty.
        pub holds_until: i64,
    }
}

/// The owner and epoch of each shard.
pub mod shard_fence {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "shard_fence")]
    pub struct Model {
        #[sea_orm(primary_key)]
        pub system: String,
        #[sea_orm(primary_key)]
        pub r#type: String,
        #[sea_orm(primary_key)]
        pub shard: i64,
        /// The fencing token.
        pub epoch: i64,
        pub node: i64,
        /// The low-water mark. Outcomes of calls created before it may have been deleted.
        pub low_water: i64,
        /// A counter that exists only in MariaDB, MySQL and YugabyteDB. Replication carries writes but not locks, so a
        /// transaction increments this counter when its lock on the row must also take effect on other servers.
        #[sea_orm(default_value = 0)]
        pub writes: i64,
    }
}

/// A single row that identifies the process that may write. It exists only in SQLite.
pub mod writer_epoch {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "writer_epoch")]
    pub struct Model {
        /// Always 1.
        #[sea_orm(primary_key, auto_increment = false)]
        pub id: i64,
        /// Incremented each time the store is opened.
        pub epoch: i64,
    }
}

/// Metadata about the database itself, as pairs of name and value.
pub mod store_meta {
    without_relations!();

    #[derive(Clone, Debug, DeriveEntityModel)]
    #[sea_orm(table_name = "store_meta")]
    pub struct Model {
        #[sea_orm(primary_key, auto_increment = false)]
        pub name: String,
        #[sea_orm(column_type = "String(StringLen::Max)")]
        pub value: String,
    }
}
