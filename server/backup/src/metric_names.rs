//! The names of this crate's metrics.

/// Objects and parts of objects that were sent to `backup.url`.
pub(crate) const UPLOADS_TOTAL: &str = "callboard_backup_uploads_total";
/// The bytes that were sent to `backup.url`.
pub(crate) const UPLOADED_BYTES_TOTAL: &str = "callboard_backup_uploaded_bytes_total";
/// Failed attempts to upload, check or expire the backup.
pub const FAILURES_TOTAL: &str = "callboard_backup_failures_total";
/// The memory and disk space of the changes that wait for their upload. `backup.spool` limits it.
pub(crate) const SPOOL_BYTES: &str = "callboard_backup_spool_bytes";

/// Registers the help texts of the metrics.
pub fn describe_metrics() {
    metrics::describe_counter!(UPLOADS_TOTAL, "Objects and parts that were sent to the backup");
    metrics::describe_counter!(UPLOADED_BYTES_TOTAL, "Bytes that were sent to the backup");
    metrics::describe_counter!(FAILURES_TOTAL, "Failed attempts of the backup");
    metrics::describe_gauge!(SPOOL_BYTES, "Changes that wait for their upload");
}
