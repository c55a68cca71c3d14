//! Reads the lines of an import in batches. A separate thread does the reading, so that an idle pipe blocks nothing
//! else.

use std::{
    collections::HashSet,
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    path::PathBuf,
};

use callboard_proto::{control::v1::ActorData, types::v1::ActorId};
use callboard_server::backup;
use callboard_types::{limits, text};
use clap::{
    Args,
    builder::{ArgPredicate, NonEmptyStringValueParser},
};
use tokio::sync::mpsc;

use super::{
    line::{self, Record},
    selection::Selection,
    spool::Spool,
};
use crate::{actor_ref::name_of, failure::Failure, payload::SENT_BYTES_MAX};

/// The input file and the options that select its lines.
#[derive(Args, Clone)]
pub(super) struct Input {
    /// JSON Lines file written by `callboard export`, or - for stdin
    #[arg(value_name = "FILE", required = false, required_unless_present = "from_spawn")]
    #[arg(default_value_if("from_spawn", ArgPredicate::IsPresent, "-"))]
    file: PathBuf,

    #[command(flatten)]
    pub(super) selection: Selection,

    /// System to import all actors into. Overrides the system that each input line names
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    into_system: Option<String>,

    /// Number of the first input line to import
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(super) from_line: u64,
}

/// The actors of one import request. An actor appears at most once per batch, so its lines are applied in file order.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) actors: Vec<ActorData>,
    /// The line number of each actor.
    pub(super) lines: Vec<u64>,
    /// The logs, each with the index of its actor.
    pub(super) logs: Vec<(usize, Spool)>,
    /// The number of the last line that belongs to the last actor.
    pub(super) last_line: u64,
    names: HashSet<ActorId>,
    bytes: usize,
}

impl Batch {
    /// Returns true if this many actors and bytes can be added.
    pub(super) fn has_capacity(&self, actors: usize, bytes: usize) -> bool {
        self.actors.len() + actors <= limits::BULK_ACTORS_MAX
            && self.bytes + bytes <= limits::PAGE_BYTES
    }

    /// Keeps the actors whose flag in `keep` is true, and their logs.
    pub(super) fn retain(&mut self, keep: &[bool]) {
        let kept_indexes: Vec<usize> = (0..keep.len()).filter(|at| keep[*at]).collect();
        let mut flags = keep.iter();
        self.actors.retain(|_| flags.next() == Some(&true));
        self.lines = kept_indexes.iter().map(|at| self.lines[*at]).collect();
        self.logs
            .retain_mut(|(at, _)| kept_indexes.binary_search(at).map(|moved| *at = moved).is_ok());
    }

    pub(super) fn push(&mut self, line: u64, bytes: usize, actor: ActorData) {
        self.names.extend(actor.actor.clone());
        self.actors.push(actor);
        self.lines.push(line);
        self.last_line = line;
        self.bytes += bytes;
    }
}

impl Input {
    pub(super) fn of_file(file: PathBuf, selection: Selection) -> Self {
        Self { file, selection, into_system: None, from_line: 1 }
    }

    /// Returns true if the input is a regular file, which can be read twice.
    pub(super) fn is_file(&self) -> bool {
        self.file != *"-" && self.file.is_file()
    }

    pub(super) fn place(&self, line: u64) -> String {
        match self.file == *"-" {
            true => format!("stdin, line {line}"),
            false => format!("{}, line {line}", self.file.display()),
        }
    }

    /// Starts the reader thread and returns its batches. Lines without a system belong to `system`.
    pub(super) fn batches(&self, system: &str) -> mpsc::Receiver<Result<Batch, Failure>> {
        let input = self.clone();
        let system = system.to_owned();
        let (to, batches) = mpsc::channel(1);
        std::thread::spawn(move || {
            let last = input.read(&system, |batch| to.blocking_send(Ok(batch)).is_ok());
            let _gone = to.blocking_send(last);
        });
        batches
    }

    /// Passes each full batch to `send`, and stops early if `send` returns false. Returns the final batch.
    fn read(&self, system: &str, send: impl Fn(Batch) -> bool) -> Result<Batch, Failure> {
        self.selection.check()?;
        let unreadable = |error: io::Error| self.unreadable(&error);
        let mut reader: Box<dyn BufRead> = match self.file == *"-" {
            true => Box::new(io::stdin().lock()),
            false => Box::new(BufReader::new(File::open(&self.file).map_err(unreadable)?)),
        };
        let mut batch = Batch::default();
        for _ in 1..self.from_line {
            if reader.skip_until(b'\n').map_err(unreadable)? == 0 {
                return Err(Failure::usage(
                    "the input ends before this line; pass a lower --from-line",
                )
                .at(&self.place(self.from_line)));
            }
        }
        let mut lines = Lines { input: self, reader, number: self.from_line.saturating_sub(1) };
        while let Some((record, length)) = lines.next()? {
            let Record::Actor(data) = record else {
                let text = "the log entry does not follow its actor's line, or is beyond its `logPosition`";
                return Err(lines.error(text));
            };
            let number = lines.number;
            let actor_id = data.actor.clone().unwrap_or_default();
            let last = data.log_position;
            let selected = self.select(data, system).map_err(|why| lines.error(why))?;
            let mut log = (last > 0 && selected.is_some()).then(Spool::new);
            lines.read_log(&actor_id, last, log.as_mut())?;
            let Some((id, actor)) = selected else { continue };
            let length = length + log.as_ref().map_or(0, |log| log.bytes);
            let is_full = !batch.has_capacity(1, length);
            if (is_full || batch.names.contains(&id)) && !send(std::mem::take(&mut batch)) {
                break;
            }
            batch.logs.extend(log.map(|log| (batch.actors.len(), log)));
            batch.push(number, length, actor);
            batch.last_line = lines.number;
        }
        Ok(batch)
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        Failure::usage(format!("cannot read {}: {error}", self.file.display()))
    }

