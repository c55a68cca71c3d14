//! The names of what the store counts.

/// What the store did not take, by `request`: `read` or `write`.
pub(crate) const REJECTED_TOTAL: &str = "callboard_store_rejected_total";
/// How long the database took for one commit transaction.
pub(crate) const COMMIT_SECONDS: &str = "callboard_store_commit_seconds";
/// Items that commit transactions wrote: actors, accepted calls, ends of deliveries.
pub(crate) const COMMIT_ITEMS_TOTAL: &str = "callboard_store_commit_items_total";
/// Tables of expired outcomes that were emptied.
pub(crate) const SPILL_TABLES_EMPTIED_TOTAL: &str = "callboard_store_spill_tables_emptied_total";
/// SQLite: the size of the write-ahead log.
pub(crate) const LOG_BYTES: &str = "callboard_store_log_bytes";
/// SQLite: space in the file that holds nothing.
pub(crate) const FREE_BYTES: &str = "callboard_store_free_bytes";
/// Times that another host of the database was taken into use.
pub(crate) const HOST_CHANGES_TOTAL: &str = "callboard_store_host_changes_total";
/// Transactions that were run again because they conflicted with another.
pub(crate) const CONFLICTS_TOTAL: &str = "callboard_store_conflicts_total";
/// Commits whose answer was lost, and whose fate was looked up.
pub(crate) const LOOKED_UP_TOTAL: &str = "callboard_store_commits_looked_up_total";
