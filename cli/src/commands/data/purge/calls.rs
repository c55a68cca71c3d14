//! Finds and deletes the pending calls of a purge: tells, timers and accepted calls.

use std::{collections::BTreeSet, time::Duration};

use callboard_proto::control::v1::{
    DropPendingCallsRequest, ListPendingCallsRequest, UndeliveredCall,
};
use callboard_types::limits;

use super::{Actors, Scope, purge_in_order};
use crate::{
    actor_ref::name_of,
    failure::{Exit, Failure},
    output,
};

/// The maximum number of pending calls that one command keeps in memory.
const CALLS_MAX: usize = 2_000_000;
/// How often the command deletes calls that have appeared meanwhile, before it gives up.
const ROUNDS_MAX: u32 = 8;
/// The pause before a repeated deletion. It grows with each round, so that a moving shard can reach its new owner.
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// The pending calls that one listing has found.
#[derive(Default)]
pub(super) struct PendingCalls {
    pub(super) calls: Vec<UndeliveredCall>,
    /// The selected actors that these calls target. Some may have no state yet.
    pub(super) targets: Actors,
    /// The nodes whose calls in memory are missing.
    pub(super) silent_nodes: BTreeSet<u64>,
    /// True if the node runs a release that cannot list pending calls.
    pub(super) is_unsupported: bool,
}

impl PendingCalls {
    pub(super) async fn find(scope: &Scope<'_>) -> Result<Self, Failure> {
        let connection = scope.connection;
        let mut pending = Self::default();
        let mut request = ListPendingCallsRequest {
            system: scope.global.system.clone(),
            types: scope.selection.types.clone(),
            key_prefix: scope.selection.prefix.clone().unwrap_or_default(),
            sent: scope.sent,
            page_token: String::new(),
        };
        loop {
            let list = async || connection.data().list_pending_calls(request.clone()).await;
            let page = match connection.call_with_retry(list).await {
                Err(failure) if failure.is_unimplemented() => {
                    return Ok(Self { is_unsupported: true, ..Self::default() });
                }
                page => page?,
            };
            pending.silent_nodes.extend(page.silent_nodes);
            page.calls.into_iter().for_each(|call| pending.add_if_selected(scope, call));
            if pending.calls.len() > CALLS_MAX {
                let text =
                    format!("more than {CALLS_MAX} calls to the selected actors are pending");
                return Err(Failure::usage(text)
                    .advice("select fewer actors at a time with --type or --prefix"));
            }
            if page.next_page_token.is_empty() {
                return Ok(pending);
            }
            request.page_token = page.next_page_token;
        }
    }

    fn add_if_selected(&mut self, scope: &Scope<'_>, call: UndeliveredCall) {
        let target = call.target.as_ref().filter(|id| scope.has(id));
        let is_sent = scope.sent && call.source.as_ref().is_some_and(|id| scope.has(id));
        if let Some(id) = target.filter(|_| call.purgeable) {
            self.targets.insert((id.r#type.clone(), id.key.clone()));
        }
        if target.is_some() || is_sent {
            self.calls.push(call);
        }
    }

    /// Deletes the tells and timers. Purging the targets cancels the accepted calls.
    pub(super) async fn delete(&self, scope: &Scope<'_>) -> Result<(), Failure> {
        // Delete the newest first. A queue that is being delivered then stops, instead of skipping some of its tells.
        for calls in self.calls.rchunks(limits::BULK_ACTORS_MAX / 4) {
            let delete = async || {
                let request = DropPendingCallsRequest { calls: calls.to_vec() };
                scope.connection.data().drop_pending_calls(request).await
            };
            scope.connection.call_with_retry(delete).await?;
        }
        Ok(())
    }

    /// Deletes the calls that have appeared since this listing, and purges their targets again, until none is left.
    ///
    /// A listing is not a snapshot, and a listed call may have run and sent another one. The command therefore ends only
    /// after two listings in a row have found nothing.
    pub(super) async fn delete_later_calls(self, scope: &Scope<'_>) -> Result<(), Failure> {
        let mut earlier = self;
        for round in 0..=ROUNDS_MAX {
            let remaining = Self::find(scope).await?;
            if earlier.calls.is_empty() && remaining.calls.is_empty() {
                return Ok(());
            }
            if let Some(call) = remaining.calls.first().filter(|_| round == ROUNDS_MAX) {
                let text = format!("calls are still pending, such as: {}", describe(call));
                return Err(Failure::new(Exit::Conflict, "CALLS_PENDING", text)
                    .advice("stop the senders of these calls"));
            }
            tokio::time::sleep(ROUND_PAUSE * round).await;
            remaining.delete(scope).await?;
            // An actor that was purged later may have called one that was purged earlier.
            earlier.targets.extend(remaining.targets);
            purge_in_order(scope.global, scope.connection, &earlier.targets).await?;
            earlier.calls = remaining.calls;
        }
        Ok(())
    }
}

/// Describes a call in one line.
pub(super) fn describe(call: &UndeliveredCall) -> String {
    let description = match &call.target {
        Some(target) if call.accepted => {
            format!("accepted call {} {}", name_of(target), call.action)
        }
        Some(target) => format!("tell {} {}", name_of(target), call.action),
        None => format!("broadcast to {}", call.channel),
    };
    let from = call.source.as_ref().map(|id| format!(" from {}", name_of(id))).unwrap_or_default();
    match call.due_at_ms {
        0 => format!("{description}{from}"),
        due => format!("{description}{from} at {}", output::time(due)),
    }
}