    /// Sets the actor's system. Returns `None` if the actor is not selected.
    fn select(
        &self,
        mut data: ActorData,
        system: &str,
    ) -> Result<Option<(ActorId, ActorData)>, String> {
        let id = data.actor.get_or_insert_default();
        if !self.selection.has(id, &data.tags) {
            return Ok(None);
        }
        match &self.into_system {
            Some(into) => id.system.clone_from(into),
            None if id.system.is_empty() => system.clone_into(&mut id.system),
            None if system != "default" && id.system != system => {
                return Err(format!(
                    "the actor belongs to system {:?}, not to the one in --system; use --into-system to \
                         import it there",
                    id.system
                ));
            }
            None => {}
        }
        Ok(Some((id.clone(), data)))
    }
}

/// The open input.
struct Lines<'a> {
    input: &'a Input,
    reader: Box<dyn BufRead>,
    /// The number of the line that was read last.
    number: u64,
}

impl Lines<'_> {
    /// Returns the next line that is not blank, and its length.
    fn next(&mut self) -> Result<Option<(Record, usize)>, Failure> {
        loop {
            let mut bytes = Vec::new();
            let result =
                self.reader.by_ref().take(SENT_BYTES_MAX as u64).read_until(b'\n', &mut bytes);
            let length = result.map_err(|error| self.input.unreadable(&error))?;
            if length == 0 {
                return Ok(None);
            }
            self.number += 1;
            if let Some(record) = parse(bytes).map_err(|why| self.error(why))? {
                return Ok(Some((record, length)));
            }
        }
    }

    /// Validates the entries that follow an actor's line, up to the position `last`, and adds them to `log`.
    fn read_log(
        &mut self,
        actor: &ActorId,
        last: u64,
        mut log: Option<&mut Spool>,
    ) -> Result<(), Failure> {
        let mut previous = 0;
        let mut earliest_ms = 0;
        while previous < last {
            let entry = match self.next()? {
                Some((Record::Entry(id, entry), _)) if id == *actor => entry,
                _ => {
                    let name = name_of(actor);
                    let text = format!(
                        "the log of {name} ends before position {last}: the file is truncated or reordered"
                    );
                    return Err(self.error(text));
                }
            };
            let position = entry.position;
            let limit = limits::LOG_ENTRY_BYTES_MAX;
            if !(1..=last).contains(&position) || (previous > 0 && position != previous + 1) {
                let text = format!(
                    "unexpected position {position}: positions must be consecutive, within 1 to {last}"
                );
                return Err(self.error(text));
            }
            if entry.time_ms < earliest_ms {
                let text =
                    format!("`timeMs` is below {earliest_ms}; times in a log cannot decrease");
                return Err(self.error(text));
            }
            if entry.value.as_ref().is_some_and(|value| value.data.len() > limit)
                && let Some(log) = &mut log
            {
                log.oversized_line.get_or_insert(self.number);
            }
            if let Some(log) = &mut log {
                log.push(&entry).map_err(|error| {
                    Failure::from(error)
                        .at("cannot write a long log to a temporary file")
                        .advice("set TMPDIR to a directory with enough free space")
                })?;
            }
            (previous, earliest_ms) = (position, entry.time_ms);
        }
        Ok(())
    }

    fn error(&self, reason: impl Into<String>) -> Failure {
        Failure::usage(reason).at(&self.input.place(self.number))
    }
}

/// Parses a line. Returns `None` if the line is blank.
fn parse(bytes: Vec<u8>) -> Result<Option<Record>, String> {
    if bytes.starts_with(b"\x1f\x8b") {
        return Err("the input is compressed; use `gzip -dc FILE | callboard import -`".into());
    }
    if backup::has_magic(&bytes) {
        return Err("the input is a backup, not an export; use `callboard restore`".into());
    }
    if bytes.len() == SENT_BYTES_MAX {
        let limit = limits::STATE_BYTES_MAX;
        return Err(format!("the line is too long; an actor's state is limited to {limit} bytes"));
    }
    if str::from_utf8(&bytes).is_err_and(|error| error.error_len().is_none()) {
        return Err("the line ends in the middle of a character: the file is truncated".into());
    }
    let text = text::decode(bytes).map_err(|why| why.replacen("line 1", "it", 1))?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    line::read(text.trim_end()).map(Some)
}
