//! The type `ConformanceStream`.

use callboard::{ActionResult, ActorType, Context, Sender};
use serde::Deserialize;

use crate::plain::{Total, fail_if};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Count {
    to: u64,
    pad: usize,
    fail: bool,
}

pub(crate) fn actor() -> ActorType<Total> {
    ActorType::json("ConformanceStream").action("attach", attach).stream("count", count)
}

async fn attach(ctx: &mut Context<Total>, argument: Count) -> ActionResult {
    ctx.set_reply_metadata("last", "yes");
    fail_if(argument.fail)
}

async fn count(ctx: &mut Context<Total>, argument: Count, out: Sender<String>) -> ActionResult {
    eprintln!("count of {} begins", ctx.key());
    let _cleanup = Cleanup(ctx.key().to_owned());
    ctx.set_reply_metadata("first", "yes");
    for number in 1..=argument.to {
        ctx.state.total += 1;
        out.send(format!("{number}{}", "x".repeat(argument.pad))).await?;
    }
    attach(ctx, argument).await
}

struct Cleanup(String);

impl Drop for Cleanup {
    fn drop(&mut self) {
        eprintln!("count of {} cleans up", self.0);
    }
}
