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

use super::{line, selection::Selection};
use crate::{failure::Failure, payload::SENT_BYTES_MAX};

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
    names: HashSet<ActorId>,
    bytes: usize,
}

impl Batch {
    /// Returns true if this many actors and bytes can be added.
    pub(super) fn has_capacity(&self, actors: usize, bytes: usize) -> bool {
        self.actors.len() + actors <= limits::BULK_ACTORS_MAX
            && self.bytes + bytes <= limits::PAGE_BYTES
    }

    pub(super) fn push(&mut self, line: u64, bytes: usize, actor: ActorData) {
        self.names.extend(actor.actor.clone());
        self.actors.push(actor);
        self.lines.push(line);
        self.bytes += bytes;
    }
}

impl Input {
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
        let (input, system) = (self.clone(), system.to_owned());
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
        let unreadable = |error: io::Error| {
            Failure::usage(format!("cannot read {}: {error}", self.file.display()))
        };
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
        for number in self.from_line.max(1).. {
            let mut bytes = Vec::new();
            let mut bounded = reader.by_ref().take(SENT_BYTES_MAX as u64);
            let length = bounded.read_until(b'\n', &mut bytes).map_err(unreadable)?;
            if length == 0 {
                break;
            }
            let actor = self
                .actor(bytes, system)
                .map_err(|why| Failure::usage(why).at(&self.place(number)))?;
            let Some((id, actor)) = actor else { continue };
            let is_full = !batch.has_capacity(1, length);
            if (is_full || batch.names.contains(&id)) && !send(std::mem::take(&mut batch)) {
                break;
            }
            batch.push(number, length, actor);
        }
        Ok(batch)
    }

    /// Parses a line. Returns `None` if the line is blank or its actor is not selected.
    fn actor(&self, bytes: Vec<u8>, system: &str) -> Result<Option<(ActorId, ActorData)>, String> {
        if bytes.starts_with(b"\x1f\x8b") {
            return Err("the input is compressed; use `gzip -dc FILE | callboard import -`".into());
        }
        if backup::has_magic(&bytes) {
            return Err("the input is a backup, not an export; use `callboard restore`".into());
        }
        if bytes.len() == SENT_BYTES_MAX {
            let most = limits::STATE_BYTES_MAX;
            return Err(format!(
                "the line is too long; an actor's state is limited to {most} bytes"
            ));
        }
        if str::from_utf8(&bytes).is_err_and(|error| error.error_len().is_none()) {
            return Err("the line ends in the middle of a character: the file is truncated".into());
        }
        let text = text::decode(bytes).map_err(|why| why.replacen("line 1", "it", 1))?;
        if text.trim().is_empty() {
            return Ok(None);
        }
        let mut data = line::read(text.trim_end())?;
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
