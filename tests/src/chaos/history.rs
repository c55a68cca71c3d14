//! The history of a run: every call, reply and fault, as one JSON object per line. All timestamps come from the
//! clients' process. A saved history can be checked again later.

use std::{
    fs::File,
    io::{BufRead, BufReader, BufWriter, Write},
    path::Path,
    sync::{Mutex, PoisonError},
    time::Instant,
};

use serde::{Deserialize, Serialize};

use super::Error;

/// An event with its timestamp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Nanoseconds since the run began.
    pub at_ns: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

/// An event in a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A call was made for the first time.
    Call {
        /// The call's number.
        call: u64,
        /// The number of the client that made the call.
        client: u32,
        /// The actor, as type/key.
        actor: String,
        /// The requested operation.
        act: CallKind,
        /// True if the caller does not wait for the result.
        asynchronous: bool,
        /// The call's request id.
        request: String,
    },
    /// A call received its final reply.
    Answer {
        /// The call's number.
        call: u64,
        /// The node that replied.
        node: u8,
        /// The number of attempts.
        attempts: u32,
        /// The reply.
        reply: Reply,
    },
    /// The client stopped retrying a call.
    GaveUp {
        /// The call's number.
        call: u64,
        /// The last error that the client received.
        last: String,
    },
    /// A fault began.
    Fault {
        /// The fault's number.
        fault: u64,
        /// The kind of fault.
        kind: String,
        /// A description of the fault and its target.
        what: String,
    },
    /// A fault ended.
    Healed {
        /// The fault's number.
        fault: u64,
        /// A description of the result.
        what: String,
    },
    /// A free-form note.
    Note {
        /// The text of the note.
        text: String,
    },
    /// The final state of a ledger.
    Ledger {
        /// The ledger's key.
        key: String,
        /// The sum of all adds.
        total: u64,
        /// The (number, amount) of each add.
        entries: Vec<(u64, u32)>,
    },
    /// The creation of a schedule was requested.
    Alarm {
        /// The schedule's number, from the same sequence as call numbers.
        alarm: u64,
        /// The time of the first occurrence, in Unix milliseconds.
        starts_ms: i64,
        /// The interval in milliseconds, or 0 for a one-time schedule.
        interval_ms: u64,
        /// The expected number of firings.
        firings: u32,
        /// The wall clock time of this event, in Unix milliseconds.
        now_ms: i64,
    },
    /// The schedule was created.
    AlarmMade {
        /// The schedule's number.
        alarm: u64,
    },
    /// The deletion of the schedule was requested.
    AlarmDeleting {
        /// The schedule's number.
        alarm: u64,
    },
    /// The schedule was deleted.
    AlarmDeleted {
        /// The schedule's number.
        alarm: u64,
        /// The wall clock time of this event, in Unix milliseconds.
        now_ms: i64,
    },
    /// The final state of an actor in the side effect workload.
    Marks {
        /// The actor, as type/key.
        actor: String,
        /// The total in the actor's state.
        total: u64,
        /// The cause, amount, occurrence number and time of each turn.
        marks: Vec<(u64, u32, u64, i64)>,
    },
}

/// The operation that a call performs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallKind {
    /// Add to a ledger. The call's number identifies the add.
    Add {
        /// The amount to add.
        amount: u32,
    },
    /// Read a ledger.
    Total,
    /// Read a register.
    Get,
    /// Set a register.
    Write {
        /// The new value.
        value: u64,
    },
    /// Set a register if it has the expected value.
    Swap {
        /// The expected value.
        expected: u64,
        /// The new value.
        value: u64,
    },
    /// Increment a counter.
    Count,
    /// Send one-way `add` calls to other actors.
    Tell {
        /// The amount that each target adds.
        amount: u32,
        /// The targets.
        to: Vec<TellTarget>,
    },
    /// Pass the call along a route of actors. The last actor replies.
    Relay {
        /// The amount that each actor adds.
        amount: u32,
        /// The keys of the actors on the route, starting with the called actor.
        route: Vec<String>,
        /// True if each actor receives the previous actor's reply, false if it receives the call's argument.
        pipe: bool,
    },
    /// Publish a message to a channel.
    Say {
        /// The amount that each subscriber adds.
        amount: u32,
    },
}

