//! Runs the conformance suite on a user's database, in a scratch schema or directory.

mod scratch;

use std::time::Duration;

use async_recursion::async_recursion as boxed;
pub use callboard_statestore::Error;
use callboard_statestore::{conformance, with_shared_store_rules, with_store_rules};
use futures::{FutureExt as _, future::BoxFuture};
use tokio::{sync::mpsc, time::timeout};

use crate::dump::{Loader, Snapshot};
use scratch::Scratch;

/// The time limit of one check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum length of a failure's message. A failed comparison can print megabytes of state.
const MESSAGE_BYTES_MAX: usize = 1_000;

/// One rule that the database must follow.
#[derive(Clone, Copy, Debug)]
pub struct Check {
    /// The name of the rule.
    pub name: &'static str,
    run: fn(&mut Scratch) -> BoxFuture<'_, ()>,
}

macro_rules! checks {
    ($module:ident: $($rule:ident)*) => {
        [$(Check { name: stringify!($rule), run: |scratch| Box::pin($module::$rule(scratch)) }),*]
    };
}

/// Checks one database. Once [`create`](Self::create) has succeeded, the caller must call [`remove`](Self::remove).
#[derive(Debug)]
pub struct Checker {
    scratch: Scratch,
}

impl Checker {
    /// Connects to the database of a store URL, and verifies its settings. It changes nothing.
    ///
    /// # Errors
    /// Fails if the URL is invalid, if the server is unreachable, or if a node would refuse the server.
    #[boxed]
    pub async fn connect(url: &str) -> Result<Self, Error> {
        Ok(Self { scratch: Scratch::connect(url).await? })
    }

    /// Describes the scratch schema or directory, with its name.
    #[must_use]
    pub fn location(&self) -> String {
        self.scratch.to_string()
    }

    /// Creates the scratch schema or directory.
    ///
    /// # Errors
    /// Fails if the user lacks a privilege.
    #[boxed]
    pub async fn create(&self) -> Result<(), Error> {
        self.scratch.create().await
    }

    /// Creates the tables.
    ///
    /// # Errors
    /// Fails if the database rejects a migration.
    #[boxed]
    pub async fn migrate(&self) -> Result<(), Error> {
        self.scratch.open().await.map(drop)
    }

    /// Lists the checks that apply to this database.
    #[must_use]
    pub fn checks(&self) -> Vec<Check> {
        let schema = self.scratch.schema();
        let mut checks = Vec::from(with_store_rules!(checks!(conformance:)));
        if schema.is_some() {
            checks.extend(with_shared_store_rules!(checks!(conformance:)));
        }
        if schema.is_none_or(|schema| !schema.is_pooled()) {
            checks.extend(checks!(self: a_full_backup_is_restored));
        }
        checks
    }

    /// Runs a check on empty tables. Returns the reason if the check fails. A failing check also calls the panic hook.
    ///
    /// # Errors
    /// Fails if the tables cannot be emptied, in which case no further check can run.
    #[boxed]
    pub async fn run(&self, check: Check) -> Result<Option<String>, Error> {
        let mut scratch = self.scratch.clone();
        timeout(CHECK_TIMEOUT, scratch.clear()).await.map_err(|_| timed_out())??;
        let rule = std::panic::AssertUnwindSafe((check.run)(&mut scratch)).catch_unwind();
        let panic = match timeout(CHECK_TIMEOUT, rule).await {
            Ok(Ok(())) => return Ok(None),
            Ok(Err(panic)) => panic,
            Err(_) => return Ok(Some(timed_out().to_string())),
        };
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message =
            formatted.or_else(|| panic.downcast_ref().copied()).unwrap_or("the check panicked");
        Ok(Some(message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned()))
    }

    /// Removes the scratch schema or directory, even after a cancelled migration or check.
    ///
    /// # Errors
    /// Fails if the database is unavailable.
    #[boxed]
    pub async fn remove(&self) -> Result<(), Error> {
        timeout(CHECK_TIMEOUT, self.scratch.remove()).await.map_err(|_| timed_out())?
    }
}

fn timed_out() -> Error {
    Error::Unavailable(format!("no result after {} s", CHECK_TIMEOUT.as_secs()))
}

/// Covers the statements of backups and restores, which are not part of the store's trait.
async fn a_full_backup_is_restored(scratch: &mut Scratch) {
    // This rule leaves one row in each of several tables.
    conformance::a_commit_is_seen_through_another_handle(scratch).await;
    scratch.close_stores().await;
    let backup = dump(scratch).await;
    assert!(!backup.is_empty(), "the backup is empty");
    scratch.clear().await.expect("empty the tables");
    let store = scratch.open().await.expect("open the store");
    let mut loader = Loader::begin(&store).await.expect("start the restore");
    for chunk in &backup {
        loader.load(chunk).await.expect("restore rows");
    }
    loader.end().await.expect("count the restored rows");
    store.finish_restore("check").await.expect("finish the restore");
    scratch.close_stores().await;
    assert!(dump(scratch).await == backup, "the restored rows differ from the backup");
}

async fn dump(scratch: &Scratch) -> Vec<Vec<u8>> {
    let store = scratch.open().await.expect("open the store");
    let mut snapshot = Snapshot::prepare(&store).await.expect("connect for a backup");
    snapshot.take().await.expect("take a snapshot");
    let (sender, mut receiver) = mpsc::channel(1);
    let mut chunks = Vec::new();
    let receiving = async {
        while let Some(chunk) = receiver.recv().await {
            chunks.push(chunk);
        }
    };
    let (sent, ()) = tokio::join!(snapshot.send(sender), receiving);
    sent.expect("read the snapshot");
    chunks
}
