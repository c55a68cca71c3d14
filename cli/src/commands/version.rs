//! `callboard version`.

use serde::Serialize;

use crate::{args::Global, failure::Failure, output::Printable};

/// The versions of this binary.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    version: &'static str,
    protocol: &'static str,
    /// The version of the time zone database that a node on this machine would use.
    time_zones: String,
    /// The commit that the binary was built from, or "unknown".
    commit: &'static str,
}

impl Printable for Version {
    const KIND: &'static str = "Version";
    const COLUMNS: &'static [&'static str] = &["CALLBOARD", "PROTOCOL", "TIME ZONES", "COMMIT"];

    fn cells(&self) -> Vec<String> {
        vec![self.version.into(), self.protocol.into(), self.time_zones.clone(), self.commit.into()]
    }

    fn name(&self) -> String {
        self.version.into()
    }
}

/// Prints the versions.
pub(super) fn run(global: &Global) -> Result<(), Failure> {
    let version = Version {
        version: env!("CARGO_PKG_VERSION"),
        protocol: "1.2",
        time_zones: callboard_server::time_zones(),
        commit: env!("CALLBOARD_COMMIT"),
    };
    Ok(global.printer().one(&version)?)
}
