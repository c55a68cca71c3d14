//! The built-in action `$calls`, which reads a page of an actor's call history.

use callboard_statestore::{Error, LogRead, StateStore};
use callboard_types::{ActorId, CallError, ErrorKind, Millis, call_history::stored_id, limits};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};

use super::log::oldest_kept;
use crate::{
    activation::{
        call_history::{Record, RecordedPayload, decode},
        machine::Extension,
    },
    call::Payload,
    catalog::TypeRuntime,
    store::read_error,
    transcode,
};

/// The number of packs that are read at a time.
const PACKS_AT_A_TIME: usize = 32;

/// The part of a history that a caller requests. For each number, 0 means the same as no value.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Request {
    before: Option<u64>,
    limit: Option<usize>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    revision: u64,
    time: String,
    action: &'a str,
    principal: Option<&'a str>,
    caller: Option<String>,
    request_id: String,
    attempts: u32,
    duration_ms: f64,
    error: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    argument: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    omitted: Vec<&'static str>,
}

/// Collects records, newest first.
struct Page<'a> {
    actor_type: &'a TypeRuntime,
    /// The next record must have a lower revision.
    before: u64,
    not_before: Millis,
    limit: usize,
    rows: Vec<String>,
    bytes: usize,
    has_more: bool,
}

pub(super) async fn read(
    store: &dyn StateStore,
    (actor_type, id): (&TypeRuntime, &ActorId),
    argument: &[u8],
    now: Millis,
) -> Result<Payload, CallError> {
    let parsed = if argument.is_empty() { Ok(None) } else { serde_json::from_slice(argument) };
    let request: Request = parsed.map(Option::unwrap_or_default).map_err(|error| {
        let text = format!("the argument of a read of the call history is invalid: {error}");
        CallError::new(ErrorKind::InvalidArgument, text)
    })?;
    let settings = actor_type.queries.features.call_history;
    let limit = request.limit.filter(|it| *it > 0).unwrap_or(limits::QUERY_PAGE_ROWS_DEFAULT);
    let mut page = Page {
        actor_type,
        before: request.before.filter(|it| *it > 0).unwrap_or(u64::MAX),
        not_before: oldest_kept(settings.map_or(0, |it| it.max_age_ms), now),
        limit: limit.min(limits::QUERY_PAGE_ROWS_MAX),
        rows: Vec::new(),
        bytes: 0,
        has_more: false,
    };
    if settings.is_some() {
        page.fill(store, id).await.map_err(|error| read_error(&error))?;
    }
    let rows = page.rows.join(",");
    let more = page.has_more;
    let recording = settings.is_some_and(|it| it.is_recording);
    Ok(transcode::text_payload(format!(
        r#"{{"calls":[{rows}],"more":{more},"recording":{recording}}}"#
    )))
}

impl Page<'_> {
    async fn fill(&mut self, store: &dyn StateStore, id: &ActorId) -> Result<(), Error> {
        // Records only move from the row to the table, so this order cannot miss any.
        let Some(Some(row)) = store.load(std::slice::from_ref(id)).await?.pop() else {
            return Ok(());
        };
        self.add(Extension::of(&row).map_err(Error::Rejected)?.calls.inline())?;
        let log = stored_id(id);
        while !self.has_more {
            let Self { before, not_before, .. } = *self;
            let read = LogRead {
                after: 0,
                before,
                not_before,
                newest_first: true,
                limit: PACKS_AT_A_TIME,
            };
            let (packs, has_older) = store.read_log(&log, read).await?;
            packs.iter().try_for_each(|pack| self.add(&pack.data))?;
            if !has_older {
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, encoded: &[u8]) -> Result<(), Error> {
        for record in decode(encoded).map_err(Error::Rejected)?.iter().rev() {
            if self.has_more || record.revision >= self.before {
                continue;
            }
            self.before = record.revision;
            if record.at < self.not_before {
                continue;
            }
            self.has_more = self.rows.len() == self.limit || self.bytes >= limits::PAGE_BYTES / 2;
            if !self.has_more {
                let row = self.encode(record);
                self.bytes += row.len();
                self.rows.push(row);
            }
        }
        Ok(())
    }

    fn encode(&self, record: &Record<'_>) -> String {
        let mut omitted = Vec::new();
        let mut shown = |name, payload: &RecordedPayload| {
            let json = self.json_of(payload);
            omitted.extend((json.is_none() && *payload != RecordedPayload::Absent).then_some(name));
            json
        };
        let argument = shown("argument", &record.argument);
        let reply = shown("reply", &record.reply);
        let time = jiff::Timestamp::from_millisecond(record.at.0).unwrap_or_default();
        let row = Row {
            revision: record.revision,
            time: format!("{time:.3}"),
            action: record.action,
            principal: Some(record.principal).filter(|it| !it.is_empty()),
            caller: record.caller.map(|parts| {
                let is_own_system = parts[0] == &*self.actor_type.view.system;
                parts[usize::from(is_own_system)..].join("/")
            }),
            request_id: record.request_id.text(),
            attempts: record.attempts,
            duration_ms: record.micros as f64 / 1_000.0,
            error: record
                .error
                .map(|[reason, message]| json!({"reason": reason, "message": message})),
            argument,
            reply,
            omitted,
        };
        serde_json::to_string(&row).expect("plain data always encodes")
    }

    fn json_of(&self, recorded: &RecordedPayload) -> Option<Box<RawValue>> {
        let RecordedPayload::Stored(content_type, type_url, data) = recorded else { return None };
        let payload = Payload {
            content_type: content_type.clone(),
            type_url: type_url.clone(),
            data: data.clone(),
        };
        let text = transcode::text(self.actor_type, &payload).ok()??;
        // The JSON form of a message can be far larger than the message.
        RawValue::from_string(text).ok().filter(|it| it.get().len() <= limits::PAGE_BYTES / 4)
    }
}
