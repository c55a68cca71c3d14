//! Finds the database host that accepts writes. Every new connection resolves host names and reads certificates again.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use callboard_statestore::Error;
use futures::{StreamExt as _, stream::FuturesUnordered};
use sea_orm::{Database, DatabaseConnection};
use tokio::time::timeout;

use super::{
    Dialect, SharedOptions,
    address::Address,
    dialect::{ConnectError, Failure, Session, Target, Timeline},
    fence_versions::FenceVersions,
};
use crate::{
    maintenance::IndexPosition,
    marks::{MarkRecord, Marks},
    metric_names,
    requests::wrong_cluster,
};

/// How long to wait for one host before also trying the next. A machine that is powered off never responds.
const HEAD_START: Duration = Duration::from_millis(400);
/// The connect timeout when the store is opened. A managed database may have to resume first.
const OPENING_WAIT: Duration = Duration::from_secs(15);
/// The minimum connect timeout for reconnecting, even with a short lease. Logging in takes a dozen round trips.
const CONNECT_WAIT_MIN: Duration = Duration::from_secs(2);

/// The stage of the store's lifecycle at which a connection is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The first connection, when the schema may not exist yet.
    First,
    Opening,
    /// The store is open. All connection errors are then transient: a rejected login or a missing database probably
    /// means that maintenance is in progress.
    Running,
    /// Like `Running`, but the connection may reach a database that was restored or belongs to another cluster.
    Monitoring,
}

impl Stage {
    fn is_open(self) -> bool {
        matches!(self, Self::Running | Self::Monitoring)
    }
}

/// A shared database: its hosts, its current primary, and the timeouts for using it.
#[derive(Debug)]
pub(crate) struct Server {
    pub(super) address: Address,
    pub(super) dialect: &'static dyn Dialect,
    /// The cluster that the store was bound to.
    pub(super) cluster: OnceLock<String>,
    pub(super) marks: Arc<Marks>,
    /// The host of the newest connection, which is tried first.
    host: AtomicUsize,
    /// The id of the primary that the newest connection reached.
    primary: AtomicU64,
    /// The number of statements that got no response in time.
    pub(super) timeouts: AtomicU64,
    /// The latest timeline that this node has used.
    timeline: Mutex<Option<Timeline>>,
    fence_versions: Mutex<FenceVersions>,
    drop_cursor: Mutex<Option<(u64, IndexPosition)>>,
    /// Whether the fallback to plain text has been logged.
    warned_of_plain_text: AtomicBool,
    lease: Duration,
    statement_timeout: Duration,
}

type Connected = (Box<dyn Session>, Target);

impl Server {
    pub(crate) fn new(
        options: &SharedOptions,
        address: Address,
        dialect: &'static dyn Dialect,
    ) -> Result<Self, Error> {
        for (name, file) in address.files() {
            let unread = |why| Error::Refused(format!("{name} {file} cannot be read: {why}"));
            std::fs::File::open(&file).map_err(unread)?;
        }
        // Initialises the counters to zero, so that alerts on an increase catch the first event.
        for name in [
            metric_names::HOST_CHANGES_TOTAL,
            metric_names::CONFLICTS_TOTAL,
            metric_names::LOOKED_UP_TOTAL,
        ] {
            metrics::counter!(name).increment(0);
        }
        Ok(Self {
            address,
            dialect,
            cluster: OnceLock::new(),
            marks: Arc::default(),
            host: AtomicUsize::new(0),
            primary: AtomicU64::new(0),
            timeouts: AtomicU64::new(0),
            timeline: Mutex::default(),
            fence_versions: Mutex::default(),
            drop_cursor: Mutex::default(),
            warned_of_plain_text: AtomicBool::new(false),
            lease: options.lease,
            statement_timeout: options.statement_timeout(),
        })
    }

    /// Returns the client-side timeout for a response. The server normally aborts a statement before that. If a COMMIT
    /// times out, its status is looked up.
    pub(crate) fn response_timeout(&self) -> Duration {
        self.lease
    }

    /// Returns false if a newer connection has found a different primary. The former primary may still respond, with
    /// stale rows.
    pub(crate) fn is_current(&self, session: &dyn Session) -> bool {
        session.primary() == self.primary.load(Ordering::Relaxed)
    }

