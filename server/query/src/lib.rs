//! The query engine: index entries, the query language, and the changes that projections receive. It uses no I/O, clock
//! or async. `docs/query-language.md` specifies the behaviour.
//!
//! | Step | Modules |
//! |---|---|
//! | Read fields of JSON and protobuf states | `field`, `document`, `row`, `json`, `wire`, `value` |
//! | Split text into words, and search it | `text` |
//! | Compute a commit's index entries | `table`, `index` |
//! | Parse a query and its argument | `syntax`, `query`, `request`, `parameters` |
//! | Resolve it and choose an index | `bind`, `filter`, `like`, `clock`, `plan` |
//! | Compute and encode a page | `execution`, `cursor`, `reply`, `convert`, `page` |
//! | Encode a change for a projection | `change` |

mod bind;
mod change;
mod clock;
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
mod row;
mod syntax;
mod table;
mod text;
mod value;
mod wire;

pub use change::ChangeFormat;
pub use document::Document;
pub use execution::{Answer, Execution, Read, Span};
pub use field::StateSchema;
pub use index::{
    Entry,
    layout::{index_layouts, is_new_layout, next_index_layouts},
};
pub use page::{Encoded, Page};
pub use plan::Interest;
pub use query::Query;
pub use request::Request;
pub use table::Table;
