//! The compensations that have not ended, as derived from the journal.

use crate::{
    journal::{Entry, UNDO_PREFIX},
    value::Value,
};

#[derive(Debug)]
pub(super) struct Undo {
    /// The operation to compensate.
    pub(super) of: String,
    /// The name of the compensation.
    pub(super) name: String,
    /// The operation's result.
    pub(super) value: Option<Value>,
    /// The step's idempotency key. Format 1 lacks it.
    pub(super) key: String,
}

#[derive(Debug, Default)]
pub(super) struct UndoStack {
    /// The last compensation runs first.
    due: Vec<Undo>,
    /// An operation that began without the compensation which the code now declares for it.
    pub(super) added: Option<String>,
}

impl UndoStack {
    pub(super) fn next(&self) -> Option<&Undo> {
        self.due.last()
    }

    pub(super) fn on_ended(&mut self, entry: &Entry) {
        if entry.name.starts_with(UNDO_PREFIX) {
            self.due.pop_if(|undo| undo.name == entry.name);
        } else if entry.undo {
            let name = format!("{UNDO_PREFIX}{}", entry.name);
            self.due.push(Undo {
                of: entry.name.clone(),
                name,
                value: entry.value.clone(),
                key: entry.key.clone(),
            });
        }
    }

    /// Passes a late result to the step's compensation, or adds another compensation if that one may have begun. The new
    /// name gives it a new idempotency key, because a service would ignore a repeated one.
    pub(super) fn on_ended_late(&mut self, number: u64, entry: Entry) {
        let unstarted = self.due.len().saturating_sub(usize::from(entry.undo));
        match self.due[..unstarted].iter_mut().rfind(|undo| undo.of == entry.name) {
            Some(undo) => undo.value = undo.value.take().or(entry.value),
            None if entry.undo => {
                let name = format!("{UNDO_PREFIX}${number}/{}", entry.name);
                self.due.insert(
                    unstarted,
                    Undo { of: entry.name, name, value: entry.value, key: entry.key },
                );
            }
            None => {}
        }
    }
}
