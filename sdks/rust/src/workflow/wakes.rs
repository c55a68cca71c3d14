//! Records why a workflow function was woken. A wake-up that neither the SDK nor a step has caused is *foreign*.

use std::{
    cell::Cell,
    future::poll_fn,
    mem,
    pin::pin,
    ptr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::task::AtomicWaker;
use parking_lot::Mutex;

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
    /// Set while the bodies of steps must not be polled. It collects those that can continue.
    deferred: Mutex<Option<Vec<Waker>>>,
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

    /// Equals the data pointer of the function's own waker.
    pub(super) fn address(&self) -> usize {
        ptr::from_ref(self).addr()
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
        self.wakes.attribute(Cause::Step, || self.branch.wake());
    }
}

/// Forwards to another waker. The number of its clones shows how many futures wait.
pub(super) struct CountedWaker(pub(super) Waker);

impl Wake for CountedWaker {
    fn wake(self: Arc<Self>) {
        self.0.wake_by_ref();
    }
}
