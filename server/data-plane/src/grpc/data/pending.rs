//! Lists the calls that could create purged actors again.
//!
//! A tell waits in the outbox of its sender, which may be any actor of any system, so the listing reads every outbox. It
//! then reads the inboxes of the selected types. It starts with the calls that the nodes hold only in memory.

use std::{fmt, str::FromStr};

use callboard_proto::{
    control::v1::{ListPendingCallsRequest, ListPendingCallsResponse, UndeliveredCall},
    peer::v1::{UnstoredCallSearch, survey_request::About},
};
use callboard_statestore::{Error, is_full_page};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, Durability, ErrorKind, Kind, Millis};
use futures::{StreamExt as _, stream};

use crate::{
    activation::inbox_record,
    catalog::{Catalog, TypeRuntime},
    convert,
    deliveries::{
        Item,
        pending::{self, PENDING_PAGE_MAX},
    },
    grpc::control::Actors,
    store::read_error,
};

/// The most outboxes and inboxes that one page reads.
const PAGE_READS_MAX: usize = 512;
/// The number of concurrent reads.
const READS_AT_ONCE: usize = 4;
/// The most accepted calls in one read. The store does not limit their size.
const INBOX_ROWS_MAX: usize = 32;
/// The start of a token for a page of calls in memory.
const MEMORY_TOKEN: &str = "m";

/// A position among all stored calls. Its text form is a page token, and also identifies an outbox row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) type_id: u32,
    pub(super) shard: u32,
    pub(super) is_inbox: bool,
    pub(super) due_at: i64,
    pub(super) sequence: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { type_id, shard, is_inbox, due_at, sequence } = self;
        write!(f, "{type_id}.{shard}.{}.{due_at}.{sequence}", u8::from(*is_inbox))
    }
}

impl FromStr for Position {
    type Err = CallError;

    fn from_str(text: &str) -> Result<Self, CallError> {
        let parse = || {
            let parts: Vec<&str> = text.split('.').collect();
            let [type_id, shard, is_inbox, due_at, sequence] = parts[..] else { return None };
            Some(Self {
                type_id: type_id.parse().ok()?,
                shard: shard.parse().ok()?,
                is_inbox: is_inbox == "1",
                due_at: due_at.parse().ok().filter(|it| *it >= 0)?,
                sequence: sequence.parse::<i64>().ok()?.try_into().ok()?,
            })
        };
        parse().ok_or_else(bad_token)
    }
}

fn bad_token() -> CallError {
    let text = "the page token or row was not returned by ListPendingCalls; list the calls again";
    CallError::new(ErrorKind::InvalidArgument, text)
}

/// The calls of one read, and the position of its last row if more may follow.
type StoredPage = (Vec<UndeliveredCall>, Option<Position>);

