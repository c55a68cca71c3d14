//! Runs one turn of a typed actor: decodes the state and the argument, calls the action, and encodes the changes.

use std::{
    future::ready,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use callboard_proto::{host::v1::Workflow, types::v1::Kind};
use futures::FutureExt;

use crate::{
    ActionError, ActionResult, ActorType, Code, Context, Error, Payload,
    action::Exit,
    codec::Decoder,
    raw::{BoxFuture, Handler, TurnInput, TurnOutput},
    state::Baseline,
};

/// How many turns of each read-only action are checked for changes through interior mutability. The check encodes the
/// state twice, which is too slow for every read.
const READS_CHECKED_MAX: u32 = 16;

type Run<S> = dyn Fn(&mut Context<S>) -> BoxFuture<'_, ActionResult<Payload>> + Send + Sync;

/// The implementation of one action.
pub(super) struct Route<S> {
    run: Box<Run<S>>,
    reads_to_check: AtomicU32,
}

impl<S> Route<S> {
    pub(super) fn new<A: 'static, F>(decoder: Decoder<A>, action: F) -> Self
    where
        F: Fn(&mut Context<S>, A) -> BoxFuture<'_, ActionResult<Payload>> + Send + Sync + 'static,
    {
        let run: Box<Run<S>> = Box::new(move |ctx| {
            let turn = ctx.handle().turn();
            match decoder.decode("argument", turn.payload.as_ref().unwrap_or(&Payload::default())) {
                Ok(argument) => action(ctx, argument),
                Err(error) => ready(Err(bad_argument(&turn.action, error.message()))).boxed(),
            }
        });
        Self { run, reads_to_check: AtomicU32::new(READS_CHECKED_MAX) }
    }

    fn checks_this_read(&self) -> bool {
        self.reads_to_check.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

pub(crate) fn bad_argument(action: &str, problem: &str) -> ActionError {
    let message = format!("the argument of {action} cannot be read: {problem}; nothing was run");
    let error = Error::platform(Code::InvalidArgument, "INVALID_ARGUMENT_PAYLOAD", message);
    ActionError(Exit::NotRun(error))
}

impl<S: Default + Send + Sync + 'static> Handler for ActorType<S> {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        self.run_turn(input).map(|output| output.unwrap_or_else(ActionError::into_output)).boxed()
    }
}

impl<S: Default + Send + Sync + 'static> ActorType<S> {
    async fn run_turn(&self, input: TurnInput) -> ActionResult<TurnOutput> {
        let TurnInput { handle, state, tags } = input;
        let (state, stored) = self.state.load(state)?;
        // The only unlisted action that the raw layer passes on is `$check`.
        let Some(index) = self.position(&handle.turn().action) else {
            self.state.check(&self.state.baseline(&state, stored)?)?;
            return Ok(TurnOutput::reply(Payload::default()));
        };
        let route = &self.routes[index];
        let read_only = handle.turn().read_only;
        let has_state = self.definition.kind() != Kind::Pooled;
        let tracks_state = has_state && (!read_only || route.checks_this_read());
        let baseline = tracks_state.then(|| self.state.baseline(&state, stored)).transpose()?;
        let mut ctx = Context::new(state, tags.clone(), handle, self.extensions.clone());
        let mut result = (route.run)(&mut ctx).await;
        let has_succeeded = matches!(result, Ok(_) | Err(ActionError(Exit::Delegated(_))));
        if has_succeeded
            && !ctx.writers.is_empty()
            && let Err(error) = Box::pin(ctx.writers.close_all()).await
        {
            result = Err(error.into());
        }
        let reply_metadata = ctx.take_reply_metadata();
        let tags = (ctx.tags != tags).then(|| std::mem::take(&mut ctx.tags));
        let output = match read_only {
            true => {
                baseline.inspect(|baseline| self.warn_if_changed(route, &ctx, baseline));
                result.map(TurnOutput::reply)
            }
            false => self.commit(index, ctx, baseline, result),
        };
        Ok(TurnOutput { reply_metadata, tags, ..output.unwrap_or_else(ActionError::into_output) })
    }

    fn commit(
        &self,
        action: usize,
        ctx: Context<S>,
        baseline: Option<Baseline>,
        result: ActionResult<Payload>,
    ) -> ActionResult<TurnOutput> {
        let streams = self.definition.actions[action].streaming;
        let (next, reply) = match result {
            Err(ActionError(Exit::Delegated(next))) if !streams => (Some(next.0), next.1),
            result => (None, result?),
        };
        let workflow = Some(Workflow { next, ..ctx.workflow? });
        let state = baseline.map_or(Ok(None), |baseline| self.state.save(&baseline, &ctx.state))?;
        Ok(TurnOutput { state, workflow, ..TurnOutput::reply(reply) })
    }

    fn warn_if_changed(&self, route: &Route<S>, ctx: &Context<S>, baseline: &Baseline) {
        if let Some(path) = self.state.changed_path(baseline, &ctx.state) {
            route.reads_to_check.store(0, Relaxed);
            tracing::warn!(
                "{:?} is read-only, so its change of {path:?} is discarded",
                ctx.handle()
            );
        }
    }
}
