//! Prints the output of commands, either one value or a list, in the format that the user chose.
//!
//! Only data goes to stdout. Status messages go to stderr through [`Reporter`]. The JSON output is a stable interface:
//! every document carries [`API_VERSION`], fields are only added within a version, and snapshot tests check them. Table
//! output is for humans and may change at any time.
//!
//! Both [`Printer`] and [`Reporter`] escape control characters, so commands do not have to.

mod confirmation;
pub(crate) mod escape;
mod script;

use std::io::{self, IsTerminal as _, Write};

use clap::ValueEnum;
use comfy_table::{Table, presets};
use serde::Serialize;

use crate::name;
pub(crate) use confirmation::Confirmation;
pub(crate) use escape::visible;
use escape::{Escaping, visible_lines};

/// The version of the JSON output format.
pub(crate) const API_VERSION: &str = "callboard.io/cli/v1";

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A table for humans. The layout may change between releases.
    #[default]
    Table,
    /// One indented JSON document.
    Json,
    /// One JSON document per item, each on its own line.
    Jsonl,
    /// Only names, one per line, in the form that other commands accept. Names with control characters are
    /// percent-encoded.
    Name,
}

/// When to use colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// Use colour on a terminal, unless NO_COLOR is set.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

impl Color {
    /// Returns true if messages on stderr may use colour.
    pub(crate) fn on_stderr(self) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::Auto => {
                let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
                !no_color && io::stderr().is_terminal()
            }
        }
    }
}

/// A value that a command can print in every output format.
pub(crate) trait Printable: Serialize {
    /// The `kind` of its JSON document.
    const KIND: &'static str;
    /// The column headings in table output.
    const COLUMNS: &'static [&'static str];

    /// Returns one table cell per column.
    fn cells(&self) -> Vec<String>;

    /// Returns the value's name, in the form that other commands accept.
    fn name(&self) -> String;

    /// Returns the lines to print for `-o name`.
    fn names(&self) -> Vec<String> {
        vec![self.name()]
    }

    /// Writes the human-readable form of a single value.
    ///
    /// The printer escapes control characters, but it cannot distinguish line breaks in user data from those in the
    /// layout. Pass user data through [`visible`], [`pairs`] or [`columns`].
    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let rows = Self::COLUMNS.iter().zip(self.cells());
        pairs(out, rows.map(|(label, text)| (label.to_lowercase(), text)))
    }
}

/// Writes `label: value` lines with the values aligned. A row with an empty label continues the previous row.
pub(crate) fn pairs(
    out: &mut dyn Write,
    rows: impl IntoIterator<Item = (String, String)>,
) -> io::Result<()> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for (label, text) in rows {
        let label = if label.is_empty() { label } else { format!("{label}:") };
        table.add_row([visible(&label), visible(&text)]);
    }
    write_table(out, &table)
}

/// Writes a list as columns.
pub(crate) fn columns<'a>(
    out: &mut dyn Write,
    headings: &[&str],
    rows: impl IntoIterator<Item = Vec<String>> + 'a,
) -> io::Result<()> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(headings.iter().map(ToString::to_string));
    table.add_rows(
        rows.into_iter().map(|row| row.iter().map(|cell| visible(cell)).collect::<Vec<_>>()),
    );
    write_table(out, &table)
}

/// Returns the number of terminal columns that a line occupies.
pub(crate) fn width(line: &str) -> usize {
    let mut table = Table::new();
    // A column is never narrower than one character, so measure the line with one more.
    table.add_row([format!("{line}.")]);
    usize::from(table.column_max_content_widths()[0]) - 1
}

/// Writes a table without the padding that comfy-table adds at the start and end of each line.
fn write_table(out: &mut dyn Write, table: &Table) -> io::Result<()> {
    for line in table.lines() {
        writeln!(out, "{}", line.strip_prefix(' ').unwrap_or(&line).trim_end())?;
    }
    Ok(())
}

/// Writes data to stdout.
pub(crate) struct Printer<W> {
    format: Format,
    out: Escaping<W>,
}

// === impl Printer ===

impl<W: Write> Printer<W> {
    /// Creates a printer that writes to `out`.
    pub(crate) fn new(format: Format, out: W) -> Self {
        Self { format, out: Escaping(out) }
    }

    /// Prints one value.
    pub(crate) fn one<T: Printable>(&mut self, item: &T) -> io::Result<()> {
        match self.format {
            Format::Table => item.describe(&mut self.out)?,
            Format::Json => self.document(T::KIND, item, true)?,
            Format::Jsonl => self.document(T::KIND, item, false)?,
            Format::Name => self.names(item)?,
        }
        self.out.flush()
    }