impl Actors {
    /// Returns a page of the undelivered calls that the caller may see. Calls that exist only in memory come first.
    pub(super) async fn list_pending(
        &self,
        auth: &AuthContext,
        mut request: ListPendingCallsRequest,
    ) -> Result<ListPendingCallsResponse, CallError> {
        request.system = convert::system_or_default(&request.system).to_owned();
        auth.check_within(&request.system)?;
        let catalog = self.router.catalog_reader().load_full();
        self.router.require_system(&catalog, &request.system)?;
        self.router.budget().admit()?;
        let token = std::mem::take(&mut request.page_token);
        let mut page = match token.strip_prefix(MEMORY_TOKEN) {
            _ if token.is_empty() => self.unstored(&request, 0).await,
            Some(after) => self.unstored(&request, after.parse().map_err(|_| bad_token())?).await,
            None => {
                let stored = self.stored_calls(&catalog, &request, token.parse()?).await;
                stored.map_err(|error| read_error(&error))?
            }
        };
        page.calls.retain(|call| {
            pending::selected_actors(&request, call).any(|id| auth.sees(&convert::target_of(id)))
        });
        for call in &mut page.calls {
            let target =
                call.target.as_ref().and_then(|id| catalog.type_of(&id.system, &id.r#type));
            call.purgeable = target.is_some_and(|it| it.definition.kind != Kind::Pooled);
            call.source.take_if(|id| !auth.sees(&convert::target_of(id)));
        }
        Ok(page)
    }

    async fn unstored(
        &self,
        request: &ListPendingCallsRequest,
        after: u64,
    ) -> ListPendingCallsResponse {
        let search = UnstoredCallSearch { list: Some(request.clone()), after };
        let (found, silent_nodes) = self.stats.query_cluster(About::UnstoredCalls(search)).await;
        let mut calls = found.unstored_calls;
        pending::keep_page(&mut calls);
        let next_page_token = match calls.get(PENDING_PAGE_MAX - 1) {
            Some(last) => format!("{MEMORY_TOKEN}{}", pending::position(last)),
            None => Position::default().to_string(),
        };
        ListPendingCallsResponse { calls, next_page_token, silent_nodes }
    }

    /// Reads a page of calls from the outboxes and inboxes of the durable types, starting after a position.
    async fn stored_calls(
        &self,
        catalog: &Catalog,
        request: &ListPendingCallsRequest,
        after: Position,
    ) -> Result<ListPendingCallsResponse, Error> {
        let mut starts = starts(catalog, request, after);
        let mut next = starts.get(PAGE_READS_MAX).map(|(_, start)| *start);
        starts.truncate(PAGE_READS_MAX);
        let reads: Vec<_> =
            starts.iter().map(|(actor_type, start)| self.read_calls(actor_type, *start)).collect();
        let mut pages = stream::iter(reads).buffered(READS_AT_ONCE).enumerate();
        let mut calls = Vec::new();
        while let Some((at, page)) = pages.next().await {
            let (mut found, resume_at) = page?;
            found.retain(|call| pending::selected_actors(request, call).next().is_some());
            calls.extend(found);
            if resume_at.is_some() || calls.len() >= PENDING_PAGE_MAX {
                next = resume_at.or(starts.get(at + 1).map(|(_, start)| *start)).or(next);
                break;
            }
        }
        let next_page_token = next.map(|it| it.to_string()).unwrap_or_default();
        Ok(ListPendingCallsResponse { calls, next_page_token, silent_nodes: Vec::new() })
    }

    /// Reads the rows after a position, within its outbox or inbox. Rows that cannot be decoded never run, and are left out.
    async fn read_calls(
        &self,
        actor_type: &TypeRuntime,
        after: Position,
    ) -> Result<StoredPage, Error> {
        let shard = actor_type.view.shard_id(after.shard);
        if after.is_inbox {
            let rows = self.store.inbox(&shard, after.sequence, INBOX_ROWS_MAX).await?;
            let last = rows.get(INBOX_ROWS_MAX - 1).map(|row| row.sequence);
            let calls = rows.iter().filter_map(|row| {
                Some(pending::of_accepted(&row.id, &inbox_record::decode(&row.call).ok()?))
            });
            return Ok((calls.collect(), last.map(|sequence| Position { sequence, ..after })));
        }
        let start = (Millis(after.due_at), after.sequence);
        let rows = self.store.outbox(&shard, start, Millis(i64::MAX), PENDING_PAGE_MAX).await?;
        let is_full = is_full_page(PENDING_PAGE_MAX, rows.iter().map(|row| row.item.len()));
        let position = |due_at: Millis, sequence| Position { due_at: due_at.0, sequence, ..after };
        let last = rows.last().filter(|_| is_full).map(|row| position(row.due_at, row.sequence));
        let calls = rows.iter().filter_map(|row| {
            let item = Item::decode(&row.item).ok()?;
            let call = pending::of_item(&actor_type.view.actor_id(&row.key), row.due_at, &item)?;
            Some(UndeliveredCall { row: position(row.due_at, row.sequence).to_string(), ..call })
        });
        Ok((calls.collect(), last))
    }
}

/// Returns the start position of each outbox and inbox read for a page, in order. An extra entry starts the next page.
fn starts<'a>(
    catalog: &'a Catalog,
    request: &ListPendingCallsRequest,
    after: Position,
) -> Vec<(&'a TypeRuntime, Position)> {
    let types = catalog.types().iter().map(|it| &**it).filter(|it| it.view.id >= after.type_id);
    let mut types: Vec<_> =
        types.filter(|it| it.definition.durability == Durability::Durable).collect();
    types.sort_by_key(|it| it.view.id);
    let positions = types.into_iter().flat_map(|actor_type| {
        let reads_inbox =
            pending::selects_type(request, &actor_type.view.system, &actor_type.view.name);
        let shards = (0..).take(actor_type.view.shards.len());
        let places = shards.flat_map(|shard| [(shard, false), (shard, true)]);
        places.filter(move |(_, is_inbox)| reads_inbox || !is_inbox).map(
            move |(shard, is_inbox)| {
                (
                    actor_type,
                    Position {
                        type_id: actor_type.view.id,
                        shard,
                        is_inbox,
                        ..Position::default()
                    },
                )
            },
        )
    });
    let first = Position { due_at: 0, sequence: 0, ..after };
    let remaining = positions
        .filter(|(_, start)| *start >= first)
        .map(|(actor_type, start)| (actor_type, start.max(after)));
    remaining.take(PAGE_READS_MAX + 1).collect()
}
