//! Records why a workflow function was woken. A wake-up that neither the SDK nor a step has caused is *foreign*.

use std::{
    cell::Cell,
    future::poll_fn,
    mem,
    pin::pin,
    ptr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::{FutureExt, task::AtomicWaker};
use parking_lot::{Mutex, ReentrantMutex};
use tokio::task::coop::{consume_budget, has_budget_remaining};

/// More than Tokio's budget for one poll. An unconstrained task never uses its budget up.
const BUDGET_MAX: usize = 1_000;

/// The cause of a wake-up. Each is one bit.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    /// An outcome was handed over, or one branch woke another.
    Own = 1,
    /// The body of a step can continue.
    Step = 2,
    Foreign = 4,
}

thread_local! {
    /// The address of the `Wakes` for which this thread is working, and the cause of the wake-ups that it makes.
    static CURRENT: Cell<Option<(usize, Cause)>> = const { Cell::new(None) };
}

/// Restores `CURRENT`, also after a panic.
struct Restore(Option<(usize, Cause)>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

/// The waker of one workflow function.
#[derive(Default)]
pub(super) struct Wakes {
    causes: AtomicU8,
    task: AtomicWaker,
    /// Held during a wake-up. `FuturesUnordered` ignores a second one while another thread is still making the first.
    waking: ReentrantMutex<()>,
    /// Set while the bodies of steps must not be polled. It collects those that can continue.
    deferred: Mutex<Option<Vec<Waker>>>,
    /// Set while the poll of an operation must use up Tokio's budget.
    pub(super) operations_spend_budget: AtomicBool,
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        let current = CURRENT.get().filter(|(address, _)| *address == self.address());
        self.add(current.map_or(Cause::Foreign, |(_, cause)| cause));
    }
}

impl Wakes {
    pub(super) fn add(&self, cause: Cause) {
        self.causes.fetch_or(cause as u8, SeqCst);
        self.task.wake();
    }

    pub(super) fn has(&self, cause: Cause) -> bool {
        self.causes.load(SeqCst) & cause as u8 != 0
    }

    pub(super) fn take(&self, cause: Cause) -> bool {
        self.causes.fetch_and(!(cause as u8), SeqCst) & cause as u8 != 0
    }

    /// Waits until the function has been woken for any cause.
    pub(super) async fn any(&self) {
        poll_fn(|cx| {
            self.task.register(cx.waker());
            if self.causes.load(SeqCst) == 0 { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Attributes the wake-ups that `work` makes to `cause`.
    pub(super) fn attribute<T>(&self, cause: Cause, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(Some((self.address(), cause))));
        work()
    }

    /// Wakes branches, so that the next poll reaches each that the function still waits for.
    pub(super) fn wake_all(&self, branches: Vec<Waker>) {
        let _waking = self.waking.lock();
        self.attribute(Cause::Own, || branches.into_iter().for_each(Waker::wake));
    }

    /// Runs `work` without polling the body of any step.
    pub(super) fn without_bodies(&self, work: impl FnOnce()) {
        *self.deferred.lock() = Some(Vec::new());
        work();
        let deferred = mem::take(&mut *self.deferred.lock());
        deferred.into_iter().flatten().for_each(Waker::wake);
    }

    /// Runs the body of a step, whose timers and I/O are not foreign.
    pub(super) async fn body(self: Arc<Self>, body: impl Future<Output = ()>) {
        let state =
            Arc::new(BodyWaker { wakes: self, branch: AtomicWaker::new(), is_woken: true.into() });
        let waker = Waker::from(Arc::clone(&state));
        let mut body = pin!(body);
        poll_fn(|cx| {
            state.branch.register(cx.waker());
            if !state.is_woken.swap(false, SeqCst) {
                return Poll::Pending;
            }
            if let Some(deferred) = &mut *state.wakes.deferred.lock() {
                deferred.push(waker.clone());
                return Poll::Pending;
            }
            body.as_mut().poll(&mut Context::from_waker(&waker))
        })
        .await;
    }

    pub(super) fn on_operation_poll(&self) {
        if self.operations_spend_budget.load(SeqCst) {
            spend_budget();
        }
    }

    /// Equals the data pointer of the function's own waker.
    pub(super) fn address(&self) -> usize {
        ptr::from_ref(self).addr()
    }
}

/// Uses up Tokio's budget for the current poll of the task.
pub(super) fn spend_budget() {
    for _ in (0..BUDGET_MAX).take_while(|_| has_budget_remaining()) {
        consume_budget().now_or_never();
    }
}

struct BodyWaker {
    wakes: Arc<Wakes>,
    branch: AtomicWaker,
    is_woken: AtomicBool,
}

impl Wake for BodyWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        let _waking = self.wakes.waking.lock();
        self.wakes.attribute(Cause::Step, || self.branch.wake());
    }
}

/// Forwards to another waker. The number of its clones shows how many futures wait.
pub(super) struct CountedWaker {
    pub(super) target: Waker,
    pub(super) wake_count: AtomicUsize,
}

impl Wake for CountedWaker {
    fn wake(self: Arc<Self>) {
        self.wake_count.fetch_add(1, SeqCst);
        self.target.wake_by_ref();
    }
}
