//! Opens a node's store, after following a move or restoring a backup, and runs the backups and moves.

use std::sync::Arc;

use callboard_control_plane::{
    Handle as ControlHandle,
    health::{Reason, StoreHealth},
};
use callboard_proto::control::v1::RestoredBackup;
use callboard_statestore_sql::{LiveStore, open_count, transfer::Move};
use callboard_transport::peer::{PeerDialer, PeerIdentity};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Error, membership, retry_while_unavailable, startup};
use crate::{
    Config,
    backup::{self, AutomaticBackup, Backups, FullBackups, Signals},
    store_move::{Mover, Participant, pointer::Pointer},
};

/// A store that the node has opened.
pub(super) struct OpenedStore {
    /// The node's settings, with the URL of the database in use.
    pub(super) config: Config,
    pub(super) live: Arc<LiveStore>,
    pointer: Pointer,
    restored: Option<RestoredBackup>,
    /// How often a SQLite store has been opened.
    open_count: u64,
    is_frozen: bool,
}

/// The backups and moves of a running node.
#[derive(Debug)]
pub(crate) struct Storage {
    pub(super) backups: Backups,
    pub(super) mover: Arc<Mover>,
}

impl OpenedStore {
    pub(super) async fn open(settings: &Config, is_frozen: bool) -> Result<Self, Error> {
        let opening = "opening the state store, and migrating its schema if needed";
        startup::report(opening);
        let pointer = Pointer::load(settings).await?;
        let config = pointer.apply(settings);
        let restored = backup::restore_if_empty(&config).await?;
        startup::report(opening);
        let store = membership::open_store(&config).await?;
        let open_count = if store.is_shared() { 0 } else { open_count(&store).await? };
        Ok(Self {
            config,
            live: Arc::new(LiveStore::new(store)),
            pointer,
            restored,
            open_count,
            is_frozen,
        })
    }

    /// Call it when the node is a member of its cluster, and before the data plane uses the store.
    pub(super) async fn start(
        &self,
        cluster: &str,
        control: &ControlHandle,
        identity: Option<PeerIdentity>,
        alarm: &watch::Sender<Option<String>>,
        stop: &CancellationToken,
    ) -> Result<Arc<Storage>, Error> {
        let Self { config, live, pointer, .. } = self;
        // This process records no changes for a move that began without it, so that move must not switch.
        let store = live.current();
        let any = Move::any(cluster);
        if retry_while_unavailable(|| any.settle(&store)).await? {
            store.check_restore_finished().await?;
        }
        pointer.save()?;
        if self.is_frozen {
            live.freeze();
        }
        let options = membership::shared_options(config);
        let participant = Participant::new(live, options, cluster, control.node(), pointer.clone());
        let signals =
            Signals { moved: participant.moved.clone(), stop: stop.clone(), alarm: alarm.clone() };
        let full = FullBackups::new(cluster, control.clone(), live);
        let automatic = AutomaticBackup::start(config, &full, self.open_count, signals).await?;
        let dialer = identity.map(PeerDialer::new);
        let mover = Arc::new(Mover::new(participant, control, dialer, self.restored.clone(), stop));
        Ok(Arc::new(Storage { backups: Backups { full, automatic }, mover }))
    }
}

impl Storage {
    /// Adds the condition of the backup and of a move.
    pub(super) fn report(&self, health: &mut StoreHealth) {
        if let Some((status, problems)) = self.backups.automatic.as_ref().map(|it| it.health()) {
            health.backup = Some(status);
            health.warnings = problems;
        }
        if self.mover.participant.pointer().is_setting_outdated() {
            let text =
                "the store has moved, but this node's store.url still names the old database";
            let advice = "set store.url to the database that `callboard store status` shows, and restart the node";
            health.warnings.push(Reason::StoreUrlOutdated.problem(0, text, advice));
        }
    }
}
