//! Backups in object storage.