/// The target of a one-way `add` call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TellTarget {
    /// The target's key.
    pub key: String,
    /// The delivery delay, in milliseconds.
    pub delay_ms: u64,
}

/// The reply to a call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// The ledger's state after the call.
    Receipt {
        /// The number of adds.
        count: u64,
        /// The sum of all adds.
        total: u64,
    },
    /// The register's value.
    Value {
        /// The value.
        value: u64,
    },
    /// The register was set.
    Written,
    /// The result of a swap.
    Swapped {
        /// True if the register was set.
        swapped: bool,
    },
    /// The counter was incremented.
    Counted {
        /// The epoch of the turn.
        epoch: u64,
        /// The random id that the counter generated when it last started from an empty state.
        life: u64,
        /// The count.
        count: u64,
    },
    /// The last actor on a route replied.
    Relayed {
        /// That actor's key.
        at: String,
        /// The number of turns that the actor had recorded.
        count: u64,
    },
    /// The asynchronous call was accepted and will run.
    Accepted,
    /// The call was not run, and never will be.
    Refused {
        /// The error reason.
        reason: String,
    },
    /// The call may have run, but its outcome is not available.
    Unknown {
        /// The error reason.
        reason: String,
    },
}

/// Records the history of a run in memory and in a file.
#[derive(Debug)]
pub struct Recorder {
    begun: Instant,
    sink: Mutex<Sink>,
}

#[derive(Debug)]
struct Sink {
    entries: Vec<Entry>,
    file: BufWriter<File>,
}

impl Recorder {
    /// Creates a history file. Timestamps are relative to this call.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn create(path: &Path) -> Result<Self, Error> {
        let file = File::create(path).map_err(Error::io("creating the history file"))?;
        let sink = Sink { entries: Vec::new(), file: BufWriter::new(file) };
        Ok(Self { begun: super::now(), sink: Mutex::new(sink) })
    }

    /// Records an event with the current time.
    pub fn record(&self, event: Event) {
        let mut sink = self.sink.lock().unwrap_or_else(PoisonError::into_inner);
        // Take the timestamp under the lock, so that the file is in chronological order.
        let at_ns = u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let entry = Entry { at_ns, event };
        if let Ok(line) = serde_json::to_string(&entry) {
            // A full disk is reported by `finish`.
            let _ = writeln!(sink.file, "{line}");
        }
        sink.entries.push(entry);
    }

    /// Records a free-form note.
    pub fn log(&self, text: impl Into<String>) {
        self.record(Event::Note { text: text.into() });
    }

    /// Returns the seconds since the history began.
    #[must_use]
    pub fn seconds(&self) -> f64 {
        self.begun.elapsed().as_secs_f64()
    }

    /// Flushes the file, and returns the entries that were recorded so far.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn finish(&self) -> Result<Vec<Entry>, Error> {
        let mut sink = self.sink.lock().unwrap_or_else(PoisonError::into_inner);
        sink.file.flush().map_err(Error::io("writing the history"))?;
        Ok(std::mem::take(&mut sink.entries))
    }
}

/// Reads a history file.
///
/// # Errors
/// Fails if the file cannot be read or a line is invalid.
pub fn read(path: &Path) -> Result<Vec<Entry>, Error> {
    let file = File::open(path).map_err(Error::io(format!("opening {}", path.display())))?;
    let mut entries = Vec::new();
    for (number, line) in BufReader::new(file).lines().enumerate() {
        let line = line.map_err(Error::io("reading the history"))?;
        let entry = serde_json::from_str(&line).map_err(|error| {
            Error::failed(format!("{}:{}: {error}", path.display(), number + 1))
        })?;
        entries.push(entry);
    }
    Ok(entries)
}
