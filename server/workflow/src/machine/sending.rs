//! Starts the operations that involve another actor: calls, tells, children and requests for permits.

use callboard_proto::host::v1::{CallOperation, FlowLimit};
use callboard_types::{
    ActorId, CallError, ErrorKind,
    access::PRINCIPAL_ENTRY,
    limits::{self, KEY_BYTES_MAX},
    workflows::{SIGNAL_WITH_START, START, START_NEW},
};

use super::{
    held_limits::{covers, scope_of},
    history::History,
    known::Known,
    limiter::LIMITER_PREFIX,
    operations::{Outcome, ask_peer},
    returned_permits::{Release, ReturnedPermit},
};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind},
    message::{Message, Outgoing, RetryOptions, Waiter},
    pending::{Pending, Phase},
    state::RunState,
    value::{Address, Failure, Metadata, Value, digest},
};

/// The metadata entry with which the node marks a tell that ends a resumable stream.
pub const ENDS_STREAM_ENTRY: &str = "callboard-ends-stream";
/// The metadata entry with the seed of a run that this one starts.
pub const SEED_ENTRY: &str = "callboard-run-seed";
/// The metadata entry with the milliseconds by which an outage has delayed the start of a run.
pub(super) const DELAY_ENTRY: &str = "callboard-run-delay";
/// The metadata entry of a child that starts while an ancestor holds a permit.
const PERMIT_ENTRY: &str = "callboard-run-permit";
/// The metadata entry of a child with the [`Context::build`] that has written its input.
const BUILD_ENTRY: &str = "callboard-run-build";
/// The metadata entry with which a host marks a call whose effect a retry of the run reverses.
const REPEATABLE_ENTRY: &str = "workflow-repeatable";
/// The entries of a run's metadata that its calls and children inherit.
const INHERITED: [&str; 4] = [PRINCIPAL_ENTRY, "traceparent", "tracestate", "baggage"];

/// Returns the ticket for an operation's next attempt.
fn new_ticket(state: &RunState, at: usize) -> String {
    let pending = &state.waiting.0[at];
    format!("{}-{}-{}", state.token, pending.number, pending.attempts)
}

/// Returns a text that is unique to an operation's next attempt. Unlike a ticket, it does not depend on the order of
/// branches, so a run that is restored from a backup gives its children the same ids and idempotency keys again.
fn new_seed(state: &RunState, at: usize, history: &History) -> String {
    let pending = &state.waiting.0[at];
    digest(&[&state.token, &format!("{} {} {}", history.retries, pending.attempts, pending.name)])
}

pub(super) fn limiter_of(cx: &Context<'_>, limit: &FlowLimit) -> Address {
    let mut limiter = Address { key: format!("{LIMITER_PREFIX}{}", limit.key), ..cx.address() };
    if !limit.workflow.is_empty() {
        limiter.r#type.clone_from(&limit.workflow);
    }
    limiter
}

