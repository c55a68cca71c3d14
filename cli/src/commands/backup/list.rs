//! `callboard backup list`.

use callboard_server::backup::{Bucket, Catalog, show_time};
use serde::Serialize;

use super::source::{Location, failure};
use crate::{args::Global, failure::Failure, output::Printable};

/// A range of times that can be restored. For a full backup, it is a single time.
#[derive(Serialize)]
struct Range {
    backup: &'static str,
    from: String,
    to: String,
    period: Option<u32>,
    bytes: Option<u64>,
    /// The name of a full backup's file, relative to the URL.
    file: Option<String>,
}

impl Printable for Range {
    const KIND: &'static str = "BackupRange";
    const COLUMNS: &'static [&'static str] = &["BACKUP", "FROM", "TO", "PERIOD", "BYTES"];

    fn cells(&self) -> Vec<String> {
        let period = self.period.map(|it| it.to_string()).unwrap_or_default();
        let bytes = self.bytes.map(|it| it.to_string()).unwrap_or_default();
        vec![self.backup.to_owned(), self.from.clone(), self.to.clone(), period, bytes]
    }

    fn name(&self) -> String {
        self.to.clone()
    }
}

pub(super) async fn run(location: &Location, global: &Global) -> Result<(), Failure> {
    let bucket = Bucket::open(&location.load()?.0).map_err(failure)?;
    let catalog = Catalog::read(&bucket).await.map_err(failure)?;
    // This fails with the reason if nothing can be restored.
    catalog.choose(None, None).map_err(failure)?;
    let continuous = catalog.periods().into_iter().map(|period| Range {
        backup: "continuous",
        from: show_time(period.start),
        to: show_time(period.end),
        period: Some(period.number),
        bytes: None,
        file: None,
    });
    let full = catalog.full.iter().map(|backup| Range {
        backup: "full",
        from: show_time(backup.time),
        to: show_time(backup.time),
        period: None,
        bytes: Some(backup.bytes),
        file: Some(backup.path()),
    });
    Ok(global.printer().list(&Vec::from_iter(continuous.chain(full)), false)?)
}
