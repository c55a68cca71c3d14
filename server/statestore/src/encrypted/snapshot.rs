//! Decrypts the rows of a snapshot.

use std::sync::Arc;

use async_trait::async_trait;

use super::Keys;
use crate::{EntryPage, Error, KeyRead, Scan, ScanPage, Snapshot};

pub(super) struct DecryptingSnapshot {
    pub(super) snapshot: Box<dyn Snapshot>,
    pub(super) keys: Arc<Keys>,
}

impl DecryptingSnapshot {
    fn open(
        &self,
        system: &Arc<str>,
        actor_type: &Arc<str>,
        mut page: ScanPage,
    ) -> Result<ScanPage, Error> {
        for row in &mut page.rows {
            self.keys.open_scanned(system, actor_type, row).map_err(|error| match error {
                Error::Rejected(why) => Error::Rejected(format!(
                    "actor {system}/{actor_type}/{} cannot be read: {why}",
                    row.key
                )),
                other => other,
            })?;
        }
        Ok(page)
    }
}

#[async_trait]
impl Snapshot for DecryptingSnapshot {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        let page = self.snapshot.scan(scan).await?;
        self.open(&scan.system, &scan.actor_type, page)
    }

    async fn entries(&mut self, scan: &Scan) -> Result<EntryPage, Error> {
        self.snapshot.entries(scan).await
    }

    async fn count(&mut self, scan: &Scan) -> Result<u64, Error> {
        self.snapshot.count(scan).await
    }

    async fn get(&mut self, read: &KeyRead) -> Result<ScanPage, Error> {
        let page = self.snapshot.get(read).await?;
        self.open(&read.system, &read.actor_type, page)
    }
}