/// Returns the permit of the operation `name`, if the run still holds it.
pub(super) fn release_permit(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    name: &str,
) {
    let Some(known) = history.get(name).filter(|it| it.kind == Kind::Limit) else { return };
    let ticket = state.permit_tickets.remove(name);
    let matches = |permit: &Waiter| match &ticket {
        Some(ticket) => permit.ticket == *ticket,
        // Format 1 has no names of permits.
        None => {
            known.has_succeeded
                && permit.actor.key.strip_prefix(LIMITER_PREFIX) == Some(&known.target)
                && state.permit_tickets.values().all(|it| *it != permit.ticket)
        }
    };
    if let Some(at) = state.permits.iter().position(matches) {
        let scope = scope_of(name);
        let pending =
            state.waiting.iter().filter(|it| it.kind.has_effect()).map(|it| it.name.as_str());
        let stopped =
            state.stragglers.running().chain(state.unanswered.running()).map(|(_, name, _)| name);
        let reaches_beyond =
            pending.chain(stopped).any(|it| !it.starts_with(scope) && covers(history, name, it));
        let scope = if reaches_beyond { "" } else { scope };
        let held = known.ended_at..=cx.now.wall;
        let mut returned = ReturnedPermit::new(state.permits.remove(at), &state.token, scope, held);
        if !has_parallel_permit(state, history, known, &returned.permit) {
            let has_begun_under =
                |it: &&Pending| it.since >= known.ended_at && covers(history, name, &it.name);
            let begun = Vec::from_iter(state.waiting.iter().filter(has_begun_under));
            let running = begun.iter().filter(|it| it.state == Phase::Running);
            returned.running = running.map(|it| (it.name.clone(), it.attempts)).collect();
            // A function releases a permit before it waits for a child that needs it.
            state
                .unanswered
                .add(&state.token, begun.into_iter().filter(|it| it.kind == Kind::Call));
        }
        let entries = state.entries + cx.changes.entries.len() as u64;
        let release = Release { limit: name.to_owned(), entries, execution: state.executions };
        // An old node would not end this wait.
        returned.release = (!cx.has_old_nodes).then_some(release);
        state.returned_permits.add(cx, returned);
    }
}

/// Returns true if the run holds a permit that does not enclose this one. The operations in progress may then be those of
/// another branch, as in a pool of workers.
fn has_parallel_permit(
    state: &RunState,
    history: &History,
    limit: &Known,
    permit: &Waiter,
) -> bool {
    let mut others = state.permit_tickets.keys().filter_map(|name| history.get(name));
    state.permits.iter().any(|it| it.actor == permit.actor)
        || others.any(|it| it.ended_at > limit.since)
}

pub(super) fn request_permit(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    limit: &FlowLimit,
) {
    // A blocked run declines a permit, and a later execution requests another for the same attempt.
    let mut ticket = format!("{}-{}", new_ticket(state, at), state.executions);
    if state.waiting.0[at].is_compensation() {
        ticket = format!("{ticket}-{}", state.undo_permits);
    }
    let period_ms = if limit.period_ms == 0 { 1_000 } else { limit.period_ms };
    let pending = &mut state.waiting.0[at];
    pending.ticket = ticket;
    pending.limit = Some((limit.concurrency, limit.rate, period_ms));
    pending.peer = Some(limiter_of(cx, limit));
    pending.state = Phase::Queued;
    ask_peer(cx, pending);
}

