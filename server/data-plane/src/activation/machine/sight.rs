//! What can be seen of an activation from outside: by its worker, and by operators.

use callboard_types::{ErrorKind, Revision, SessionId, Tick, limits};

use super::{Activation, Env, Phase, Queued};
use crate::call::Call;

/// What an actor is doing, or what its next call waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It holds no calls.
    Idle,
    /// A host runs a turn.
    Running,
    /// The store reads its row, or an outcome.
    Loading,
    /// The store makes turns durable.
    Committing,
    /// No host has the next action.
    NoHost,
    /// No host has credit, or the node holds turns back.
    Queued,
    /// A call waits for its next attempt.
    Retrying,
    /// A caller waits for the end of a chain.
    PassedOn,
}

/// A call that waits or runs.
#[derive(Clone, Copy, Debug)]
pub struct Held<'a> {
    /// The call.
    pub call: &'a Call,
    /// When it came to the actor, or was due again after an attempt.
    pub arrived: Tick,
    /// When its turn began; when it came, if it waits.
    pub since: Tick,
    /// How often it has been handed to a host.
    pub attempts: u32,
}

impl Queued {
    fn held(&self) -> Held<'_> {
        Held { call: &self.call, arrived: self.due, since: self.arrived, attempts: self.tried() }
    }
}

impl Activation {
    /// True if the row must be read before anything runs.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.phase == Phase::Loading
    }

    /// Calls that wait or run.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.busy.as_ref().map_or(0, |busy| busy.mailbox.len() + busy.run.len())
    }

    /// Calls that the activation holds, settled ones included.
    #[must_use]
    pub fn held(&self) -> usize {
        let busy = self.busy.as_ref();
        busy.map_or(0, |busy| {
            busy.mailbox.len() + busy.run.len() + busy.settled.len() + busy.waits.len()
        })
    }

    /// True if calls wait, and all of them may still be refused: none was accepted.
    #[must_use]
    pub fn is_only_asked(&self) -> bool {
        let mailbox = self.busy.as_ref().map(|busy| &busy.mailbox);
        mailbox.is_some_and(|all| !all.is_empty() && all.iter().all(|item| !item.row_durable))
    }

    /// True if it holds calls or a save is under way.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.held() > 0 || self.saving
    }

    /// How many calls at the front of the mailbox name an action that a host is able to run.
    #[must_use]
    pub fn able_prefix(&self, able: impl Fn(&str) -> bool) -> usize {
        let mailbox = self.busy.iter().flat_map(|busy| busy.mailbox.iter());
        mailbox.take_while(|item| able(&item.call.action)).count()
    }

    /// The action at the front of the mailbox.
    #[must_use]
    pub fn next_action(&self) -> Option<&str> {
        if self.init_due {
            return None;
        }
        let busy = self.busy.as_ref()?;
        busy.mailbox.front().map(|item| item.call.action.as_str())
    }

    /// The newest revision, committed or not.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The turn that runs: its session, its id and its call.
    #[must_use]
    pub fn running(&self) -> Option<(SessionId, u64, Held<'_>)> {
        let busy = self.busy.as_ref()?;
        let head = busy.run.front()?;
        Some((busy.session, head.turn_id, Held { since: busy.head_began, ..head.item.held() }))
    }

    /// The call of a session's turn, if that turn runs now.
    #[must_use]
    pub fn running_as(&self, session: SessionId, turn_id: u64) -> Option<Held<'_>> {
        let (runs, id, held) = self.running()?;
        ((runs, id) == (session, turn_id)).then_some(held)
    }

    /// The calls behind it, the next one first.
    pub fn waiting(&self) -> impl Iterator<Item = Held<'_>> {
        self.busy.iter().flat_map(|busy| {
            let handed_out = busy.run.iter().skip(1).map(|running| &running.item);
            handed_out.chain(&busy.mailbox).map(Queued::held)
        })
    }

    /// True if [`on_timer`](Self::on_timer) takes the turn that runs from its host.
    #[must_use]
    pub fn is_turn_overdue(&self, env: Env<'_>) -> bool {
        self.armed <= env.now && self.turn_ends(env) <= env.now
    }

    /// The number that a commit must reach before the turn that ended last is answered; `None` if it need not wait.
    #[must_use]
    pub fn awaited_commit(&self) -> Option<u64> {
        let mut newest_first = self.busy.as_ref()?.settled.iter().rev();
        newest_first.find(|settled| settled.undurable).map(|settled| settled.number)
    }

    /// The turns that a commit up to this number makes durable: the action of each, and when it ended.
    pub fn committed_by(&self, up_to: u64) -> impl Iterator<Item = (&str, Tick)> {
        let settled = self.busy.iter().flat_map(|busy| &busy.settled);
        let turns = settled.take_while(move |it| it.number <= up_to).filter(|it| it.undurable);
        turns.map(|it| (it.item.call.action.as_str(), it.at))
    }

    /// True if it holds calls and has ended none for [`STUCK_AFTER_MS`](limits::STUCK_AFTER_MS).
    #[must_use]
    pub fn is_stuck(&self, now: Tick) -> bool {
        let Some(busy) = self.busy.as_ref() else { return false };
        let fronts = [
            busy.settled.front().map(|settled| &settled.item),
            busy.run.front().map(|running| &running.item),
            busy.mailbox.front(),
        ];
        let oldest = fronts.into_iter().flatten().map(|item| item.arrived).min();
        oldest.is_some_and(|at| at.max(busy.ended_at).plus_millis(limits::STUCK_AFTER_MS) <= now)
    }

    /// What it is doing.
    #[must_use]
    pub fn condition(&self, env: Env<'_>) -> Condition {
        if self.is_loading() {
            return Condition::Loading;
        }
        let Some(busy) = self.busy.as_ref() else { return Condition::Idle };
        let unserved = self.trouble().is_some_and(|trouble| trouble.kind == ErrorKind::NoHost);
        let pauses = busy.paused_until(env.now).is_some() || self.init_not_before > env.now;
        match busy.mailbox.front() {
            _ if !busy.run.is_empty() => Condition::Running,
            _ if !busy.settled.is_empty() => Condition::Committing,
            Some(next) if next.checking => Condition::Loading,
            Some(next) if next.stays => Condition::Committing,
            Some(_) if !env.hosted || unserved => Condition::NoHost,
            Some(next) if pauses || next.not_before > env.now => Condition::Retrying,
            Some(_) => Condition::Queued,
            None if !busy.waits.is_empty() => Condition::PassedOn,
            None => Condition::Idle,
        }
    }
}
