//! The tables and columns that a dump contains. Data that is specific to one database, or to one process that opened
//! it, is left out. So are index entries, because a restore rebuilds all indexes.

use callboard_migrations::{
    SCHEMA_VERSION,
    tables::{
        Actors, Broadcast, BroadcastDone, DeadLetter, History, Inbox, LogEntry, LogTrim, Outbox,
        SPILL_TABLES, ShardFence, Spill, SpillSlot, spill_table,
    },
};
use sea_orm::sea_query::{Alias, DynIden, IntoIden};

const _: () = assert!(
    SCHEMA_VERSION == 3,
    "add the new migration's tables and columns here, or backups will omit them"
);

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Number,
    /// A name or key: bytes in MySQL, and text elsewhere.
    Name,
    /// Text that a host supplied: text in SQLite, and bytes elsewhere.
    UntrustedText,
    Blob,
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) name: DynIden,
    pub(super) columns: Vec<(DynIden, Kind)>,
}

impl Table {
    /// Returns true for `spill_slot`, the metadata of the spill tables. It may have rows even in an empty store.
    pub(super) fn is_slots(&self) -> bool {
        self.name == SpillSlot::Table.into_iden()
    }
}

macro_rules! table {
    ($of:ident; $($kind:ident: $($column:ident)+;)+) => {
        table!($of::Table => $of; $($kind: $($column)+;)+)
    };
    ($name:expr => $of:ident; $($kind:ident: $($column:ident)+;)+) => {
        Table {
            name: $name.into_iden(),
            columns: vec![$($(($of::$column.into_iden(), Kind::$kind)),+),+],
        }
    };
}

pub(super) fn spills() -> impl Iterator<Item = Table> {
    (0..SPILL_TABLES).map(|slot| {
        table!(Alias::new(spill_table(slot)) => Spill;
            Name: System Type Key; Number: KeyHash Wide UntilMs FromMs; Blob: Data;)
    })
}

pub(super) fn all() -> Vec<Table> {
    let others = [
        table!(SpillSlot; Number: Slot HoldsUntil;),
        table!(ShardFence; Name: System Type; Number: Shard Epoch Node LowWater;),
        table!(Actors; Name: System Type Key; Number: Shard Revision UpdatedAt SpilledUntil Deleted;
            UntrustedText: ContentType TypeUrl; Blob: Tags Outcomes State;),
        table!(History; Name: System Type Key; Number: Revision SettledAt;
            UntrustedText: ContentType TypeUrl; Blob: Tags State;),
        table!(Inbox; Name: System Type Key; Number: Shard Sequence; Blob: Call;),
        table!(Outbox; Name: System Type Key; Number: Shard Sequence DueAt; Blob: Item;),
        table!(DeadLetter; Name: Id System Type Key; Number: DiedAt; Blob: Letter;),
        table!(Broadcast; Name: System Type Id Cursor; Number: Shard Sequence CameAt; Blob: Item;),
        table!(BroadcastDone; Name: System Type Id; Number: Shard CameAt;),
        table!(LogEntry; Name: System Type Key; Number: Position AppendedAt DataBytes; Blob: Data;),
        table!(LogTrim; Name: System Type Key; Number: StartPosition EndPosition;),
    ];
    spills().chain(others).collect()
}
