//! The checkpoints from which a retry of the run continues its failed steps, as derived from the journal.

use std::collections::BTreeMap;

use crate::{
    journal::{Entry, Event},
    pending::Pending,
    value::Value,
};

/// For each step that has not begun again, the fingerprint of its arguments and its last checkpoint.
#[derive(Debug, Default)]
pub(super) struct Checkpoints(BTreeMap<String, (String, Value)>);

impl Checkpoints {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies an entry that a retry has discarded.
    pub(super) fn on_discarded(&mut self, entry: &Entry) {
        if let Some(checkpoint) = entry.checkpoint.as_deref() {
            self.0.insert(entry.name.clone(), (entry.arguments.clone(), checkpoint.clone()));
        } else if entry.event == Event::Ended {
            self.remove(&entry.name);
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Returns the checkpoint of a step that begins again, unless its arguments have changed.
    pub(super) fn of(&self, step: &Pending) -> Option<Value> {
        let (arguments, checkpoint) = self.0.get(&step.name)?;
        (*arguments == step.arguments).then(|| checkpoint.clone())
    }
}
