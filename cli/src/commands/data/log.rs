//! Reads an actor's stored log, compares it with the log in an import, and writes the missing entries.

use std::io;

use callboard_proto::{
    control::v1::{ExportLogRequest, ImportLogRequest, ImportResult, LogEntry},
    json::Json,
    types::v1::ActorId,
};
use callboard_types::limits;
use prost::Message as _;

use super::spool::Spool;
use crate::{
    connection::{Connection, RETRY_PAUSE},
    failure::{Exit, Failure},
    payload::is_json,
};

/// The number of logs that a command reads or writes concurrently.
pub(super) const CONCURRENT_LOGS: usize = 32;
/// The number of consecutive attempts to import a log that may fail without progress.
const ATTEMPTS_MAX: u32 = 20;

/// An actor's log in the cluster.
pub(super) struct StoredLog<'a> {
    pub(super) connection: &'a Connection,
    pub(super) actor: ActorId,
}

/// The place at which an import continues.
#[derive(Clone, Copy, Default)]
pub(super) struct Resume {
    /// The number of imported entries that need not be written.
    skip: usize,
    /// The position of the last stored entry, or 0 to start the log again.
    after: u64,
}

impl StoredLog<'_> {
    /// Returns the entries after a position. The page is empty at the end of the log.
    pub(super) async fn page(&self, after: u64) -> Result<Vec<LogEntry>, Failure> {
        let request = ExportLogRequest { actor: Some(self.actor.clone()), after };
        let read_page = async || self.connection.data().export_log(request.clone()).await;
        Ok(self.connection.call_with_retry(read_page).await?.entries)
    }

    /// Returns where to continue if the stored entries are a consecutive part of `imported`, and `None` otherwise. The
    /// part can start anywhere, because retention may have removed the first entries.
    pub(super) async fn compare(&self, imported: &mut Spool) -> Result<Option<Resume>, Failure> {
        let mut page = self.page(0).await?;
        let mut entries = imported.entries()?;
        let Some(skip) = read_through(&mut entries, &page)? else { return Ok(None) };
        let mut resume = Resume { skip, after: 0 };
        while let Some(last) = page.last() {
            resume.after = last.position;
            page = self.page(resume.after).await?;
            for stored in &page {
                if !entries.next().transpose()?.is_some_and(|entry| is_same(&entry, stored)) {
                    return Ok(None);
                }
            }
            resume.skip += page.len();
        }
        Ok(Some(resume))
    }

    /// Imports the log. Returns the result and the number of entries that were written.
    pub(super) async fn import(
        &self,
        imported: &mut Spool,
        replace: bool,
    ) -> Result<(ImportResult, usize), Failure> {
        let mut result = ImportResult::Unchanged;
        let mut written = 0;
        let mut failures = 0;
        loop {
            let resume = self.compare(imported).await?;
            match resume {
                None if replace => result = ImportResult::Replaced,
                None => return Ok((ImportResult::Conflict, written)),
                Some(_) => {}
            }
            let before = written;
            let Err(failure) = self.write(imported, resume.unwrap_or_default(), &mut written).await
            else {
                break;
            };
            // A request that failed may still have been applied, so the next attempt compares again.
            failures = if written > before && resume.is_some() { 1 } else { failures + 1 };
            if failure.exit() != Exit::Unavailable || failures == ATTEMPTS_MAX {
                return Err(failure);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        let is_extended = result == ImportResult::Unchanged && written > 0;
        Ok((if is_extended { ImportResult::Created } else { result }, written))
    }

    /// Sends the entries from the resume point on, in requests that fit the limits of one turn. Counts them in `written`.
    async fn write(
        &self,
        imported: &mut Spool,
        Resume { skip, mut after }: Resume,
        written: &mut usize,
    ) -> Result<(), Failure> {
        let mut source = imported.entries()?;
        source.by_ref().take(skip).try_for_each(|entry| entry.map(drop))?;
        let mut next = source.next().transpose()?;
        while let Some(first) = next {
            let mut bytes = first.encoded_len();
            let mut entries = vec![first];
            next = source.next().transpose()?;
            while entries.len() < limits::LOG_TURN_ENTRIES_MAX
                && let Some(entry) =
                    next.take_if(|it| bytes + it.encoded_len() <= limits::LOG_TURN_BYTES_MAX)
            {
                bytes += entry.encoded_len();
                entries.push(entry);
                next = source.next().transpose()?;
            }
            let count = entries.len();
            let request = ImportLogRequest { actor: Some(self.actor.clone()), entries, after };
            after =
                self.connection.call(self.connection.data().import_log(request)).await?.position;
            *written += count;
        }
        Ok(())
    }
}

/// Ignores positions, because an import shifts them if the actor has used them before.
fn is_same(one: &LogEntry, other: &LogEntry) -> bool {
    one.time_ms == other.time_ms
        && (one.value == other.value
            || normalized(one).is_some_and(|it| Some(it) == normalized(other)))
}

/// Returns a JSON entry's types and its text with sorted fields. As for states, spacing and field order do not count.
fn normalized(entry: &LogEntry) -> Option<(&str, &str, String)> {
    let value = entry.value.as_ref().filter(|value| is_json(value))?;
    let json = Json::parse(str::from_utf8(&value.data).ok()?).ok()?;
    Some((&value.content_type, &value.type_url, json.to_string()))
}

/// Reads up to the end of the first occurrence of `part`, and returns the number of entries read. If equal entries make
/// several places match, continuing from the first loses nothing.
fn read_through(
    entries: &mut impl Iterator<Item = io::Result<LogEntry>>,
    part: &[LogEntry],
) -> io::Result<Option<usize>> {
    let mut read_count = 0;
    let mut matched = 0;
    while matched < part.len() {
        let Some(entry) = entries.next().transpose()? else { return Ok(None) };
        // The preceding entries equal `part[..matched]`. Keep as many of them as can still begin an occurrence.
        let can_keep = |kept: usize| {
            let mut pairs = part.iter().zip(&part[matched - kept..matched]);
            is_same(&part[kept], &entry) && (kept == matched || pairs.all(|(a, b)| is_same(a, b)))
        };
        matched = (0..=matched).rev().find(|kept| can_keep(*kept)).map_or(0, |kept| kept + 1);
        read_count += 1;
    }
    Ok(Some(read_count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_entries_are_found_among_repeated_entries() {
        let log = |text: &str| -> Vec<LogEntry> {
            text.bytes().map(|at| LogEntry { time_ms: at.into(), ..LogEntry::default() }).collect()
        };
        let all = "aaabababcaa";
        for part in ["", "aa", "aab", "ababc", "caa", "caaa", "ac", all] {
            let found = read_through(&mut log(all).into_iter().map(Ok), &log(part)).unwrap();
            assert_eq!(found, all.find(part).map(|at| at + part.len()), "{part}");
        }
    }
}
