//! One subscriber of a live query, or one follower of a log.
//!
//! A subscription has no queue. A slow subscriber of a query skips to the newest result, and a slow follower of a log
//! reads on from its own position.

use std::sync::Arc;

use callboard_transport::auth::{AuthContext, RuleChanges};
use callboard_types::{CallError, ErrorKind, Tick, limits};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use metrics::gauge;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_util::sync::CancellationToken;

use super::{
    access::Audience,
    live::{LiveReads, Refresh, SharedResult},
    log::{LogBounds, LogRange},
    read::Read,
};
use crate::{
    call::Payload, metrics::LIVE_SUBSCRIBERS, quotas::StreamPermits, worker::shutting_down,
};

struct Subscription {
    live: Arc<LiveReads>,
    auth: AuthContext,
    rules: RuleChanges,
    read: Read,
    /// What the follower of a log has last been told about deletions.
    bounds: Option<LogBounds>,
    joined: Option<Membership>,
    has_begun: bool,
    _permits: (OwnedSemaphorePermit, StreamPermits),
}

/// A subscriber's use of a shared result.
struct Membership {
    shared: Arc<SharedResult>,
    latest: watch::Receiver<Option<Refresh>>,
    since: Tick,
    /// The number of the version that the subscriber has.
    sent: Option<u64>,
}

/// Waits for the first message, and returns the stream of all messages. The stream only ends with an error.
pub(super) async fn open(
    live: Arc<LiveReads>,
    auth: AuthContext,
    mut read: Read,
    closing: CancellationToken,
) -> Result<BoxStream<'static, Result<Payload, CallError>>, CallError> {
    if read.is_log() {
        read.argument = LogRange::parse(&read.argument)?.follow(None)?;
    }
    let place = Arc::clone(&live.subscribers).try_acquire_owned().map_err(|_| {
        let text = "the node has reached its limit of live queries and followed logs. Retry at another node";
        CallError::new(ErrorKind::MailboxFull, text).with("limit", limits::LIVE_SUBSCRIBERS_MAX).retry_after(1_000)
    })?;
    let mut quota = StreamPermits::default();
    quota.enter(live.runner.type_of(&read)?.usage())?;
    gauge!(LIVE_SUBSCRIBERS).increment(1);
    let rules = auth.rule_changes();
    let mut subscription = Subscription {
        live,
        auth,
        rules,
        read,
        bounds: None,
        joined: None,
        has_begun: false,
        _permits: (place, quota),
    };
    let first = subscription.next_until(&closing).await?;
    subscription.has_begun = true;
    let updates =
        stream::try_unfold((subscription, closing), |(mut subscription, closing)| async move {
            Ok(Some((subscription.next_until(&closing).await?, (subscription, closing))))
        });
    Ok(stream::iter([Ok(first)]).chain(updates).boxed())
}

impl Subscription {
    async fn next_until(&mut self, closing: &CancellationToken) -> Result<Payload, CallError> {
        closing.run_until_cancelled(self.next()).await.unwrap_or_else(|| Err(shutting_down()))
    }

    /// Waits for the next message: a page of a log, a query's whole result, or its changes since the last message.
    async fn next(&mut self) -> Result<Payload, CallError> {
        loop {
            // The rules are checked before every message. If they have changed, the caller may need another result.
            let audience = Audience::of_caller(&self.live.runner.router, &self.auth, &self.read)?;
            self.joined.take_if(|joined| joined.shared.key.1 != audience);
            let joined = self.joined.get_or_insert_with(|| {
                let since = Tick::now();
                let shared = self.live.join((self.read.clone(), audience));
                Membership { latest: shared.latest.clone(), shared, since, sent: None }
            });
            // Skip a refresh that began before the subscriber joined, because it could lack the subscriber's last write.
            // The follower of a log can use it, because any missing entry arrives with the next page.
            let is_following = self.read.is_log() && self.has_begun;
            let refresh = joined.latest.borrow_and_update().clone();
            if let Some(refresh) =
                refresh.filter(|it| it.began >= joined.since || is_following && it.outcome.is_ok())
            {
                let is_recent = refresh.began >= joined.since;
                let version = refresh.outcome?;
                // An older refresh could take back what the follower has been told.
                if !is_recent && version.result.bounds != self.bounds {
                    joined.latest.changed().await.map_err(|_| shutting_down())?;
                    continue;
                }
                let has_deletions =
                    std::mem::replace(&mut self.bounds, version.result.bounds) != self.bounds;
                let sent = joined.sent.replace(version.number);
                if let Some(last) = version.result.last_position {
                    self.read.argument =
                        LogRange::parse(&self.read.argument)?.follow(Some(last))?;
                    self.joined = None;
                    return Ok(version.result.payload.clone());
                }
                if has_deletions || (sent != Some(version.number) && !is_following) {
                    let changes = version
                        .changes
                        .as_ref()
                        .filter(|_| sent.is_some_and(|sent| sent + 1 == version.number));
                    return Ok(changes.unwrap_or(&version.result.payload).clone());
                }
            }
            tokio::select! {
                changed = joined.latest.changed() => changed.map_err(|_| shutting_down())?,
                () = self.rules.changed() => {
                    if joined.shared.key.1.depends_on_rules() {
                        joined.shared.refresh();
                    }
                }
            }
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        gauge!(LIVE_SUBSCRIBERS).decrement(1);
    }
}
