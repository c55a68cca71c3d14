//! A page of a result, and the changes between two pages.

use bytes::Bytes;
use callboard_types::queries::Incomplete;
use similar::{Algorithm, DiffTag, capture_diff_slices};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    cursor::Position,
    document::{JSON, PROTOBUF},
    json,
    query::Query,
    reply::ROWS_BYTES_MAX,
};

/// An encoded reply or argument.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The media type of `data`.
    pub content_type: String,
    /// The full name of a protobuf message, or empty.
    pub type_url: String,
    /// The encoded value.
    pub data: Bytes,
}

impl Encoded {
    pub(crate) fn json(data: impl Into<Bytes>) -> Self {
        Self { content_type: JSON.to_owned(), type_url: String::new(), data: data.into() }
    }

    pub(crate) fn protobuf(message: &str, data: Vec<u8>) -> Self {
        Self { content_type: PROTOBUF.to_owned(), type_url: message.to_owned(), data: data.into() }
    }
}

/// One page of a result. Pages are equal if they have the same rows and continue at the same place.
#[derive(Clone, Debug)]
pub struct Page {
    pub(crate) query: Query,
    pub(crate) rows: Vec<Vec<u8>>,
    pub(crate) next: Option<Next>,
    pub(crate) partial: bool,
    pub(crate) incomplete: Option<Incomplete>,
    pub(crate) is_ad_hoc: bool,
    pub(crate) index_name: Option<String>,
    pub(crate) scanned: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Next {
    pub cursor: String,
    /// The cursor's index, fields and position. Unlike the cursor, they do not change with `:now`.
    pub identity: (Option<u64>, u64, Position),
}

impl PartialEq for Page {
    fn eq(&self, other: &Self) -> bool {
        let [next, other_next] =
            [self, other].map(|page| page.next.as_ref().map(|it| &it.identity));
        self.rows == other.rows
            && self.partial == other.partial
            && self.incomplete == other.incomplete
            && next == other_next
    }
}

impl Page {
    /// Marks a page that may be wrong, such as one of a projection that differs from its sources. This also sets
    /// `partial`, which is the one mark that every client and protobuf reply can show.
    #[must_use]
    pub fn marked(self, incomplete: Option<Incomplete>) -> Self {
        let incomplete = incomplete.or(self.incomplete);
        Self { partial: self.partial || incomplete.is_some(), incomplete, ..self }
    }

    /// Returns the page's mark.
    #[must_use]
    pub fn incomplete(&self) -> Option<Incomplete> {
        self.incomplete
    }

    /// Encodes the page as the query's reply.
    #[must_use]
    pub fn encode(&self) -> Encoded {
        if let Some(reply) = &self.query.output {
            return Encoded::protobuf(
                reply.name(),
                reply.encode(&self.rows, self.cursor(), self.partial),
            );
        }
        let mut rest = self.paging_json();
        if self.is_ad_hoc {
            let columns = serde_json::Value::from(self.query.columns());
            let index = serde_json::Value::from(self.index_name.as_deref());
            rest.push_str(&format!(",\"columns\":{columns},\"index\":{index}"));
        }
        Encoded::json(
            [b"{\"rows\":[", &self.rows.join(&b',')[..], b"],", rest.as_bytes(), b"}"].concat(),
        )
    }

    /// Encodes the splices that turn `earlier` into this page. Returns the whole page for a protobuf query, and if the
    /// two pages have no row in common. A change of the mark needs it too, because clients keep fields that are left out.
    #[must_use]
    pub fn changes_since(&self, earlier: &Page) -> Encoded {
        if self.query.output.is_some() || self.incomplete != earlier.incomplete {
            return self.encode();
        }
        let [old, new] =
            [earlier, self].map(|page| page.rows.iter().map(|it| xxh3_128(it)).collect::<Vec<_>>());
        let operations = capture_diff_slices(Algorithm::Myers, &old, &new);
        if operations.iter().all(|it| it.tag() != DiffTag::Equal) {
            return self.encode();
        }
        let mut splices = Vec::new();
        let mut index = 0;
        for (tag, removed, inserted) in operations.iter().map(|it| it.as_tag_tuple()) {
            if tag != DiffTag::Equal {
                let head = format!("{{\"index\":{index},\"remove\":{},\"insert\":[", removed.len());
                splices.push(
                    [head.as_bytes(), &self.rows[index..][..inserted.len()].join(&b','), b"]}"]
                        .concat(),
                );
            }
            index += inserted.len();
        }
        if splices.iter().map(Vec::len).sum::<usize>() > ROWS_BYTES_MAX {
            return self.encode();
        }
        Encoded::json(
            [
                b"{\"changes\":[",
                &splices.join(&b',')[..],
                b"],",
                self.paging_json().as_bytes(),
                b"}",
            ]
            .concat(),
        )
    }

    /// Returns how much of the scan budget the page used.
    #[must_use]
    pub fn scanned(&self) -> u64 {
        self.scanned
    }

    fn cursor(&self) -> Option<&str> {
        self.next.as_ref().map(|it| it.cursor.as_str())
    }

    fn paging_json(&self) -> String {
        let cursor = self.cursor().map_or_else(|| "null".to_owned(), json::quote);
        let mark = self.incomplete.map(|it| format!(",\"incomplete\":{}", json::quote(it.name())));
        format!("\"nextCursor\":{cursor},\"partial\":{}{}", self.partial, mark.unwrap_or_default())
    }
}
