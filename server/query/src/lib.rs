//! The query engine: index entries, the query language, and the changes that projections receive. It uses no I/O, clock
//! or async. `docs/query-language.md` specifies the behaviour.
//!
//! | Step | Modules |
//! |---|---|
//! | Read fields of JSON and protobuf states | `field`, `document`, `json`, `wire`, `value` |
//! | Compute a commit's index entries | `table`, `index` |
//! | Parse a query and its argument | `syntax`, `query`, `request`, `parameters` |
//! | Resolve it and choose an index | `bind`, `filter`, `like`, `plan` |
//! | Compute and encode a page | `execution`, `cursor`, `reply`, `convert`, `page` |
//! | Encode a change for a projection | `change` |

mod bind;
mod change;
mod convert;
mod cursor;
mod document;
mod error;
mod execution;
mod field;
mod filter;
mod index;
mod json;
mod like;
mod page;
mod parameters;
mod plan;
mod query;
mod reply;
mod request;
mod syntax;
mod table;
mod value;
mod wire;

pub use change::ChangeFormat;
pub use document::Document;
pub use execution::{Execution, Read};
pub use field::StateSchema;
pub use index::{Entry, layout::index_layouts};
pub use page::{Encoded, Page};
pub use plan::Interest;
pub use query::Query;
pub use request::Request;
pub use table::Table;
