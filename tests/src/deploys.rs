//! The deployment test: thousands of actors stay under load while their hosts are upgraded.
//!
//! 1. Version 1 creates the actors.
//! 2. Version 2 renames a state field, adds fields and removes an action. It runs alongside version 1 for a while.
//! 3. Version 3 cannot read any state, and is rolled back.
//! 4. Version 4 restores the action that version 2 removed.
//!
//! The node is real, and the hosts are SDK programs in `hosts/`. Every call has a number, which its actor records. At
//! the end, each actor must have the number of every acknowledged call exactly once, and no other number.

pub mod call_log;
pub mod load;
pub mod phases;
pub mod verify;

use std::{path::PathBuf, time::Duration};

pub use crate::Error;

/// The type of the actors.
pub const TYPE: &str = "Account";

/// The configuration of a deployment test.
#[derive(Debug, Clone)]
pub struct Options {
    /// The `callboard` binary.
    pub node_bin: PathBuf,
    /// The directory for data and logs.
    pub folder: PathBuf,
    /// The number of actors.
    pub actors: u32,
    /// The minimum time for which the broken version 3 runs.
    pub bad: Duration,
    /// The seed for all random choices.
    pub seed: u64,
}
