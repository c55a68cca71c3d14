//! Summarises the warnings that replayed runs would get.

use std::collections::BTreeMap;

use callboard_workflow::Warning;

/// The runs with one kind of warning.
struct Group {
    runs: usize,
    /// The run whose name sorts first, and its message.
    example: (String, String),
}

/// The groups by their reason.
#[derive(Default)]
pub(super) struct Warnings(BTreeMap<String, Group>);

impl Warnings {
    pub(super) fn add(&mut self, run: &str, warnings: &[Warning]) {
        for Warning { reason, message } in warnings {
            let example = (run.to_owned(), message.clone());
            let empty = Group { runs: 0, example: example.clone() };
            let group = self.0.entry(reason.clone()).or_insert(empty);
            group.runs += 1;
            if example < group.example {
                group.example = example;
            }
        }
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(reason, Group { runs, example: (run, message) })| match runs {
            1 => format!("{run} would get {reason}: {message}"),
            _ => format!("{runs} runs, such as {run}, would get {reason}: {message}"),
        })
    }
}
