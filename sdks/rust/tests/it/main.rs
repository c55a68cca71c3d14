//! Tests of the SDK against real nodes. The conformance suite covers the protocol frame by frame.

#![cfg(test)]

mod actors;
mod calls;
mod drains;
mod drops;
mod fields;
mod link;
mod logs;
mod queries;
mod replays;
mod security;
mod steps;
mod values;
mod workflows;

use callboard::{
    Action, ActionResult, ActorType, Context, Host, HostBuilder,
    testing::{TestNode, TestOptions},
    workflow::WorkflowType,
};

type Ctx = Context<Vec<u32>>;

const PUSH: Action<u32, usize> = Action::json("Log", "push");
const READ: Action<(), Vec<u32>> = Action::json("Log", "read");

async fn push(ctx: &mut Ctx, entry: u32) -> ActionResult<usize> {
    ctx.state.push(entry);
    Ok(ctx.state.len())
}

/// A type that records its calls in order.
fn log() -> ActorType<Vec<u32>> {
    ActorType::json("Log")
        .action(PUSH, push)
        .read_only(READ, async |ctx: &Ctx, ()| Ok(ctx.state.clone()))
}

fn host(actor: ActorType<Vec<u32>>) -> HostBuilder {
    Host::builder().actor(actor)
}

/// Returns `$CALLBOARD`, or the program in the target directory of this test.
fn program() -> String {
    let built = std::env::current_exe().unwrap().with_file_name("../callboard");
    std::env::var("CALLBOARD").unwrap_or_else(|_| built.display().to_string())
}

async fn start(host: HostBuilder) -> TestNode {
    TestNode::start_program(&program(), host).await.unwrap()
}

async fn start_replaying(workflow: WorkflowType) -> TestNode {
    let options = TestOptions::default().program(&program()).always_replay();
    TestNode::start_with(options, host(log()).workflow(workflow)).await.unwrap()
}

async fn entries(node: &TestNode, key: &str) -> Vec<u32> {
    node.client().call(READ.to(key, &())).await.unwrap()
}
