//! Newtypes for ids and counters, so that they cannot be mixed up.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl $name {
            /// The value before the first valid one.
            pub const ZERO: Self = Self(0);

            /// Returns the next number.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The id of a node. A cluster never reuses an id; 0 means no node.
    NodeId
}
number! {
    /// The id of a host session on the node that accepted it. 0 means no session.
    SessionId
}
number! {
    /// The fencing token of a shard. The control plane increments it each time the shard changes owner. 0 means that
    /// the shard has never been owned.
    Epoch
}
number! {
    /// The number of an actor's turns that are committed or waiting to be committed. It starts at 0 and never
    /// decreases.
    Revision
}
