//! Side effects, timers, failures and definitions of typed actors.

use std::time::{Duration, SystemTime};

use callboard::{Call, Codec, Deliver, Message, PayloadExt, Result};
use prost::Message as _;

use super::*;

const RUN: Action<u32, usize> = Action::json("Log", "run");
const HOUR: Duration = Duration::from_hours(1);

#[tokio::test]
async fn side_effects_reach_actors_in_the_same_system() -> Result<()> {
    async fn run(ctx: &mut Ctx, entry: u32) -> ActionResult<usize> {
        ctx.state.push(entry);
        ctx.call(PUSH.to("a/b", &entry)).await?;
        ctx.tell(PUSH.to("..", &entry));
        let next = PUSH.to("🛒", &(entry * 10));
        if entry == 1 { ctx.pipe(next) } else { ctx.forward(next) }
    }
    let actor = log().action(RUN, run).subscribe("all", PUSH, Deliver::Every);
    let node = start(host(actor).system("shop")).await;
    assert_eq!(node.client().call(RUN.to("k", &1)).await?, 1);
    assert_eq!(node.client().call(RUN.to("k", &2)).await?, 2);
    node.settle().await?;
    node.client().publish(Message::json("all", &3)).await?;
    node.settle().await?;
    for key in ["k", "a/b", ".."] {
        assert_eq!(entries(&node, key).await, [1, 2, 3], "{key}");
    }
    assert_eq!(entries(&node, "🛒").await, [10, 2, 3]);
    Ok(())
}

#[tokio::test]
async fn a_named_timer_can_be_replaced_and_cancelled() -> Result<()> {
    async fn run(ctx: &mut Ctx, hours: u32) -> ActionResult<usize> {
        match hours {
            0 => ctx.cancel_timer("t"),
            _ => ctx.set_timer("t", PUSH.to(ctx.key(), &hours).at(ctx.now() + HOUR * hours)),
        }
        Ok(0)
    }
    let node = start(host(log().action(RUN, run).internal(PUSH))).await;
    // If `ctx.now()` ignored the test clock, the timers would be due immediately.
    node.advance(HOUR * 10).await?;
    for (key, hours) in [("moved", 1), ("moved", 3), ("cancelled", 1), ("cancelled", 0)] {
        node.client().call(RUN.to(key, &hours)).await?;
    }
    node.advance(HOUR * 2).await?;
    assert!(entries(&node, "moved").await.is_empty());
    node.advance(HOUR * 2).await?;
    assert_eq!(entries(&node, "moved").await, [3]);
    assert!(entries(&node, "cancelled").await.is_empty());
    let denied = node.client().call(PUSH.to("k", &1)).await.unwrap_err();
    assert!(denied.message().contains("internal"), "{denied}");
    Ok(())
}

#[tokio::test]
async fn an_interval_timer_of_a_named_actor_fires() -> Result<()> {
    let tick = async |ctx: &mut Ctx, ()| push(ctx, 7).await;
    let node = start(host(log().named().action("tick", tick).every(HOUR, "tick"))).await;
    assert!(entries(&node, "").await.is_empty());
    node.advance(HOUR * 5 / 2).await?;
    assert_eq!(entries(&node, "").await, [7, 7]);
    Ok(())
}

