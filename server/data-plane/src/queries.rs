//! Serves *reads*: queries and log reads. They arrive as calls, but any node answers them from the store, without a host
//! or an activation.

mod access;
mod calls;
mod capacity;
mod live;
pub(crate) mod log;
pub(crate) mod metadata;
mod query_run;
mod read;
mod runner;
mod subscription;
mod wakeups;
mod watcher;

use std::sync::Arc;

use callboard_proto::gateway::v1::InvokeRequest;
use callboard_statestore::StateStore;
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, ErrorKind, Target, Tick, limits,
    queries::{INCOMPLETE_ENTRY, PLAN_ENTRY},
};
use futures::{
    FutureExt as _,
    future::{BoxFuture, join3},
    stream::BoxStream,
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use self::{
    access::Audience,
    capacity::{ReadPermit, Stage, is_shared},
    live::LiveReads,
    metadata::MetadataWriter,
    read::Read,
    runner::Runner,
    wakeups::Wakeups,
    watcher::Watcher,
};
use crate::{
    activation::machine::TurnCall,
    call::{JsonConversion, Outcome, Payload, Reply, ReplyExtras},
    commit_hints::CommitHints,
    forward::Peers,
    quotas::Permit,
    replies::ReplyBuffer,
    router::Router,
};

/// The metadata entry which says that a query's parameters are strings from a URL, whatever their intended types.
pub const TEXT_PARAMETERS_ENTRY: &str = "callboard-text-parameters";

/// The reads of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reads {
    runner: Arc<Runner>,
    live: Arc<LiveReads>,
    closing: CancellationToken,
}

/// A client's read that has passed the access rules and the limits.
pub(crate) struct AdmittedRead {
    read: Read,
    audience: Audience,
    /// Set if the result must be converted to JSON.
    pub(crate) json_for: Option<JsonConversion>,
    _permits: (ReadPermit, Option<Permit>),
}

impl Reads {
    /// Creates the service, and its task, which passes on commit hints and serves the reads of turns.
    pub(crate) fn new(
        router: &Router,
        store: Arc<dyn StateStore>,
        metadata: MetadataWriter,
        (hints, peers): (Arc<CommitHints>, Peers),
        turn_reads: mpsc::Receiver<TurnCall>,
    ) -> (Self, BoxFuture<'static, ()>) {
        let runner = Arc::new(Runner::new(router.clone(), store, metadata));
        let wakeups = Arc::<Wakeups>::default();
        let live = Arc::new(LiveReads::new(Arc::clone(&runner), Arc::clone(&wakeups)));
        let reads = Self { runner, live, closing: CancellationToken::new() };
        let follow = Watcher::new(wakeups, router.clone(), peers).run(Arc::clone(&hints));
        let task = join3(follow, hints.publish(), reads.clone().serve_turns(turn_reads));
        (reads, task.map(drop).boxed())
    }

    /// Validates and authorises a client's read.
    pub(crate) fn admit(
        &self,
        auth: &AuthContext,
        mut request: InvokeRequest,
    ) -> Result<AdmittedRead, CallError> {
        let router = &self.runner.router;
        router.budget().admit()?;
        let (mut read, as_json) = Read::of_request(&mut request, router.budget())?;
        let audience = Audience::of_caller(router, auth, &read)?;
        if let Some(other) = read.run_as() {
            let target = Target::of_type(&read.target.system, &read.target.actor_type);
            auth.audit_acting_as(other, &target.action(&read.action));
        }
        let actor_type = self.runner.type_of(&read)?;
        let pending = self.reserve(Stage::PendingOfClient, &read.target.system)?;
        let quota = actor_type.usage().admit(Tick::now())?;
        read.convert_argument(&actor_type)?;
        let json_for = as_json.map(|text| JsonConversion { actor_type, text });
        Ok(AdmittedRead { read, audience, json_for, _permits: (pending, quota) })
    }

    /// Runs a read once.
    pub(crate) async fn run(&self, admitted: &AdmittedRead, deadline: Tick) -> Outcome {
        self.reply(&admitted.read, &admitted.audience, deadline).await
    }

    /// Returns the result of a read, followed by its changes. The deadline applies to the first result.
    pub(crate) async fn watch(
        &self,
        auth: &AuthContext,
        admitted: &AdmittedRead,
        deadline: Tick,
    ) -> Result<BoxStream<'static, Result<Payload, CallError>>, CallError> {
        if admitted.read.is_calls() {
            let text = "a call history cannot be followed; read it page by page";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        within(
            deadline,
            subscription::open(
                Arc::clone(&self.live),
                auth.clone(),
                admitted.read.clone(),
                self.closing.child_token(),
            ),
        )
        .await
    }

    /// Ends all subscriptions and refuses new ones, so that their clients move to another node.
    pub(crate) fn close(&self) {
        self.closing.cancel();
    }

    /// Sets the number of queries that run concurrently.
    pub(crate) fn set_capacity(&self, count: usize) {
        self.runner.capacity.set_running_max(count);
    }

    fn reserve(&self, stage: Stage, system: &Arc<str>) -> Result<ReadPermit, CallError> {
        self.runner.capacity.try_acquire(stage, system, is_shared(&self.runner.router.catalog()))
    }

    async fn reply(&self, read: &Read, audience: &Audience, deadline: Tick) -> Outcome {
        let result = within(deadline, self.runner.run(read, audience, None).boxed()).await?;
        // A protobuf reply may have no field for the mark.
        let mark = result.page.and_then(|page| page.incomplete());
        let entry = mark.map(|mark| (INCOMPLETE_ENTRY.to_owned(), mark.name().to_owned()));
        let plan = result.plan.map(|plan| (PLAN_ENTRY.to_owned(), plan));
        let extras = ReplyExtras::of(entry.into_iter().chain(plan).collect(), false);
        Ok(Reply { payload: result.payload, extras, ..Reply::default() })
    }

    async fn serve_turns(self, mut calls: mpsc::Receiver<TurnCall>) {
        while let Some(TurnCall { target, call }) = calls.recv().await {
            let reads = self.clone();
            let pending = self.reserve(Stage::PendingOfTurn, &target.system);
            tokio::spawn(async move {
                let outcome = async {
                    let _pending = pending?;
                    let mut read = Read::new(target, &call.action, call.argument, &call.metadata);
                    let caller = call.lineage.and_then(|lineage| lineage.caller);
                    read.is_from_own_type =
                        caller.is_some_and(|it| it.actor_type == read.target.actor_type);
                    let actor_type = reads.runner.type_of(&read)?;
                    actor_type.usage().charge(Tick::now());
                    read.convert_argument(&actor_type)?;
                    reads.reply(&read, &Audience::of_turn(&call.metadata), call.deadline).await
                };
                let outcome = outcome.await;
                let mut replies = ReplyBuffer::default();
                replies.answer(call.reply_to, outcome);
                replies.flush();
            });
        }
    }
}

async fn within<T>(
    deadline: Tick,
    read: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    let now = Tick::now();
    let limit = deadline.min(now.plus_millis(limits::QUERY_TIME_MAX_MS)).duration_after(now);
    tokio::time::timeout(limit, read).await.unwrap_or_else(|_| {
        let text = "the deadline passed before the read had finished. It may be waiting for the store, for other queries, \
            or for an index that is being built";
        Err(CallError::new(ErrorKind::DeadlineExceeded, text))
    })
}
