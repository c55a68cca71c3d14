//! Runs openraft's storage test suite against the log, the state machine and the snapshot store.

use std::sync::Arc;

use callboard_types::{NoCipher, NodeId};
use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

use super::{
    log_store::LogStore, snapshot_store::SnapshotStore, snapshot_trigger::SnapshotTrigger,
    state_machine::StateMachine, types::TypeConfig,
};
use crate::view::Publisher;

struct TempDirStoreBuilder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for TempDirStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = LogStore::open(&directory.path().join("log.redb"), NoCipher::shared())
            .expect("an empty log");
        let snapshots =
            SnapshotStore::open(&directory.path().join("snapshot.redb"), NoCipher::shared())
                .expect("no snapshot");
        let publisher = Publisher::new(NodeId(1));
        let snapshot_trigger = SnapshotTrigger::new(1_000);
        let machine = StateMachine::new(Arc::default(), snapshots, publisher, snapshot_trigger);
        Ok((directory, log, machine))
    }
}

#[test]
fn log_and_state_machine_pass_openrafts_suite() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.expect("a runtime").block_on(Suite::test_all(TempDirStoreBuilder)).expect("conforming");
}
