//! The counter: an actor whose state outlives every process that runs it.

use callboard::{ActionResult, Code, Context, Error};

use crate::pb::*;

type Ctx = Context<IncrementorState>;

/// Changes to `ctx.state` are committed when an action succeeds, and discarded if it fails.
pub(crate) struct Counter;

impl IncrementorActor for Counter {
    async fn init(&self, ctx: &mut Ctx, _: InitRequest) -> ActionResult<InitResponse> {
        ctx.state.lives += 1;
        Ok(InitResponse {})
    }

    async fn add(&self, ctx: &mut Ctx, request: AddRequest) -> ActionResult<AddResponse> {
        add(ctx, request.amount)?;
        Ok(AddResponse { total: ctx.state.total, language: "rust".to_owned() })
    }

    async fn cast(&self, ctx: &mut Ctx, request: CastRequest) -> ActionResult<CastResponse> {
        add(ctx, request.amount)?;
        Ok(CastResponse {})
    }

    async fn total(&self, ctx: &Ctx, _: TotalRequest) -> ActionResult<TotalResponse> {
        Ok(TotalResponse { total: ctx.state.total, additions: ctx.state.additions })
    }

    async fn stop(&self, ctx: &mut Ctx, _: StopRequest) -> ActionResult<StopResponse> {
        ctx.state.stopped = true;
        Ok(StopResponse { total: ctx.state.total })
    }
}

fn add(ctx: &mut Ctx, amount: i64) -> Result<(), Error> {
    let key = ctx.key();
    let total = ctx.state.total;
    if ctx.state.stopped {
        let message = format!("counter {key} was stopped at {total}; it takes no more additions");
        return Err(Error::new(Code::FailedPrecondition, "COUNTER_STOPPED", message));
    }
    ctx.state.total = total.checked_add(amount).ok_or_else(|| {
        let message = format!("{total} + {amount} does not fit into a counter");
        Error::new(Code::OutOfRange, "COUNTER_OVERFLOW", message)
    })?;
    ctx.state.additions += 1;
    Ok(())
}
