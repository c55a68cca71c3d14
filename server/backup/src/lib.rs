//! Backups in object storage or in a directory. This is the only crate that uses `object_store`. It handles database pages
//! and cluster metadata as bytes, and depends on neither the store nor the control plane.
//!
//! * [`Bucket`] is a backup's location.
//! * [`continuous`] uploads the changed pages of a SQLite database as a log of numbered *segments*, and [`Replay`] rebuilds
//!   the database from them. `format` and [`Archive`] define how the segments are encoded and named.
//! * [`full`] keeps the scheduled full backups of a cluster.
//! * [`Catalog`] lists both kinds, and chooses the one that holds a given time.
//!
//! `server/decisions/backups.md` gives the reasons for the design.

mod archive;
mod bucket;
mod catalog;
pub mod continuous;
mod error;
mod format;
pub mod full;
mod local;
mod location;
mod metric_names;
mod page_hashes;
mod replay;
mod time;

pub use archive::Archive;
pub use bucket::Bucket;
pub use catalog::{Catalog, Choice};
pub use error::Error;
pub use local::LocalState;
pub use location::Location;
pub use metric_names::{FAILURES_TOTAL, describe_metrics};
pub use replay::{Replay, Replayed};
pub use time::{Moment, Period, parse_time, show_time};