    /// Prints a list. `truncated` means that more items exist than `items` contains.
    pub(crate) fn list<T: Printable>(&mut self, items: &[T], truncated: bool) -> io::Result<()> {
        match self.format {
            Format::Table => {
                columns(&mut self.out, T::COLUMNS, items.iter().map(Printable::cells))?;
            }
            Format::Json => {
                let list = List { items, truncated };
                self.document(&format!("{}List", T::KIND), &list, true)?;
            }
            Format::Jsonl => {
                for item in items {
                    self.document(T::KIND, item, false)?;
                }
            }
            Format::Name => items.iter().try_for_each(|item| self.names(item))?,
        }
        self.out.flush()
    }

    /// Prints preformatted text, regardless of the output format.
    pub(crate) fn text(&mut self, text: &str) -> io::Result<()> {
        self.out.write_all(text.as_bytes())?;
        self.out.flush()
    }

    /// Erases the terminal and moves the cursor to its top.
    pub(crate) fn clear_screen(&mut self) -> io::Result<()> {
        self.out.0.write_all(b"\x1b[H\x1b[2J")
    }

    fn names(&mut self, item: &impl Printable) -> io::Result<()> {
        item.names().iter().try_for_each(|it| writeln!(self.out, "{}", name::encode(it)))
    }

    fn document(&mut self, kind: &str, value: &impl Serialize, indented: bool) -> io::Result<()> {
        let document = Document { api_version: API_VERSION, kind, value };
        if indented {
            serde_json::to_writer_pretty(&mut self.out, &document)?;
        } else {
            serde_json::to_writer(&mut self.out, &document)?;
        }
        writeln!(self.out)
    }
}

/// A JSON output document: `apiVersion` and `kind`, followed by the fields of `value`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Document<'a, T> {
    /// Always [`API_VERSION`].
    pub(crate) api_version: &'a str,
    /// The type of the value, such as `Actor`.
    pub(crate) kind: &'a str,
    /// The value, whose fields are flattened into the document.
    #[serde(flatten)]
    pub(crate) value: &'a T,
}

#[derive(Serialize)]
struct List<'a, T> {
    items: &'a [T],
    truncated: bool,
}

/// Prints status messages for the user on stderr.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reporter {
    /// The verbosity: -1 prints only errors, 0 adds results and hints, and 1 or more adds progress details.
    pub(crate) level: i16,
}

// === impl Reporter ===

impl Reporter {
    /// Prints a one-line status message, unless `-q` is set.
    pub(crate) fn note(self, text: &str) {
        self.paragraph(&visible(text));
    }

    /// Like [`note`](Self::note), but for several lines. Line breaks are not escaped, so `text` must not contain line
    /// breaks from untrusted data.
    pub(crate) fn paragraph(self, text: &str) {
        if self.level >= 0 {
            print_stderr(text);
        }
    }

    /// Prints a warning, unless `-q` is set.
    pub(crate) fn warn(self, text: &str) {
        self.note(&format!("warning: {text}"));
    }

    /// Warns that the result lacks the data of nodes that did not respond.
    pub(crate) fn warn_unresponsive_nodes(self, nodes: &[u64]) {
        for node in nodes {
            self.warn(&format!("node {node} did not respond; its data is missing from the result"));
        }
    }

    /// Prints a progress detail if `-v` is set.
    pub(crate) fn detail(self, text: &str) {
        if self.level >= 1 {
            print_stderr(&visible(text));
        }
    }
}

/// Writes lines to stderr, with control characters escaped.
pub(crate) fn print_stderr(text: &str) {
    print_stderr_escaped(&visible_lines(text));
}

/// Writes already escaped text, which may contain colour codes, to stderr. Ignores write errors.
pub(crate) fn print_stderr_escaped(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Formats a timestamp as RFC 3339. Returns "-" for 0, which the protocol uses for "never".
pub(crate) fn time(unix_ms: i64) -> String {
    match u64::try_from(unix_ms) {
        Ok(ms) if ms > 0 => {
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms);
            humantime::format_rfc3339_seconds(time).to_string()
        }
        _ => "-".into(),
    }
}

/// Formats a duration in microseconds with about three significant digits.
pub(crate) fn micros(micros: u64) -> String {
    let time = micros as f64;
    match micros {
        0..1_000 => format!("{micros}us"),
        1_000..100_000 => format!("{:.1}ms", time / 1e3),
        100_000..1_000_000 => format!("{:.0}ms", time / 1e3),
        1_000_000..60_000_000 => format!("{:.1}s", time / 1e6),
        _ => humantime::format_duration(std::time::Duration::from_secs(micros / 1_000_000))
            .to_string(),
    }
}
