//! The JSON argument and reply of the built-in action `$log`.

use std::fmt::Write as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use callboard_statestore::{Error, LogEntry, LogRead, StateStore};
use callboard_types::{ActorId, CallError, ErrorKind, Millis, limits, queries::LogSettings};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};

use crate::{
    activation::{log::decode_entry, machine::Extension},
    call::Payload,
    catalog::TypeRuntime,
    store::{Logs, read_error},
    transcode,
};

/// The part of a log that a caller requests. For each number, 0 means the same as no value.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
// With `default`, serde also reads `[]`, which is how PHP writes an empty object.
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct LogRange {
    after: Option<u64>,
    before: Option<u64>,
    limit: Option<usize>,
    #[serde(alias = "newest_first")]
    newest_first: Option<bool>,
    /// True to add the [`LogBounds`] to each page.
    deletions: Option<bool>,
}

/// What has been deleted of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogBounds {
    /// All entries before this position are gone.
    first_position: u64,
    pub(super) exists: bool,
}

impl LogBounds {
    /// Also returns the time at which the first entry expires.
    pub(super) async fn read(
        store: &dyn StateStore,
        actor_type: &TypeRuntime,
        id: &ActorId,
        now: Millis,
    ) -> Result<(Self, Option<Millis>), Error> {
        // The row is read first, so that an entry that is appended meanwhile does not count as deleted.
        let record = store.load(std::slice::from_ref(id)).await?.pop().flatten();
        let log = record.as_ref().map(Extension::log_of).transpose().map_err(Error::Rejected)?;
        let settings = actor_type.queries.log;
        let oldest = LogRange { limit: Some(1), ..LogRange::default() }.to_read(settings, now);
        let first = Logs::new(store, &actor_type.definition).read(id, oldest).await?.0.pop();
        let bounds = Self {
            first_position: first
                .as_ref()
                .map_or(log.map_or(0, |it| it.end()) + 1, |it| it.position),
            exists: first.is_some() || record.is_some_and(|it| !it.deleted),
        };
        let first = first.filter(|_| settings.max_age_ms > 0);
        Ok((
            bounds,
            first.map(|it| Millis(it.at.0.saturating_add_unsigned(settings.max_age_ms)).plus(1)),
        ))
    }
}

impl LogRange {
    /// Returns the largest page after a position.
    pub(crate) fn after(position: u64) -> Self {
        Self { after: Some(position), limit: Some(limits::QUERY_PAGE_ROWS_MAX), ..Self::default() }
    }

    pub(super) fn parse(argument: &[u8]) -> Result<Self, CallError> {
        let parsed = if argument.is_empty() { Ok(None) } else { serde_json::from_slice(argument) };
        parsed.map(Option::unwrap_or_default).map_err(|error| {
            CallError::new(
                ErrorKind::InvalidArgument,
                format!("the argument of a log read is invalid: {error}"),
            )
        })
    }

    /// Returns the argument with which a follower continues after the entry `last`, or begins if that is `None`.
    pub(super) fn follow(self, last: Option<u64>) -> Result<Bytes, CallError> {
        if self.before > Some(0) || self.newest_first == Some(true) {
            let text = "a log is followed forwards from the position `after`; remove `before` and `newestFirst`";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        Ok(json!(Self { after: last.or(self.after), before: None, newest_first: None, ..self })
            .to_string()
            .into())
    }

    pub(super) fn wants_bounds(self) -> bool {
        self.deletions == Some(true)
    }

    /// Returns the read for the store. It leaves out the expired entries that have not been deleted yet.
    pub(crate) fn to_read(self, settings: LogSettings, now: Millis) -> LogRead {
        let limit =
            self.limit.filter(|limit| *limit > 0).unwrap_or(limits::QUERY_PAGE_ROWS_DEFAULT);
        LogRead {
            after: self.after.unwrap_or(0),
            before: self.before.filter(|before| *before > 0).unwrap_or(u64::MAX),
            not_before: oldest_kept(settings.max_age_ms, now),
            newest_first: self.newest_first == Some(true),
            limit: limit.min(limits::QUERY_PAGE_ROWS_MAX),
        }
    }
}

/// Returns the time before which entries have expired, or 0 if they never do.
pub(crate) fn oldest_kept(max_age_ms: u64, now: Millis) -> Millis {
    match max_age_ms {
        0 => Millis(0),
        age => Millis(now.0.saturating_sub_unsigned(age).max(0)),
    }
}

/// Fails if the log ends before a follower's position. After a restore, the follower would miss the entries that get
/// the lost positions.
pub(super) async fn check_position(
    logs: Logs<'_>,
    id: &ActorId,
    position: u64,
) -> Result<(), CallError> {
    if position == 0 {
        return Ok(());
    }
    let newest =
        LogRead { after: 0, before: u64::MAX, not_before: Millis(0), newest_first: true, limit: 1 };
    let (entries, _) = logs.read(id, newest).await.map_err(|error| read_error(&error))?;
    let Some(last) = entries.first().map(|it| it.position).filter(|last| *last < position) else {
        return Ok(());
    };
    let text = format!(
        "cannot follow the log after position {position}, because it ends at position {last}. The database was \
         restored to an earlier point, so later entries were lost; read the log again from its start"
    );
    Err(CallError::new(ErrorKind::InvalidArgument, text))
}

/// Encodes as many entries as fit into a page. Also returns the position of the last one.
pub(super) fn encode_page(
    actor_type: &TypeRuntime,
    entries: &[LogEntry],
    more: bool,
    bounds: Option<LogBounds>,
) -> Result<(Payload, Option<u64>), CallError> {
    let mut text = String::from(r#"{"entries":["#);
    let mut last = None;
    for entry in entries {
        let encoded = encode_entry(actor_type, entry)?;
        if last.is_some() {
            if text.len() + encoded.len() > limits::PAGE_BYTES {
                break;
            }
            text.push(',');
        }
        text.push_str(&encoded);
        last = Some(entry.position);
    }
    let has_more = more || last != entries.last().map(|entry| entry.position);
    let _ = write!(text, r#"],"more":{has_more}"#);
    if let Some(LogBounds { first_position, exists }) = bounds {
        let _ = write!(text, r#","firstPosition":{first_position},"exists":{exists}"#);
    }
    Ok((transcode::text_payload(text + "}"), last))
}

fn encode_entry(actor_type: &TypeRuntime, entry: &LogEntry) -> Result<String, CallError> {
    let stored = decode_entry(entry)?;
    // A host's bytes become part of the reply's text, so they must be exactly one JSON value.
    let is_usable = |text: &String| {
        text.len() <= limits::PAGE_BYTES && serde_json::from_str::<&RawValue>(text).is_ok()
    };
    let value = transcode::text(actor_type, &stored).ok().flatten().filter(is_usable);
    let time = jiff::Timestamp::from_millisecond(entry.at.0).unwrap_or_default();
    let position = entry.position;
    let value_json = value.as_deref().unwrap_or("null");
    let mut text = format!(r#"{{"position":{position},"time":"{time:.3}","value":{value_json}"#);
    let is_json = stored.content_type.is_empty()
        || transcode::has_content_type(&stored.content_type, transcode::JSON);
    if !is_json || value.is_none() {
        let content_type = json!(stored.content_type);
        let type_url = json!(stored.type_url);
        let data = BASE64_STANDARD.encode(&stored.data);
        let _ =
            write!(text, r#","contentType":{content_type},"typeUrl":{type_url},"data":"{data}""#);
    }
    Ok(text + "}")
}
