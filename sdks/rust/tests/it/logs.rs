//! Appending to an actor's log, reading it and following it.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, SystemTime},
};

use callboard::{Code, Codec, Durability, Error, LogRead, PayloadExt, Result};

use super::{
    link::{Link, next},
    *,
};

/// Appends the numbers, fails if one is 0, and replies with the newest two entries that the turn sees.
const APPEND: Action<Vec<u64>, Vec<u64>> = Action::json("Ledger", "append");

fn ledger() -> ActorType<Vec<u32>> {
    ActorType::json("Ledger").action(APPEND, async |ctx: &mut Ctx, numbers: Vec<u64>| {
        numbers.iter().for_each(|number| ctx.append_log(number));
        if numbers.contains(&0) {
            return Err("zero".into());
        }
        Ok(ctx.read_log(LogRead::newest(2)).await?.json()?)
    })
}

async fn append(node: &TestNode, numbers: &[u64]) -> Result<Vec<u64>> {
    node.client().call(APPEND.to("k", &numbers.to_vec())).await
}

#[tokio::test]
async fn turns_and_clients_read_the_committed_entries() -> Result<()> {
    let node = start(host(ledger().keep_log(3, Duration::ZERO)).system("shop")).await;
    assert!(append(&node, &[10, 20, u64::MAX]).await?.is_empty());
    append(&node, &[5, 0]).await.unwrap_err();
    assert_eq!(append(&node, &[40]).await?, [u64::MAX, 20]);
    let read = |read| node.client().read_log("Ledger", "k", read);
    let first = read(LogRead::oldest(2)).await?;
    assert_eq!((first.entries[0].position, first.more), (2, true));
    assert_eq!(read(LogRead::default().after(3)).await?.json::<u64>()?, [40]);
    assert_eq!(read(LogRead::newest(9).before(3)).await?.json::<u64>()?, [20]);
    Ok(())
}

#[tokio::test]
async fn an_entry_keeps_its_format_and_its_time() -> Result<()> {
    const TEXT: Codec<String> = Codec::protobuf("google.protobuf.StringValue");
    const NOTE: Action<(), SystemTime> = Action::json("Ledger", "note");
    let node = start(host(ledger().action(NOTE, async |ctx: &mut Ctx, ()| {
        ctx.append_log_with(TEXT, &"é?>".into());
        ctx.append_log(&());
        Ok(ctx.now())
    })))
    .await;
    let now = node.client().call(NOTE.to("k", &())).await?;
    let minute = Duration::from_mins(1);
    let entries = node.client().read_log("Ledger", "k", LogRead::default()).await?.entries;
    assert_eq!(TEXT.decode(&entries[0].payload)?, "é?>");
    assert_eq!(entries[1].payload.data, "null");
    assert!((now - minute..now + minute).contains(&entries[0].time));
    Ok(())
}

#[tokio::test]
async fn a_followed_log_resumes_without_a_gap_or_a_repetition() -> Result<()> {
    let node = start(host(ledger())).await;
    let link = Link::to(&node).await;
    append(&node, &Vec::from_iter(1..=250)).await?;
    let mut entries = link.client.follow_log("Ledger", "k", 1).await?;
    for number in 2..=252 {
        match number {
            251 => drop(link.while_broken(append(&node, &[251])).await?),
            252 => drop(append(&node, &[252]).await?),
            _ => {}
        }
        let entry = next(&mut entries).await;
        assert_eq!((entry.position, entry.payload.json()?), (number, number));
    }
    Ok(())
}

#[tokio::test]
async fn an_append_that_cannot_be_stored_fails_its_turn() {
    const FILL: Action<(usize, usize), ()> = Action::json("Log", "fill");
    let actor = log().durability(Durability::Volatile).action(
        FILL,
        async |ctx: &mut Ctx, (count, size)| {
            ctx.state.push(1);
            (0..count).for_each(|_| ctx.append_log(&"x".repeat(size)));
            Ok(())
        },
    );
    let node = start(host(actor)).await;
    for (fill, cause) in [
        ((1025, 1), "1024 log entries"),
        ((1, 300_000), "262144"),
        ((6, 200_000), "1048576"),
        ((1, 1), "durable"),
    ] {
        let error = node.client().call(FILL.to("k", &fill)).await.unwrap_err();
        assert!(error.message().contains(cause), "{error}");
    }
    assert!(entries(&node, "k").await.is_empty());
}

#[tokio::test]
async fn a_retry_that_reads_more_pages_applies_its_nested_call_once() -> Result<()> {
    const PAY: Action<(), usize> = Action::json("Log", "pay");
    static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
    async fn pay(ctx: &mut Ctx, (): ()) -> ActionResult<usize> {
        if ATTEMPTS.fetch_add(1, Ordering::Relaxed) == 0 {
            ctx.call(PUSH.to("bank", &5)).await?;
            return Err(Error::new(Code::Aborted, "BUSY", "try again").retryable().into());
        }
        ctx.read_log(LogRead::default()).await?;
        Ok(ctx.call(PUSH.to("bank", &5)).await?)
    }
    let node = start(host(log().action(PAY, pay))).await;
    node.client().call(PAY.to("k", &())).await?;
    assert_eq!(entries(&node, "bank").await, [5]);
    Ok(())
}
