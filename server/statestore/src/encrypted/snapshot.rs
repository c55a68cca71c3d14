//! Decrypts the rows of a snapshot.

use std::sync::Arc;

use async_trait::async_trait;

use super::Keys;
use crate::{Error, Scan, ScanPage, Snapshot};

pub(super) struct DecryptingSnapshot {
    pub(super) snapshot: Box<dyn Snapshot>,
    pub(super) keys: Arc<Keys>,
}

#[async_trait]
impl Snapshot for DecryptingSnapshot {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        let mut page = self.snapshot.scan(scan).await?;
        for row in &mut page.rows {
            self.keys.open_scanned(scan, row).map_err(|error| match error {
                Error::Rejected(why) => Error::Rejected(format!(
                    "actor {}/{}/{} cannot be read: {why}",
                    scan.system, scan.actor_type, row.key
                )),
                other => other,
            })?;
        }
        Ok(page)
    }
}
