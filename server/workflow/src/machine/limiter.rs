//! The state machine of a limit, which grants permits in the order of their requests.
//!
//! A limiter is an actor of its workflow's type. Its queue is its log, so a commit costs the same however many runs wait.

use std::collections::{BTreeMap, VecDeque};

use callboard_types::{CallError, ErrorKind, limits};
use serde::{Deserialize, Serialize};

use crate::{
    context::Context,
    message::{Message, PermitRequest, Waiter},
    value::{Address, encode},
};

/// The prefix of a limiter's key. No run's id begins with it.
pub const LIMITER_PREFIX: &str = "$limit/";
/// The maximum number of queued requests in memory.
const HEAD_MAX: u64 = 256;
/// The number of intervals into which the grants of one period are merged.
const INTERVALS: u64 = 100;
/// The shortest and the longest time between two checks of the holders, in milliseconds.
const AUDIT_MS: (u64, u64) = (60_000, 24 * 3_600_000);

/// A limiter. Its JSON form is the actor's state, and fields may only be added.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limiter {
    concurrency: u32,
    rate: u32,
    period_ms: u64,
    /// The number of requests in the log.
    pub queued: u64,
    /// The runs that count towards the concurrency, by ticket.
    holders: BTreeMap<String, Address>,
    /// The grants that count towards the rate: when they stop counting, and their number. Oldest first.
    recent: VecDeque<(i64, u32)>,
    /// When the holders are next asked whether they still exist, and the time since the last such check.
    audit: Option<(i64, u64)>,
    /// The first requests of the log.
    #[serde(skip)]
    head: VecDeque<Waiter>,
    /// The tickets of the newest grants that were neither released nor declined, and when they stop counting.
    #[serde(skip)]
    refundable: VecDeque<(String, i64)>,
}

impl Limiter {
    /// Returns the number of entries that the caller must read from the front of the log before the next message.
    #[must_use]
    pub fn entries_needed(&self) -> u64 {
        if self.head.is_empty() { self.queued.min(HEAD_MAX) } else { 0 }
    }

    /// Takes the entries that were read.
    pub fn on_entries(&mut self, head: Vec<Waiter>) {
        if (head.len() as u64) < self.entries_needed() {
            // The store has lost entries. The caller would otherwise read again forever.
            self.queued = head.len() as u64;
        }
        self.head = head.into();
    }

    /// Returns the time at which the limiter needs its stored timer.
    #[must_use]
    pub fn next_due(&self, now: i64) -> Option<i64> {
        let expiry = match self.queued {
            0 => self.recent.back().map(|it| it.0),
            _ if !self.has_free_slot() => None,
            _ if self.is_within_rate() => Some(now),
            _ => self.recent.front().map(|it| it.0),
        };
        expiry.into_iter().chain(self.audit.map(|it| it.0)).min()
    }

    /// Handles a message, and grants the permits that are available.
    ///
    /// # Errors
    /// Returns `MailboxFull` if the queue is full. The sender retries the request.
    pub fn on_message(&mut self, cx: &mut Context<'_>, message: Message) -> Result<(), CallError> {
        match message {
            Message::Acquire(request) => self.enqueue(cx, request)?,
            Message::Release(ticket) => self.release(&ticket, false),
            Message::Decline(ticket) => self.release(&ticket, true),
            _ => {}
        }
        self.recent.retain(|(until, _)| *until > cx.now.wall);
        while self.has_free_slot()
            && self.is_within_rate()
            && let Some(waiter) = self.head.pop_front()
        {
            self.grant(cx, waiter);
        }
        self.audit(cx);
        cx.changes.must_save = true;
        cx.changes.delete = self.queued == 0 && self.holders.is_empty() && self.recent.is_empty();
        Ok(())
    }

    fn has_free_slot(&self) -> bool {
        self.concurrency == 0 || self.holders.len() < self.concurrency as usize
    }

    fn is_within_rate(&self) -> bool {
        self.rate == 0
            || self.recent.iter().map(|it| u64::from(it.1)).sum::<u64>() < self.rate.into()
    }

    fn enqueue(&mut self, cx: &mut Context<'_>, request: PermitRequest) -> Result<(), CallError> {
        if self.queued >= limits::LIMIT_QUEUE_MAX {
            let error = CallError::new(ErrorKind::MailboxFull, "too many runs wait for this limit");
            return Err(error.with("limit", limits::LIMIT_QUEUE_MAX));
        }
        self.concurrency = request.concurrency;
        self.rate = request.rate;
        self.period_ms = request.period_ms;
        cx.changes.log.push(encode(&request.waiter));
        if self.head.len() as u64 == self.queued && self.queued < HEAD_MAX {
            self.head.push_back(request.waiter);
        }
        self.queued += 1;
        Ok(())
    }

    fn grant(&mut self, cx: &mut Context<'_>, Waiter { actor, ticket }: Waiter) {
        self.queued -= 1;
        cx.changes.trim += 1;
        if self.concurrency > 0 {
            self.holders.insert(ticket.clone(), actor.clone());
        }
        if self.rate > 0 {
            // Grants of one interval count until the last of them could expire, so that the rate is never exceeded.
            let earliest = cx.now.after(self.period_ms);
            if self.recent.back().is_none_or(|(until, _)| *until < earliest) {
                let until = cx.now.after(self.period_ms.saturating_add(self.period_ms / INTERVALS));
                self.recent.push_back((until, 0));
            }
            let (until, count) = self.recent.back_mut().expect("an interval was just added");
            *count += 1;
            self.refundable.push_front((ticket.clone(), *until));
            self.refundable.truncate(HEAD_MAX as usize);
        }
        send_grant(cx, actor, ticket);
    }

    fn release(&mut self, ticket: &str, is_unused: bool) {
        self.holders.remove(ticket);
        let at = self.refundable.iter().position(|it| it.0 == ticket);
        if let Some((_, until)) = at.and_then(|at| self.refundable.remove(at))
            && let Some((_, count)) = self.recent.iter_mut().find(|it| is_unused && it.0 == until)
        {
            *count = count.saturating_sub(1);
        }
    }

    /// Repeats the grants while runs are waiting. A holder that was purged or replaced by an import declines its grant.
    fn audit(&mut self, cx: &mut Context<'_>) {
        let pause_ms = match self.audit {
            _ if self.queued == 0 || self.holders.is_empty() => return self.audit = None,
            None => AUDIT_MS.0,
            Some((at, _)) if at > cx.now.wall => return,
            Some((_, pause_ms)) => {
                for (ticket, run) in self.holders.clone() {
                    send_grant(cx, run, ticket);
                }
                pause_ms.saturating_mul(2).min(AUDIT_MS.1)
            }
        };
        self.audit = Some((cx.now.after(pause_ms), pause_ms));
    }
}

/// A limit serves only its own system. The stored address names another one if the limiter was imported from there.
fn send_grant(cx: &mut Context<'_>, run: Address, ticket: String) {
    let run = Address { system: cx.actor[0].to_owned(), ..run };
    cx.send(run, &Message::Grant(Waiter { actor: cx.address(), ticket }));
}