/// Sends a call, a tell or the start of a child. `rejection` is an error that the node has found in the request.
pub(super) fn send(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    (call, rejection): (&CallOperation, Option<&CallError>),
    history: &History,
) {
    let ticket = new_ticket(state, at);
    let seed = new_seed(state, at, history);
    let has_permit = state.is_under_permit || !state.permits.is_empty();
    let pending = &mut state.waiting.0[at];
    pending.ticket.clone_from(&ticket);
    pending.attempts += 1;
    pending.state = Phase::Waiting;
    let given = call.target.clone().unwrap_or_default();
    let mut target = Address { system: given.system, r#type: given.r#type, key: given.key };
    if target.system.is_empty() {
        target.system = cx.actor[0].to_owned();
    }
    let retried = history.retried_children.get(&pending.name);
    if target.key.is_empty() {
        target.key = match pending.kind {
            Kind::Child if let Some(id) = retried => id.clone(),
            Kind::Child => child_id(cx.actor[2], &pending.name, &seed),
            _ => target.r#type.clone(),
        };
    }
    let argument = Value(call.payload.clone().unwrap_or_default());
    let checked =
        rejection.cloned().map_or_else(|| check(cx, pending.kind, &target, &argument), Err);
    if let Err(error) = checked {
        state.waiting.on_reply(cx, &ticket, Err(Failure::from(error)));
        return;
    }
    let mut metadata: Metadata = call.metadata.clone().into_iter().collect();
    metadata.remove(PRINCIPAL_ENTRY);
    if pending.kind == Kind::Child
        || matches!(call.action.as_str(), START | START_NEW | SIGNAL_WITH_START)
    {
        metadata.insert(SEED_ENTRY.into(), seed);
        if pending.delay.start_ms > 0 && !cx.has_old_nodes {
            metadata.insert(DELAY_ENTRY.into(), pending.delay.start_ms.to_string());
        }
    }
    if pending.kind == Kind::Child && !cx.has_old_nodes {
        metadata.extend(has_permit.then(|| (PERMIT_ENTRY.into(), "true".into())));
        metadata.insert(BUILD_ENTRY.into(), cx.build.to_string());
    }
    let ends_stream = metadata.remove(ENDS_STREAM_ENTRY).is_some();
    pending.repeatable =
        metadata.remove(REPEATABLE_ENTRY).is_some() || ends_stream && pending.kind == Kind::Tell;
    for (name, value) in INHERITED.iter().filter_map(|name| history.metadata.get_key_value(*name)) {
        metadata.entry(name.clone()).or_insert_with(|| value.clone());
    }
    pending.peer = (pending.kind == Kind::Child).then(|| target.clone());
    if pending.attempts == 1 {
        let system = Some(if target.system == cx.actor[0] { "" } else { &target.system }.into());
        cx.record(Entry { value: Some(argument.clone()), system, ..pending.entry(Event::Sent) });
    }
    let outgoing = if pending.kind == Kind::Child {
        let parent = Waiter { actor: cx.address(), ticket: ticket.clone() };
        let options = RetryOptions { force: state.forced, ..RetryOptions::default() };
        let start = match retried == Some(&target.key) {
            true => Message::RetryChild(parent, argument, options),
            false => Message::StartChild(parent, argument),
        };
        Outgoing { metadata, ticket: Some(ticket), ..start.to(target) }
    } else {
        let ticket = (pending.kind == Kind::Call).then_some(ticket);
        Outgoing { target, action: call.action.clone(), argument, metadata, ticket }
    };
    cx.changes.calls.push(outgoing);
    if pending.kind == Kind::Tell {
        state.waiting.end(cx, at, Outcome::Empty);
    }
}

/// Moves the entries that [`send`] adds for a child from the metadata to the new run's state.
pub(super) fn inherit(state: &mut RunState, metadata: &mut Metadata) {
    let is_under_permit = metadata.remove(PERMIT_ENTRY).is_some();
    let build = metadata.remove(BUILD_ENTRY).and_then(|it| it.parse().ok());
    if !state.parents.is_empty() {
        state.is_under_permit = is_under_permit;
        state.parent_build = build.unwrap_or(0);
    }
}

fn check(
    cx: &Context<'_>,
    kind: Kind,
    target: &Address,
    argument: &Value,
) -> Result<(), CallError> {
    ActorId::parse(&target.system, &target.r#type, &target.key)?;
    if kind == Kind::Child && *target == cx.address() {
        let text = "a run cannot be its own child; give the child another id";
        return Err(CallError::new(ErrorKind::CallCycle, text));
    }
    argument.check_size().map_err(|problem| {
        let text = format!("the argument cannot be sent: {problem}");
        CallError::new(ErrorKind::PayloadTooLarge, text).with("limit", limits::PAYLOAD_BYTES_MAX)
    })
}

/// Derives a child's id. The seed makes it differ from the children of an earlier run with the parent's id.
fn child_id(parent: &str, name: &str, seed: &str) -> String {
    let readable = format!("{parent}.{}", name.replace('/', "."));
    let readable = &readable[..readable.floor_char_boundary(KEY_BYTES_MAX / 2)];
    format!("{readable}.{}", id_suffix(seed))
}

/// Returns the end of the id of a run that another run starts. It is the same after a restore.
#[must_use]
pub fn id_suffix(seed: &str) -> String {
    digest(&[seed])[..16].to_owned()
}
