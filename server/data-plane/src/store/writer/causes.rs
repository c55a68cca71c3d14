//! Collects the causes of failed commits during one outage of the store.
//!
//! The latest failure alone often shows only a consequence. A database whose disk is full first reports that, then
//! times out on locks, and finally crashes and refuses connections.

use std::fmt;

/// How many different causes are kept. The first ones stay, because they are the most likely to explain the others.
const CAUSES_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct Causes {
    latest: String,
    /// The distinct causes, in the order in which they first occurred.
    seen: Vec<String>,
}

impl Causes {
    /// Starts the causes of an outage with its first failure.
    pub(super) fn of(why: &str) -> Self {
        let mut causes = Self::default();
        causes.add(why);
        causes
    }

    pub(super) fn add(&mut self, why: &str) {
        // Keep only the text before the colon. The rest may name hosts and users of the database, which callers must
        // not learn.
        why.split(':').next().unwrap_or(why).clone_into(&mut self.latest);
        if self.seen.len() < CAUSES_MAX && !self.seen.contains(&self.latest) {
            self.seen.push(self.latest.clone());
        }
    }
}

impl fmt::Display for Causes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.latest)?;
        for (index, cause) in self.seen.iter().filter(|cause| **cause != self.latest).enumerate() {
            write!(f, "{}{cause}", if index == 0 { "; earlier: " } else { "; " })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text<'a>(failures: impl IntoIterator<Item = &'a str>) -> String {
        let mut causes = Causes::default();
        failures.into_iter().for_each(|why| causes.add(why));
        causes.to_string()
    }

    #[test]
    fn each_cause_is_named_once_and_without_its_details() {
        assert_eq!(text(["full: table a", "full: table b"]), "full");
        assert_eq!(text(["slow", "full: at db:3306", "busy", "full"]), "full; earlier: slow; busy");
    }

    #[test]
    fn the_first_causes_and_the_latest_are_kept() {
        assert_eq!(text("a b c d e f g h i j".split(' ')), "j; earlier: a; b; c; d; e; f; g; h");
    }
}