    /// Returns the cache that all writers share.
    pub(super) fn fence_versions(&self) -> MutexGuard<'_, FenceVersions> {
        self.fence_versions.lock().expect("the lock is not poisoned")
    }

    /// Returns the last entry that dropping an index has deleted. Any writer may continue there. Deleted rows stay in the
    /// B-tree until the database cleans them up, so starting each step at the beginning would take quadratic time.
    pub(super) fn drop_cursor(&self) -> MutexGuard<'_, Option<(u64, IndexPosition)>> {
        self.drop_cursor.lock().expect("the lock is not poisoned")
    }

    /// Connects to the first usable host.
    pub(crate) async fn connect(&self, stage: Stage) -> Result<Connected, Error> {
        let first = self.host.load(Ordering::Relaxed);
        let count = self.address.hosts.len();
        let mut untried = (first..count).chain(0..first);
        let mut attempts = FuturesUnordered::new();
        let mut failed = vec![];
        loop {
            attempts.extend(untried.next().map(|host| self.attempt(host, stage)));
            match timeout(HEAD_START, attempts.next()).await {
                Ok(Some((host, Ok(connected)))) => {
                    self.record_primary(host, &*connected.0, stage);
                    return Ok(connected);
                }
                Ok(Some((host, Err(unusable)))) => failed.push((host, unusable)),
                Ok(None) => return Err(self.no_usable_host(&failed, stage)),
                Err(_slow) => {}
            }
        }
    }

    /// Opens a separate sea-orm pool to the primary, for long-running work. The caller must close it.
    pub(crate) async fn orm(&self) -> Result<DatabaseConnection, Error> {
        let (session, target) = self.connect(Stage::Running).await?;
        session.close().await;
        self.pool(&target).await
    }

    pub(super) async fn pool(&self, target: &Target) -> Result<DatabaseConnection, Error> {
        let mut options = self.dialect.pool(target);
        options.max_connections(2).connect_timeout(OPENING_WAIT).sqlx_logging(false);
        let pool = Database::connect(options).await;
        pool.map_err(|error| match error.to_string() {
            // The driver's text would reveal a character of the password.
            text if text.contains("saslprep") => Error::Refused(format!(
                "{}: the user name or password has a character that SASLprep prohibits, such as an emoji; change it",
                self.address
            )),
            text => Error::Unavailable(format!("{}: {text}", self.address)),
        })
    }

    fn record_primary(&self, host: usize, session: &dyn Session, stage: Stage) {
        self.primary.store(session.primary(), Ordering::Relaxed);
        if self.host.swap(host, Ordering::Relaxed) != host && stage.is_open() {
            let host = &self.address.hosts[host];
            tracing::warn!(%host, "the store switched to another database host");
            metrics::counter!(metric_names::HOST_CHANGES_TOTAL).increment(1);
        }
    }

    async fn attempt(&self, host: usize, stage: Stage) -> (usize, Result<Connected, ConnectError>) {
        let least = if stage.is_open() { CONNECT_WAIT_MIN } else { OPENING_WAIT };
        let wait = self.lease.max(least);
        let attempt = async {
            let logged_in = timeout(wait, self.log_in(host, stage)).await;
            let (mut session, target) = logged_in
                .map_err(|_| ConnectError::Unavailable("the server does not respond".into()))??;
            if stage != Stage::First {
                let unconfirmed =
                    "a commit was not confirmed; check that the synchronous standby is connected";
                let trusted = timeout(wait, self.verify_session(&mut *session, stage)).await;
                trusted.map_err(|_| ConnectError::Unavailable(unconfirmed.into()))??;
            }
            Ok((session, target))
        };
        (host, attempt.await)
    }

    async fn log_in(&self, host: usize, stage: Stage) -> Result<Connected, ConnectError> {
        let target = |plain| Target {
            url: self.address.url(host, plain),
            modes: self.address.modes,
            statement_timeout: self.statement_timeout,
            lease: self.lease,
            is_first: stage == Stage::First,
        };
        let configured = target(false);
        let plaintext = target(true);
        match self.dialect.connect(&configured).await {
            Err(first @ ConnectError::Tls(_)) if self.address.may_be_plain() => {
                match self.dialect.connect(&plaintext).await {
                    Err(ConnectError::Tls(_)) => Err(first),
                    // Report both errors. If the server requires TLS, the TLS error is the real cause.
                    Err(ConnectError::Refused(why)) => Err(ConnectError::Refused(format!(
                        "{why}. The node tried to connect in plain text, because connecting with TLS failed: {}",
                        first.why()
                    ))),
                    second => {
                        let session = second?;
                        self.warn_of_plain_text(host, first.why());
                        Ok((session, plaintext))
                    }
                }
            }
            first => Ok((first?, configured)),
        }
    }

    fn warn_of_plain_text(&self, host: usize, reason: &str) {
        if !self.warned_of_plain_text.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                host = self.address.hosts[host],
                reason,
                "the connection to the database is not encrypted: TLS failed, and sslmode=prefer falls back to plain text. \
                 Fix the cause and set sslmode=require in store.url, or set sslmode=disable"
            );
        }
    }

    /// Checks that the session's data belongs to this cluster, that it has this node's commits, and that a failover cannot
    /// roll it back.
    async fn verify_session(
        &self,
        session: &mut dyn Session,
        stage: Stage,
    ) -> Result<(), ConnectError> {
        session.confirm().await?;
        // Check the timeline before the mark, because a former primary would look like a restored database.
        session.timeline().map_or(Ok(()), |timeline| self.check_timeline(timeline))?;
        let Some(ours) = self.cluster.get().filter(|_| stage != Stage::Monitoring) else {
            return Ok(());
        };
        let known_mark = self.marks.known();
        let select = MarkRecord::select(self.dialect.backend(), &self.marks.own_row());
        let rows = session.query(&select.statement).await?;
        let verified = select.decoder.decode(&rows).and_then(MarkRecord::decode).and_then(
            |record| match record.cluster.as_deref().unwrap_or("nobody") {
                stored if stored != ours => Err(wrong_cluster("it", stored, ours)),
                _ => self.marks.verify(known_mark, &record),
            },
        );
        Ok(verified.map_err(Failure::from)?)
    }

    /// Rejects a host whose timeline is older than one that this node has used. A former primary that was restarted
    /// accepts writes, but lacks all writes since the failover.
    fn check_timeline(&self, found: Timeline) -> Result<(), ConnectError> {
        let mut latest = self.timeline.lock().expect("the lock is not poisoned");
        match *latest {
            Some(used) if used.system == found.system && used.number > found.number => {
                Err(ConnectError::Unavailable(format!(
                    "the server is a former primary: it is on timeline {}, but this node has already used the \
                     newer timeline {}. Reconfigure the server as a standby",
                    found.number, used.number
                )))
            }
            _ => {
                *latest = Some(found);
                Ok(())
            }
        }
    }

    fn no_usable_host(&self, failed: &[(usize, ConnectError)], stage: Stage) -> Error {
        let is_only_host = failed.len() == 1;
        let describe = |(host, unusable): &(usize, ConnectError)| match is_only_host {
            true => unusable.why().to_owned(),
            false => format!("{}: {}", self.address.hosts[*host], unusable.why()),
        };
        let reasons: Vec<String> = failed.iter().map(describe).collect();
        let text = format!("{}: {}", self.address, reasons.join("; "));
        let is_permanent = |(_, unusable): &(usize, ConnectError)| match unusable {
            ConnectError::Refused(_) | ConnectError::Tls(_) => true,
            // With several hosts, the error may be temporary, because a standby may be about to be promoted.
            ConnectError::Standby(_) => is_only_host,
            ConnectError::Unavailable(_) => false,
        };
        match failed {
            _ if stage.is_open() => {
                Error::Unavailable(format!("no database host accepts writes: {text}"))
            }
            _ if !failed.iter().any(is_permanent) => Error::Unavailable(text),
            [(_, ConnectError::Standby(_))] => Error::Refused(format!(
                "{text}. Put the primary server's address in store.url, or list all hosts separated by commas"
            )),
            _ => Error::Refused(text),
        }
    }
}
