//! The systems, types, keys and actions that a request concerns.

/// One component of a target: its system, type, key or action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// Exactly this name.
    One(&'a str),
    /// All names with this prefix.
    All(&'a str),
}

/// The resources that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target<'a> {
    pub(super) system: Part<'a>,
    pub(super) actor_type: Part<'a>,
    pub(super) key: Part<'a>,
    pub(super) action: Part<'a>,
}

impl<'a> Target<'a> {
    /// The whole cluster.
    pub const CLUSTER: Target<'static> = Target {
        system: Part::All(""),
        actor_type: Part::All(""),
        key: Part::All(""),
        action: Part::All(""),
    };

    /// Returns the target for a whole system.
    #[must_use]
    pub fn system(system: &'a str) -> Self {
        Self { system: Part::One(system), ..Self::CLUSTER }
    }

    /// Returns the target for all actors of a type.
    #[must_use]
    pub fn of_type(system: &'a str, actor_type: &'a str) -> Self {
        Self { actor_type: Part::One(actor_type), ..Self::system(system) }
    }

    /// Returns the target for one actor. An empty key means the only actor of a named type, whose key is the type's
    /// name.
    #[must_use]
    pub fn actor(system: &'a str, actor_type: &'a str, key: &'a str) -> Self {
        let key = if key.is_empty() { actor_type } else { key };
        Self { key: Part::One(key), ..Self::of_type(system, actor_type) }
    }

    /// Returns the target for all actors of a type whose keys have this prefix.
    #[must_use]
    pub fn keys(system: &'a str, actor_type: &'a str, start: &'a str) -> Self {
        Self { key: Part::All(start), ..Self::of_type(system, actor_type) }
    }

    /// Narrows the target to one action.
    #[must_use]
    pub fn action(self, action: &'a str) -> Self {
        Self { action: Part::One(action), ..self }
    }
}

impl std::fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if *self == Self::CLUSTER {
            return f.write_str("the cluster");
        }
        let escape = |part: Part<'_>| match part {
            Part::One(text) => text.escape_debug().to_string(),
            Part::All(start) => format!("{}*", start.escape_debug()),
        };
        let parts = [self.system, self.actor_type, self.key].map(escape);
        f.write_str(parts.join("/").trim_end_matches("/*"))?;
        match self.action {
            Part::One(action) => write!(f, " {}", action.escape_debug()),
            Part::All(_) => Ok(()),
        }
    }
}

/// A [`Target`] that outlives its request: each part's text, and whether it is a prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnedTarget([(String, bool); 4]);

impl From<&Target<'_>> for OwnedTarget {
    fn from(target: &Target<'_>) -> Self {
        Self([target.system, target.actor_type, target.key, target.action].map(|part| match part {
            Part::One(text) => (text.to_owned(), false),
            Part::All(start) => (start.to_owned(), true),
        }))
    }
}

impl OwnedTarget {
    /// Borrows the target.
    #[must_use]
    pub fn get(&self) -> Target<'_> {
        let [system, actor_type, key, action] = self
            .0
            .each_ref()
            .map(|(text, is_prefix)| if *is_prefix { Part::All(text) } else { Part::One(text) });
        Target { system, actor_type, key, action }
    }
}
