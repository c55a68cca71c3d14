//! The claims of a token, in the form that access rules use.

use std::collections::BTreeMap;

/// The fields of a JSON object in a token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims(pub BTreeMap<String, Claim>);

/// The value of one claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A string.
    Text(String),
    /// An array of strings.
    Texts(Vec<String>),
    /// An integer or an array of integers, in decimal.
    Integers(Vec<String>),
    /// An object.
    Object(Claims),
    /// Any other value, such as a boolean or an array of objects.
    Other,
}

impl Claims {
    /// Finds a claim by name. A dot selects a field of a nested object, unless a claim has the dot in its own name.
    ///
    /// If the path leads through a value that is not an object, this returns [`Claim::Other`] instead of `None`. Such a
    /// claim counts as unreadable, not as absent.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Claim> {
        self.0.get(name).or_else(|| {
            name.rmatch_indices('.').find_map(|(dot, _)| match self.0.get(&name[..dot])? {
                Claim::Object(inner) => inner.get(&name[dot + 1..]),
                _ => Some(&Claim::Other),
            })
        })
    }
}

impl Claim {
    /// Returns the values that a placeholder can match, or `None` if the claim has none.
    pub(super) fn values(&self) -> Option<&[String]> {
        match self {
            Self::Text(text) => Some(std::slice::from_ref(text)),
            Self::Texts(values) | Self::Integers(values) => Some(values),
            Self::Object(_) | Self::Other => None,
        }
    }
}
