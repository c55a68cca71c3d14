//! Fills the database's disk under the chaos workload. Calls must wait or be rejected with the cause, no node may exit,
//! no data may be lost, and service must resume once space is freed.

use std::time::Duration;

use callboard_types::{ErrorKind, Retry};

use super::{
    CALL_TIMEOUT, Error, Options,
    client::Shared,
    run::{self, Summary},
    writes,
};

/// The deadline of a write.
const DEADLINE: Duration = Duration::from_secs(2);

/// How long the disk stays full after a write is rejected. This is longer than a lease and than a client's attempt.
const STAYS_FULL: Duration = Duration::from_secs(5);

/// Pause between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

/// The text that the error must contain.
const CAUSE: &str = "the database's disk is full";

/// Fills the disk until a caller receives the disk-full error, then frees the space.
///
/// # Errors
/// Fails if the run could not be completed. Violations are reported in the summary instead.
pub async fn run(options: &Options) -> Result<Summary, Error> {
    let options = Options { small_database_disk: true, kinds: Vec::new(), ..options.clone() };
    run::run_with_faults(&options, async |testbed, shared, nemesis| {
        writes::write_through_all_nodes(testbed.started).await?;
        let database = testbed.database()?.lock().await;
        let disk = database.fill_disk().await?;
        testbed.recorder.log("the database's disk is full");
        let rejected = write_until_rejected(shared, testbed.started).await;
        tokio::time::sleep(STAYS_FULL).await;
        disk.empty()?;
        drop(database);
        // Restart the database, which may exit if it cannot write its log. A node that exited is reported as a finding.
        nemesis.heal().await?;
        let begun = super::now();
        writes::write_through_all_nodes(testbed.started).await?;
        testbed
            .recorder
            .log(format!("the nodes committed again {:?} after space was freed", begun.elapsed()));
        rejected
    })
    .await
}

/// Writes to new actors until a write fails with [`CAUSE`]. The first writes still fit in the database's existing
/// files.
async fn write_until_rejected(shared: &Shared, nodes: u8) -> Result<(), Error> {
    let give_up = super::now() + CALL_TIMEOUT / 2;
    let mut last = "none failed".to_owned();
    let connections = (1..=nodes).filter_map(|port| shared.connection(port)).cycle();
    for (register, connection) in (0..).zip(connections).take_while(|_| super::now() < give_up) {
        if let Err(error) = connection.unary(writes::request(register, DEADLINE)).await {
            last = error.to_string();
            shared.recorder().log(format!("a write failed: {last}"));
            if error.retry() == Retry::Never {
                return Err(Error::failed(format!(
                    "a write failed with a permanent error: {last}"
                )));
            }
            if error.kind == ErrorKind::StoreUnavailable && last.contains(CAUSE) {
                return Ok(());
            }
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
    Err(Error::failed(format!("no caller received the disk-full error: {last}")))
}
