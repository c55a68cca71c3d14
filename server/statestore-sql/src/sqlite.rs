//! The SQLite backend, which runs inside a single node's process and stores its files in the data directory.
//!
//! It has one writer (`writer.rs`), two readers (`reader.rs`) and a checkpointer (`checkpoint.rs`). Each is a thread that
//! calls SQLite synchronously on its own connection (`connection.rs`). Only migrations and dumps use sqlx, which links the
//! same SQLite library. Queries open further connections on demand (`query_reader.rs`).
//!
//! The data directory is locked (`data_dir.rs`), and commits check the writer epoch and the shard fences. Weak durability
//! settings are rejected, and the settings in effect are read back (`connect.rs`).

mod checkpoint;
mod classify;
mod connect;
mod connection;
mod data_dir;
mod executor;
mod inspect;
mod options;
mod pages;
mod query_reader;
mod reader;
mod sql;
mod thread;
mod writer;

pub use connect::vacuum;
pub use inspect::{check_integrity, check_usable};
pub use options::SqliteOptions;
pub(crate) use pages::CaptureRequest;
pub use pages::{capture_pages, open_count};
pub(crate) use thread::start;
