//! The output of a command that prints shell code.

use std::io::{self, Write};

use serde::Serialize;

use super::{Format, Printable, Printer};

#[derive(Serialize)]
struct Script<'a> {
    script: &'a str,
}

impl Printable for Script<'_> {
    const KIND: &'static str = "Script";
    const COLUMNS: &'static [&'static str] = &["SCRIPT"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        self.script.to_owned()
    }
}

impl<W: Write> Printer<W> {
    /// Prints shell code as it is, or within a JSON document.
    pub(crate) fn script(&mut self, script: &str) -> io::Result<()> {
        match self.format {
            Format::Table | Format::Name => self.text(script),
            Format::Json | Format::Jsonl => self.one(&Script { script }),
        }
    }
}
