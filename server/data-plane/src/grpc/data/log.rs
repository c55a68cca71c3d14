//! Exports and imports the log of one actor, page by page.

use callboard_proto::control::v1::{
    ExportLogRequest, ExportLogResponse, ImportLogRequest, ImportLogResponse, LogEntry,
};
use callboard_statestore::ActorRecord;
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, Millis, limits};

use crate::{
    activation::{
        log::{LogImport, decode_entry, encode_entries, encode_entry},
        machine::Extension,
        operate::{AdminOperation, octets},
    },
    convert,
    grpc::control::Actors,
    queries::log::LogRange,
    store::{Logs, read_error},
};

/// The highest position that an import may have. It keeps positions exact in JavaScript.
const POSITION_MAX: u64 = 1 << 52;

/// Returns the position of the last entry in a stored actor's log, or 0 if the log is empty.
pub(super) fn last_position(record: &ActorRecord) -> u64 {
    // If the row is damaged, the export takes all entries that the store has.
    Extension::log_of(record).map_or(POSITION_MAX, |log| log.last_position())
}

pub(super) async fn export(
    actors: &Actors,
    auth: &AuthContext,
    request: ExportLogRequest,
) -> Result<ExportLogResponse, CallError> {
    let route = actors.admitted(auth, request.actor.unwrap_or_default())?;
    actors.router.budget().admit()?;
    let range = LogRange::after(request.after)
        .to_read(route.actor_type.queries.log, actors.router.clock().advanced_now());
    let logs = Logs::new(&*actors.store, &route.actor_type.definition);
    let (stored, _) =
        logs.read(&route.actor_id(), range).await.map_err(|error| read_error(&error))?;
    let entries = stored.iter().map(|entry| {
        let value = convert::payload_to_proto(decode_entry(entry)?);
        Ok(LogEntry { position: entry.position, time_ms: entry.at.0, value })
    });
    Ok(ExportLogResponse { entries: entries.collect::<Result<_, CallError>>()? })
}

pub(super) async fn import(
    actors: &Actors,
    auth: &AuthContext,
    request: ImportLogRequest,
) -> Result<ImportLogResponse, CallError> {
    let route = actors.admitted(auth, request.actor.unwrap_or_default())?;
    actors.router.catalog().check_append(&route.actor_type)?;
    // Times never decrease within a log, so one entry from the future would give its time to all later entries.
    let times = 0..=actors.router.clock().advanced_now().plus(limits::CREATED_AHEAD_MS).0;
    if let Some(entry) =
        request.entries.iter().find(|it| it.position > POSITION_MAX || !times.contains(&it.time_ms))
    {
        let text = format!(
            "log entry {} cannot be imported: its position must be at most {POSITION_MAX}, and its time must be between \
             1970 and now",
            entry.position
        );
        return Err(CallError::new(ErrorKind::InvalidArgument, text));
    }
    let first = request.entries.first().map_or(0, |entry| entry.position);
    let entries = request.entries.into_iter();
    let (times, values): (Vec<_>, Vec<_>) =
        entries.map(|it| (Millis(it.time_ms), convert::payload_from_proto(it.value))).unzip();
    // An entry of a journal holds a whole argument or result, so it can exceed the limit for other logs.
    let values = match route.actor_type.definition.is_workflow() {
        true => values.into_iter().map(encode_entry).collect(),
        false => encode_entries(values)?,
    };
    let import =
        LogImport { after: request.after, first, entries: times.into_iter().zip(values).collect() };
    let argument = octets(postcard::to_vec(&import).expect("plain data always encodes"));
    let replies =
        actors.run_on_all(auth, AdminOperation::ImportLog, vec![(route, argument)]).await?;
    let position = replies.first().and_then(|reply| reply.payload.data.first_chunk());
    Ok(ImportLogResponse { position: position.copied().map_or(0, u64::from_be_bytes) })
}
