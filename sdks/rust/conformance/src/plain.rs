//! The types `Conformance` and `ConformancePool`.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use callboard::{ActionResult, ActorType, Call, Code, Context, Deliver, Error, Message, Metadata};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{Raw, actor_json};

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Total {
    pub(crate) total: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Amount {
    pub(crate) amount: i64,
}

#[derive(Deserialize)]
pub(crate) struct Millis {
    pub(crate) ms: u64,
}

/// A call or a channel message, as the suite describes it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Outgoing {
    r#type: String,
    key: String,
    action: String,
    pub(crate) argument: Option<Raw>,
    channel: String,
    message: Option<Raw>,
    metadata: Metadata,
    delay_ms: Option<u64>,
    at_ms: Option<u64>,
    timeout_ms: Option<u64>,
    idempotency_key: Option<String>,
    count: i64,
}

impl Outgoing {
    pub(crate) fn call<R: DeserializeOwned>(self) -> Call<R> {
        let call = match &self.argument {
            Some(argument) => Call::json(&self.r#type, &self.key, &self.action, argument),
            None => Call::json(&self.r#type, &self.key, &self.action, &()),
        };
        let call = durations(self.delay_ms).fold(call, Call::after);
        let call = durations(self.at_ms).map(|since| UNIX_EPOCH + since).fold(call, Call::at);
        let call = durations(self.timeout_ms).fold(call, Call::timeout);
        let call = self.idempotency_key.into_iter().fold(call, Call::idempotency_key);
        self.metadata.into_iter().fold(call, |call, (name, value)| call.metadata(name, value))
    }

    pub(crate) fn message(self) -> Message {
        let message = Message::json(&self.channel, &self.message);
        let message = durations(self.timeout_ms).fold(message, Message::timeout);
        let message = self.idempotency_key.into_iter().fold(message, Message::idempotency_key);
        self.metadata.into_iter().fold(message, |it, (name, value)| it.metadata(name, value))
    }
}

fn durations(millis: Option<u64>) -> impl Iterator<Item = Duration> {
    millis.into_iter().map(Duration::from_millis)
}

type Ctx = Context<Total>;

pub(crate) fn actor() -> ActorType<Total> {
    ActorType::json("Conformance")
        .action("add", add)
        .action("fail", fail)
        .action("crash", crash)
        .read_only("read", read)
        // The compiler rejects both a change and a tell in a read-only action.
        .read_only("mutate_read", read)
        .read_only("tell_read", read)
        .action("wait", async |_: &mut Ctx, ()| std::future::pending::<ActionResult>().await)
        .action("block", block)
        .action("call", call)
        .action("calls", calls)
        .action("context", context)
        .action("tag", tag)
        .read_only("tags", async |ctx: &Ctx, ()| Ok(ctx.tags.clone()))
        .action("none", async |_: &mut Ctx, ()| Ok(()))
        .action("workflow", workflow)
        .action("tick", tick)
        .action("news", news)
        .action("receive", news)
        .every(Duration::from_secs(5), "tick")
        .subscribe("news", "news", Deliver::Every)
        .subscribe("alerts", "receive", Deliver::default())
        .keep_history(10, Duration::from_hours(1))
}

pub(crate) fn pool() -> ActorType<()> {
    async fn work(_: &mut Context<()>, argument: BTreeMap<String, i64>) -> ActionResult<Value> {
        Ok(json!({"n": 2 * argument["n"]}))
    }
    ActorType::pool("ConformancePool", 1..=4).action("work", work)
}

pub(crate) fn fail_if(fail: bool) -> ActionResult {
    match fail {
        true => Err(Error::new(Code::FailedPrecondition, "ON_PURPOSE", "as requested").into()),
        false => Ok(()),
    }
}

async fn add(ctx: &mut Ctx, Amount { amount }: Amount) -> ActionResult<Total> {
    ctx.state.total += amount;
    Ok(ctx.state)
}

async fn fail(ctx: &mut Ctx, error: Metadata) -> ActionResult {
    ctx.state.total += 1000;
    Err(Error::new(Code::FailedPrecondition, &error["reason"], &error["message"]).into())
}

async fn crash(ctx: &mut Ctx, (): ()) -> ActionResult {
    ctx.state.total += 1000;
    panic!("boom");
}

async fn read(ctx: &Ctx, (): ()) -> ActionResult<Total> {
    Ok(ctx.state)
}

#[allow(clippy::disallowed_methods, reason = "the scenario needs an action that blocks a worker")]
async fn block(_: &mut Ctx, Millis { ms }: Millis) -> ActionResult<Value> {
    std::thread::sleep(Duration::from_millis(ms));
    Ok(json!({}))
}

async fn call(ctx: &mut Ctx, target: Outgoing) -> ActionResult<BTreeMap<&'static str, Raw>> {
    Ok([("reply", ctx.call(target.call()).await?)].into())
}

async fn calls(ctx: &mut Ctx, to: Outgoing) -> ActionResult<Value> {
    let mut replies = Vec::<Value>::new();
    for amount in 0..to.count {
        let call = Call::json(&to.r#type, &to.key, &to.action, &Amount { amount });
        replies.push(ctx.call(call).await?);
    }
    Ok(json!({"replies": replies}))
}

async fn context(ctx: &mut Ctx, (): ()) -> ActionResult<Value> {
    let turn = ctx.handle().turn();
    Ok(json!({
        "request_id": turn.request_id, "attempt": ctx.attempt(), "key": ctx.key(),
        "caller": actor_json(ctx.caller()), "metadata": turn.metadata, "epoch": ctx.handle().epoch(),
        "revision": turn.revision, "created_at_ms": turn.created_at_ms,
    }))
}

async fn tag(ctx: &mut Ctx, tag: Metadata) -> ActionResult<Value> {
    match tag["value"].as_str() {
        "" => ctx.tags.remove(&tag["name"]),
        value => ctx.tags.insert(tag["name"].clone(), value.to_owned()),
    };
    Ok(json!({}))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Workflow {
    tell: Vec<Outgoing>,
    broadcast: Vec<Outgoing>,
    pipe: Option<Outgoing>,
    forward: Option<Outgoing>,
    checkpoint: bool,
    deactivate: bool,
    fail: bool,
}

async fn workflow(ctx: &mut Ctx, steps: Workflow) -> ActionResult<Total> {
    ctx.state.total += 1;
    steps.tell.into_iter().for_each(|tell| ctx.tell(tell.call::<()>()));
    steps.broadcast.into_iter().for_each(|broadcast| ctx.broadcast(broadcast.message()));
    if steps.checkpoint {
        ctx.checkpoint();
    }
    if steps.deactivate {
        ctx.deactivate();
    }
    fail_if(steps.fail)?;
    match (steps.pipe, steps.forward) {
        (Some(next), _) => ctx.pipe(next.call()),
        (_, Some(next)) => ctx.forward(next.call()),
        _ => Ok(ctx.state),
    }
}

async fn tick(ctx: &mut Ctx, (): ()) -> ActionResult<Value> {
    ctx.state.total += 1;
    Ok(json!({"timer": ctx.metadata("callboard-timer")}))
}

async fn news(ctx: &mut Ctx, message: Value) -> ActionResult<Value> {
    ctx.state.total += 1;
    Ok(json!({"channel": ctx.metadata("callboard-channel"), "message": message}))
}
