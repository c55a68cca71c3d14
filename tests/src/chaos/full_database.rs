//! The database's disk runs full under the load of the chaos test: calls wait or are refused with the cause, no node ends,
//! nothing is lost, and service returns once there is room.

use std::time::Duration;

use callboard_types::{ErrorKind, Retry};

use super::{
    Error, GIVE_UP, Options,
    client::Shared,
    run::{self, Summary},
    writes,
};

/// How long a write may wait.
const DEADLINE: Duration = Duration::from_secs(2);

/// How long the disk stays full after that: longer than a lease, and than an attempt of a client.
const STAYS_FULL: Duration = Duration::from_secs(5);

/// Pause between two writes.
const LOOK: Duration = Duration::from_millis(20);

/// What a refusal must say.
const CAUSE: &str = "the database's disk is full";

/// Fills the disk until a caller is told so, and makes room again.
///
/// # Errors
/// If the run could not be carried out. Broken promises are in the summary.
pub async fn run(options: &Options) -> Result<Summary, Error> {
    let options = Options { small_database_disk: true, kinds: Vec::new(), ..options.clone() };
    run::under(&options, async |cast, shared, nemesis| {
        writes::everywhere(cast.started).await?;
        let database = cast.database()?.lock().await;
        let disk = database.fill_disk().await?;
        cast.recorder.say("the database's disk is full");
        let told = until_told(shared, cast.started).await;
        tokio::time::sleep(STAYS_FULL).await;
        disk.empty()?;
        drop(database);
        // A database may end when it cannot write its log, and is started again. A node that ended is a finding.
        nemesis.heal().await?;
        let begun = super::now();
        writes::everywhere(cast.started).await?;
        cast.recorder.say(format!("the nodes commit {:?} after there is room", begun.elapsed()));
        told
    })
    .await
}

/// Writes new actors, first into the room that the database's files still have, until one is refused with the cause.
async fn until_told(shared: &Shared, nodes: u8) -> Result<(), Error> {
    let give_up = super::now() + GIVE_UP / 2;
    let mut last = "none failed".to_owned();
    let links = (1..=nodes).filter_map(|port| shared.link(port)).cycle();
    for (register, link) in (0..).zip(links).take_while(|_| super::now() < give_up) {
        if let Err(error) = link.unary(writes::request(register, DEADLINE)).await {
            last = error.to_string();
            shared.recorder().say(format!("a write failed: {last}"));
            if error.retry() == Retry::Never {
                return Err(Error::failed(format!("a write was refused for good: {last}")));
            }
            if error.kind == ErrorKind::StoreUnavailable && last.contains(CAUSE) {
                return Ok(());
            }
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(Error::failed(format!("no caller was told that the database's disk is full: {last}")))
}
