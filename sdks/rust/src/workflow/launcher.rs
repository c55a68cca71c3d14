//! Starts the attempts of a step, either inside the function's future or in tasks of their own.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use callboard_proto::host::v1::StepAttempt;
use futures::FutureExt;
use parking_lot::Mutex;
use tracing::{Instrument, Span};

use super::{
    Attempt, StepContext,
    attempt::{RunningStep, Supervisor},
    execution::Execution,
};
use crate::{
    ActionResult, Codec, RetryPolicy,
    raw::{BoxFuture, spawn_on_drop},
    streams::Writers,
};

/// Creates the user's future for an attempt.
pub(super) type Create<'a, T> =
    Arc<Mutex<dyn FnMut(Attempt) -> BoxFuture<'a, ActionResult<T>> + Send + 'a>>;

/// Starts an attempt in a task of its own, whether or not the function polls the step.
pub(super) type Spawner = Arc<dyn Fn(&Execution, StepAttempt) + Send + Sync>;

/// The values that all attempts of a step share.
pub(super) struct Launcher<T> {
    pub(super) name: String,
    pub(super) operation: u32,
    pub(super) codec: Codec<T>,
    pub(super) retry: Option<RetryPolicy>,
    pub(super) step_key: Option<String>,
    pub(super) has_undo: bool,
}

impl<T: Send + 'static> Launcher<T> {
    /// Returns the future of an interruptible attempt. It borrows from the function, so only the function can poll it.
    pub(super) fn inline<'a>(
        &self,
        execution: &'a Execution,
        create: &Create<'a, T>,
        order: StepAttempt,
    ) -> BoxFuture<'a, ()> {
        let Self { operation, has_undo, .. } = *self;
        let may_outlast_undo = Arc::<AtomicBool>::default();
        let (context, attempt) = self.register(execution, order, Arc::clone(&may_outlast_undo));
        let running = context.0.attempt.clone();
        execution.operations.set_attempt(operation, Some(running.clone()));
        let body = call(create, attempt);
        let work = async move {
            may_outlast_undo.store(has_undo, SeqCst);
            let result = body.await;
            may_outlast_undo.store(false, SeqCst);
            result
        };
        let until_stopped = async move {
            tokio::select! {
                biased;
                () = running.stopped() => Err("the attempt was aborted".into()),
                result = work => result,
            }
        };
        Arc::clone(&execution.wakes)
            .body(context.run(self.codec, until_stopped.boxed()))
            .map(move |()| execution.operations.set_attempt(operation, None))
            .boxed()
    }

    pub(super) fn into_spawner(self, create: Create<'static, T>) -> Spawner {
        let span = Span::current();
        Arc::new(move |execution, order| {
            let (context, attempt) = self.register(execution, order, Arc::default());
            context.0.attempt.hold_drain();
            let work = context.run(self.codec, call(&create, attempt)).instrument(span.clone());
            // The first poll inherits the turn's OpenTelemetry context. The body then moves to a task of its own.
            spawn_on_drop(work).now_or_never();
        })
    }

    fn register(
        &self,
        execution: &Execution,
        order: StepAttempt,
        may_outlast_undo: Arc<AtomicBool>,
    ) -> (StepContext, Attempt) {
        let StepAttempt { number, idempotency_key, checkpoint } = order;
        let running = execution.turn.begin_attempt(&self.name, number, self.retry.clone());
        execution.begun.lock().push(Supervisor {
            name: self.name.clone(),
            operation: self.operation,
            may_outlast_undo,
            attempt: running.clone(),
        });
        let context = StepContext(Arc::new(RunningStep {
            turn: execution.turn.clone(),
            operations: Arc::downgrade(&execution.operations),
            name: self.name.clone(),
            number,
            attempt: running.clone(),
            checkpoint,
            step_key: self.step_key.clone(),
            writers: Writers::of_step(running),
        }));
        (context, Attempt { number, idempotency_key })
    }
}

/// Calls `create` at the first poll, so that its synchronous part also runs inside the step.
fn call<'a, T: 'a>(create: &Create<'a, T>, attempt: Attempt) -> BoxFuture<'a, ActionResult<T>> {
    let create = Arc::clone(create);
    Box::pin(async move {
        let work = create.lock()(attempt);
        work.await
    })
}
