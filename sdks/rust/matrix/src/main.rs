//! Compiles the generated code for `sdk-gen/tests/matrix`, and runs each kind of actor on a node. `test.sh` builds it.

mod queries;
mod workflows;

#[allow(dead_code, deprecated, reason = "most messages are only compiled")]
mod pb {
    include!(concat!(env!("OUT_DIR"), "/modules.rs"));
}

use callboard::{ActionResult, Context, Host, Sender, testing::TestNode};
use futures::TryStreamExt;
use pb::{
    google::api::HttpBody,
    matrix::{actors::v1::*, legacy::*, routes::*, streams::*},
};

struct Actors;

/// Implements actions that return the default reply.
macro_rules! replies {
    ($($name:ident($context:ty, $request:ty) -> $reply:ty;)+) => {$(
        async fn $name(&self, _: $context, _: $request) -> ActionResult<$reply> {
            Ok(Default::default())
        }
    )+};
}

impl RegistryActor for Actors {
    replies! {
        init(&mut Context<RegistryState>, Request) -> Reply;
        get_http_status2(&Context<RegistryState>, Request) -> Reply;
        set_name(&mut Context<RegistryState>, Request) -> Reply;
        old(&mut Context<RegistryState>, Request) -> Reply;
    }
}

impl ResizerActor for Actors {
    replies! { resize(&mut Context<()>, Request) -> Reply; }
}

impl JoeActor for Actors {
    replies! { set_language(&mut Context<JoeState>, LanguageRequest) -> LanguageReply; }
}

impl PageActor for Actors {
    type State = ();
    replies! { render(&mut Context<()>, RenderRequest) -> HttpBody; }
}

impl JournalActor for Actors {
    type State = i32;

    async fn drain(&self, ctx: &mut Context<i32>, range: Range, out: Sender<Line>) -> ActionResult {
        ctx.state += range.count;
        self.tail(ctx, range, out).await
    }

    async fn tail(&self, ctx: &Context<i32>, _: Range, out: Sender<Line>) -> ActionResult {
        Ok(out.send(Line { number: ctx.state, ..Line::default() }).await?)
    }

    async fn export(&self, _: &mut Context<i32>, _: Range, _: Sender<Line>) -> ActionResult {
        Ok(())
    }
}

#[tokio::main]
async fn main() -> callboard::Result<()> {
    let host = Host::builder()
        .actor(RegistryActor::into_actor_type(Actors))
        .actor(ResizerActor::into_actor_type(Actors))
        .actor(JoeActor::into_actor_type(Actors))
        .actor(PageActor::into_actor_type(Actors))
        .actor(JournalActor::into_actor_type(Actors));
    let node = TestNode::start(host).await?;
    let client = node.client();
    client.call(RegistryRef::new().get_http_status2(&Request::default())).await?;
    client.call(ResizerRef::new().resize(&Request::default())).await?;
    client.call(JoeRef::new("k").set_language(&LanguageRequest::default())).await?;
    client.call(PageRef::new("k").render(&RenderRequest::default())).await?;
    let journal = JournalRef::new("k");
    let range = Range { count: 7, ..Range::default() };
    for call in [journal.drain(&range), journal.tail(&range)] {
        let lines: Vec<_> = client.stream(call).await?.try_collect().await?;
        assert_eq!(lines, [Line { number: 7, ..Line::default() }]);
    }
    workflows::run().await?;
    queries::run().await
}
