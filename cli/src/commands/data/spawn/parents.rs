//! The rules of `--parent`, which assign Spawn's rows to actor types.

use std::str::FromStr;

/// `TYPE` or `TYPE=PATTERN`.
#[derive(Clone)]
pub(super) struct Parent {
    pub(super) actor_type: String,
    pattern: String,
}

impl Parent {
    /// Returns true if the pattern matches the actor's name, or is the full name of its state's message.
    pub(super) fn matches(&self, name: &str, type_url: &str) -> bool {
        match self.pattern.split_once('*') {
            Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => name == self.pattern || type_url.rsplit('/').next() == Some(&self.pattern),
        }
    }
}

impl FromStr for Parent {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (actor_type, pattern) = text.split_once('=').unwrap_or((text, "*"));
        let actor_type = actor_type.trim().to_owned();
        let pattern = pattern.trim().to_owned();
        if actor_type.is_empty()
            || actor_type.contains('*')
            || pattern.is_empty()
            || pattern.matches('*').count() > 1
        {
            return Err(
                "expected TYPE or TYPE=PATTERN with at most one * in the pattern, as in Cart=cart-*",
            );
        }
        Ok(Self { actor_type, pattern })
    }
}
