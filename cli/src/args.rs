//! Global flags, which every command accepts.

use std::{io, time::Duration};

use clap::{ArgAction, Args};

use crate::{
    connection::Connection,
    failure::Failure,
    output::{Color, Confirmation, Format, Printer, Reporter},
    security::Security,
};

/// The node address to use when neither a flag nor an environment variable sets one.
const DEFAULT_SERVER: &str = "127.0.0.1:7070";

/// Flags that every command takes, before or after its name.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Output format for stdout
    #[arg(short, long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) output: Format,

    /// Address of the node, as host:port. Add the prefix https:// for TLS
    #[arg(
        long,
        global = true,
        env = "CALLBOARD_SERVER",
        default_value = DEFAULT_SERVER,
        value_name = "HOST:PORT"
    )]
    pub(crate) server: String,

    /// Name of the context (saved connection profile) to use instead of the current context (see
    /// `callboard context add`)
    #[arg(
        long,
        global = true,
        env = "CALLBOARD_CONTEXT",
        default_value = "",
        hide_default_value = true,
        value_name = "NAME"
    )]
    pub(crate) context: String,

    #[command(flatten)]
    pub(crate) security: Security,

    /// Name of the system (a named group of actors and their types) to work in
    #[arg(long, global = true, default_value = "default", value_name = "NAME")]
    pub(crate) system: String,

    /// Timeout for each call, for example 500ms, 2s or 1m
    #[arg(
        long,
        global = true,
        default_value = "30s",
        value_parser = crate::duration::parse,
        value_name = "TIME"
    )]
    pub(crate) timeout: Duration,

    /// Print only errors on stderr
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,

    /// Print progress details on stderr; repeat for more detail
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(crate) verbose: u8,

    /// When to use colour on stderr
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    pub(crate) color: Color,
}

// === impl Global ===

impl Global {
    /// Connects to the chosen node.
    pub(crate) async fn connect(&self) -> Result<Connection, Failure> {
        self.reporter().detail(&format!("connecting to {}", self.server));
        Connection::open(self.security.route(&self.server)?, self.timeout).await
    }

    /// Returns a printer that writes to stdout in the chosen format.
    pub(crate) fn printer(&self) -> Printer<io::StdoutLock<'static>> {
        Printer::new(self.output, io::stdout().lock())
    }

    /// Prints the document of a command that has only changed something, if the output format is JSON.
    pub(crate) fn confirm(&self, done: &Confirmation) -> Result<(), Failure> {
        if matches!(self.output, Format::Json | Format::Jsonl) {
            self.printer().one(done)?;
        }
        Ok(())
    }

    /// Returns a reporter that writes to stderr at the chosen verbosity.
    pub(crate) fn reporter(&self) -> Reporter {
        Reporter { level: if self.quiet { -1 } else { i16::from(self.verbose) } }
    }
}