#[tokio::test]
async fn a_failed_turn_names_its_cause_and_changes_nothing() -> Result<()> {
    async fn run(ctx: &mut Ctx, case: u32) -> ActionResult<usize> {
        ctx.state.push(case);
        ctx.tell(PUSH.to("k", &case));
        match case {
            0 => panic!("boom\nsecond line"),
            1 => return Ok("x".parse()?),
            2 => ctx.set_timer("t", PUSH.to("other", &1)),
            3 => ctx.tell(Call::<()>::json("Log", "k", "push", &[f64::NAN])),
            4 => ctx.tell(PUSH.to("k", &1).idempotency_key("x")),
            5 => (0..1024).for_each(|entry| ctx.tell(PUSH.to("k", &entry))),
            6 => ctx.broadcast(Message::json("c", &"x".repeat(5 << 20))),
            7 => return Ok(ctx.call(Call::json("Log", "other", "push", &"text")).await?),
            8 => {
                return Ok(ctx
                    .call(PUSH.to("other", &1).at(SystemTime::UNIX_EPOCH + HOUR))
                    .await?);
            }
            _ => return Ok(ctx.extension()?),
        }
        Ok(0)
    }
    let node = start(host(log().action(RUN, run))).await;
    let causes = [
        "ACTION_ERROR: the action panicked: boom; the turn is discarded",
        "ACTION_ERROR: invalid digit",
        "must call its own actor, not Log/other",
        "argument[0] cannot be written as JSON",
        "cannot have a timeout or an idempotency key",
        "at most 1024 tells",
        "PAYLOAD_TOO_LARGE",
        "ACTION_ERROR: a call made by the action was rejected",
        "only a one-way call can be delayed",
        "no extension usize",
    ];
    for (case, cause) in (0..).zip(causes) {
        let error = node.client().call(RUN.to("k", &case)).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{case}: {error}");
    }
    node.settle().await?;
    assert!(entries(&node, "k").await.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_state_survives_a_faulty_migration_and_then_becomes_protobuf() -> Result<()> {
    let mut node = start(host(log())).await;
    node.client().call(PUSH.to("k", &40)).await?;
    node.deploy(host(log().migrate(1, |_, _| panic!("bug")))).await?;
    let error = node.client().call(PUSH.to("k", &1)).await.unwrap_err();
    assert_eq!(error.reason(), "STATE_UNREADABLE");
    let sum = ActorType::new("Log", Codec::protobuf("google.protobuf.UInt32Value"))
        .migrate(2, |stored, _| Ok(stored.json::<Vec<u32>>()?.iter().sum()))
        .action(PUSH, async |ctx: &mut Context<u32>, entry| {
            ctx.state += entry;
            Ok(0)
        });
    node.deploy(Host::builder().actor(sum)).await?;
    node.client().call(PUSH.to("k", &2)).await?;
    assert_eq!(node.client().state("Log", "k").await?.unwrap().protobuf::<u32>()?, 42);
    Ok(())
}

#[tokio::test]
async fn the_proto_option_internal_hides_an_action_from_clients() {
    const EMPTY: Codec<()> = Codec::protobuf("google.protobuf.Empty");
    const WIPE: Action<(), ()> = Action::new("Log", "Wipe", EMPTY, EMPTY);
    let source = "syntax = 'proto3'; import 'callboard/options/v1/options.proto'; import 'google/protobuf/empty.proto';
        service Log { rpc Wipe(google.protobuf.Empty) returns (google.protobuf.Empty) {
            option (callboard.options.v1.action).internal = true; } }";
    let file = protox::file::File::from_source("log.proto", source).unwrap();
    let actor = ActorType::json("Log")
        .descriptors(&[file.file_descriptor_proto().encode_to_vec().leak()])
        .configure(|definition| definition.service = "Log".into())
        .action(WIPE, async |_: &mut Ctx, ()| Ok(()));
    let denied = start(host(actor)).await.client().call(WIPE.to("k", &())).await.unwrap_err();
    assert!(denied.message().contains("internal"), "{denied}");
}

#[tokio::test]
async fn mistakes_in_a_definition_are_reported_at_startup() {
    let undescribed = ActorType::<u32>::new("A", Codec::protobuf("shop.Missing"));
    for (host, mistake) in [
        (Host::builder(), "at least one actor type"),
        (host(log()).actor(log()), r#"type "Log" is added twice"#),
        (host(log().action("push", push)), r#"action "push" is added twice"#),
        (host(log().internal("psuh")), r#"add action "psuh" before"#),
        (host(ActorType::json("Other").action(PUSH, push)), r#"declared for the type "Log""#),
        (Host::builder().actor(undescribed), "shop.Missing is not in"),
        (host(log().every(HOUR, "tock")), "tock"),
        (host(log().query("cheap", "SELECT * WHERE price <")), "cheap"),
        (host(log().query("mine", "SELECT * WHERE seller = :seller")), "seller"),
        (host(log().index("by_price", "price sideways")), "sideways"),
    ] {
        let error = TestNode::start_program(&program(), host).await.unwrap_err();
        assert!(error.message().contains(mistake), "{error}");
    }
}
