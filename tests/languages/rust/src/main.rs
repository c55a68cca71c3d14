//! The Rust host of the test across languages. It passes an amount along a route of actor types.

mod script;
mod values;
mod writer;

use callboard::{ActionResult, ActorType, Call, Context, Host};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Relay {
    total: i64,
    told: i64,
}

#[derive(Serialize, Deserialize)]
struct Pass {
    amount: i64,
    route: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Note {
    amount: i64,
}

#[derive(Serialize, Deserialize)]
struct Hops {
    hops: u32,
}

async fn pass(ctx: &mut Context<Relay>, Pass { amount, route }: Pass) -> ActionResult<Hops> {
    ctx.state.total += amount;
    let Some((next, rest)) = route.split_first() else { return Ok(Hops { hops: 1 }) };
    ctx.tell(Call::<()>::json(next, ctx.key(), "note", &Note { amount }));
    let onward = Pass { amount, route: rest.to_vec() };
    let Hops { hops } = ctx.call(Call::json(next, ctx.key(), "pass", &onward)).await?;
    Ok(Hops { hops: hops + 1 })
}

async fn note(ctx: &mut Context<Relay>, note: Note) -> ActionResult {
    ctx.state.told += note.amount;
    Ok(())
}

async fn get(ctx: &Context<Relay>, (): ()) -> ActionResult<Relay> {
    Ok(ctx.state.clone())
}

#[tokio::main]
async fn main() -> callboard::Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    if std::env::var_os("SCRIPT_DIRECTORY").is_some() {
        let host = Host::builder().workflow(script::workflow());
        return host.stream(writer::TOKENS).actor(writer::actor()).serve().await;
    }
    let relay = ActorType::json("RelayRust")
        .action("pass", pass)
        .action("note", note)
        .read_only("get", get);
    Host::builder().actor(relay).actor(values::actor()).serve().await
}
