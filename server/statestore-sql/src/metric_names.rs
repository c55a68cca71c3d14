//! The names of the store's metrics.

/// Requests that the store rejected, labelled by `request`: `read` or `write`.
pub(crate) const REJECTED_TOTAL: &str = "callboard_store_rejected_total";
/// The duration of one commit transaction in the database.
pub(crate) const COMMIT_SECONDS: &str = "callboard_store_commit_seconds";
/// Items written by commit transactions: actors, accepted calls and completed deliveries.
pub(crate) const COMMIT_ITEMS_TOTAL: &str = "callboard_store_commit_items_total";
/// The number of times that a spill table was emptied because its outcomes had expired.
pub(crate) const SPILL_TABLES_EMPTIED_TOTAL: &str = "callboard_store_spill_tables_emptied_total";
/// SQLite: the size of the write-ahead log.
pub(crate) const LOG_BYTES: &str = "callboard_store_log_bytes";
/// SQLite: unused space in the database file.
pub(crate) const FREE_BYTES: &str = "callboard_store_free_bytes";
/// The number of times that the store switched to another database host.
pub(crate) const HOST_CHANGES_TOTAL: &str = "callboard_store_host_changes_total";
/// Transactions that were retried after a conflict.
pub(crate) const CONFLICTS_TOTAL: &str = "callboard_store_conflicts_total";
/// Commits whose status had to be looked up because their response was lost.
pub(crate) const LOOKED_UP_TOTAL: &str = "callboard_store_commits_looked_up_total";
