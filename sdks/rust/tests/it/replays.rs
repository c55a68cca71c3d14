//! Tokio's own constructs in a workflow: each replays in the same way, or is reported.

use std::{future::pending, pin::pin, sync::Arc, time::Duration};

use callboard::{
    ActionResult,
    workflow::{Signal, Workflow, WorkflowRef, WorkflowType},
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

use crate::{host, link::next, log, start, start_replaying};

const DAY: Duration = Duration::from_hours(24);
const FLOW: WorkflowRef<(), u32> = WorkflowRef::json("Flow");
const ITEM: Signal<'_, u32> = Signal::json("item");

async fn nap(wf: Workflow<'_>, days: u32) -> ActionResult<u32> {
    wf.sleep("nap", days * DAY).await?;
    Ok(days)
}

async fn assert_blocked(workflow: WorkflowType, operation: &str) {
    let node = start_replaying(workflow).await;
    let run = node.client().workflow(FLOW, "r");
    let error = timeout(Duration::from_mins(1), run.run(&())).await.unwrap().unwrap_err();
    assert_eq!(error.reason(), "RUN_BLOCKED");
    assert!(["tokio::time", operation].iter().all(|it| error.message().contains(it)), "{error}");
}

/// Runs the workflow for three days, and expects the result 7 and a warning.
async fn assert_warns(workflow: WorkflowType, text: &str) {
    let node = start(host(log()).workflow(workflow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    node.advance(3 * DAY).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 7);
    let details = run.details().await.unwrap();
    assert_eq!(details.progress.status, "completed");
    assert!(details.warnings.iter().any(|it| it.message.contains(text)), "{details:?}");
}

#[tokio::test]
async fn a_native_timeout_delays_the_suspension_and_then_blocks_the_run() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        Ok(timeout(Duration::from_secs(5), wf.signal(ITEM)).await.unwrap_or(Ok(0))?)
    }
    assert_blocked(WorkflowType::new(FLOW, flow), "\"item\"").await;
}

#[tokio::test]
async fn a_native_timeout_is_also_found_among_unordered_futures() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut waits = FuturesUnordered::new();
        waits.push(timeout(Duration::from_secs(5), wf.signal(ITEM)));
        Ok(waits.next().await.unwrap().unwrap_or(Ok(0))?)
    }
    async fn raced(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let race = wf.race("r").branch("wait", |wf| flow(wf, ()));
        Ok(race.branch("nap", |wf| nap(wf, 1)).await?.1)
    }
    async fn selected(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        tokio::select! { biased; it = nap(wf.clone(), 1) => it, it = flow(wf, ()) => it }
    }
    tokio::join!(
        assert_blocked(WorkflowType::new(FLOW, flow), "\"item\""),
        assert_blocked(WorkflowType::new(FLOW, raced), "\"r/wait/item\""),
        assert_blocked(WorkflowType::new(FLOW, selected), "overtook"),
    );
}

#[tokio::test]
async fn races_and_selects_of_unordered_operations_cause_no_warning() {
    async fn unordered(work: impl Future<Output = ActionResult<u32>>) -> ActionResult<u32> {
        FuturesUnordered::from_iter([work]).next().await.unwrap()
    }
    async fn race(wf: Workflow<'_>) -> ActionResult<u32> {
        let race = wf.race("r").branch("slow", |wf| unordered(nap(wf, 2)));
        Ok(race.branch("fast", |wf| unordered(nap(wf, 1))).await?.1)
    }
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        race(wf.scope("direct")).await?;
        unordered(race(wf.scope("nested"))).await?;
        tokio::select! { biased; it = nap(wf.clone(), 2) => it, it = unordered(race(wf)) => it }
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    node.advance(5 * DAY).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 1);
    let warnings = run.details().await.unwrap().warnings;
    assert!(warnings.is_empty(), "{warnings:?}");
}

#[tokio::test]
async fn a_bug_in_the_loser_of_a_race_causes_a_warning_with_its_place() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let race = wf.race("r").branch("cached", |_| async { Ok(7) });
        Ok(race.branch("parsed", |_| async { Ok("x".parse()?) }).await?.1)
    }
    assert_warns(WorkflowType::new(FLOW, flow), file!()).await;
}

#[tokio::test]
async fn a_foreign_event_that_overtakes_a_kept_step_blocks_the_run() {
    async fn flow<const HAS_STARTED: bool>(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let started = Arc::new(Notify::new());
        let live = wf.step("live", |_| {
            started.notify_one();
            pending()
        });
        let mut live = live.timeout(DAY).into_future();
        if !HAS_STARTED {
            started.notify_one();
        }
        let price = tokio::select! {
            biased;
            price = &mut live => price?,
            _ = tokio::spawn(started.clone().notified_owned()) => 50,
        };
        wf.now("offer").await?;
        Ok(price)
    }
    assert_blocked(WorkflowType::new(FLOW, flow::<true>), "\"live\"").await;
    assert_blocked(WorkflowType::new(FLOW, flow::<false>), "\"live\"").await;
}

#[tokio::test]
async fn a_native_sleep_in_a_parallel_branch_only_causes_a_warning() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let late = async {
            sleep(Duration::from_millis(300)).await;
            wf.tell("late", FLOW.signal(wf.id(), ITEM, &7)).await
        };
        Ok(futures::try_join!(wf.signal(ITEM), late)?.0)
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.run(&()).await.unwrap(), 7);
    assert_eq!(run.details().await.unwrap().warnings[0].reason, "FOREIGN_WAIT");
}

#[tokio::test]
async fn a_native_sleep_after_a_select_does_not_overtake_its_loser() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut kept = pin!(wf.signal(ITEM));
        tokio::select! { biased; _ = &mut kept => {}, _ = wf.now("first") => {} }
        sleep(Duration::from_millis(50)).await;
        Ok(7)
    }
    assert_warns(WorkflowType::new(FLOW, flow), "tokio::time").await;
}

#[tokio::test]
async fn a_join_or_a_select_without_biased_causes_a_warning() {
    async fn join(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        tokio::try_join!(wf.now("a"), wf.now("b"))?;
        Ok(7)
    }
    async fn select(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        Ok(
            tokio::select! { _ = wf.now("a") => 7, _ = wf.sleep("b", DAY) => 0, _ = wf.signal(ITEM) => 0 },
        )
    }
    assert_warns(WorkflowType::new(FLOW, join), "changing order").await;
    assert_warns(WorkflowType::new(FLOW, select), "changing order").await;
}

#[tokio::test]
async fn a_timer_that_unordered_futures_hide_causes_a_warning() {
    async fn alone(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let branches = [wf.sleep("day", DAY).map(drop).boxed(), sleep(DAY).boxed()];
        FuturesUnordered::from_iter(branches).next().await;
        Ok(7)
    }
    async fn selected(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let branch = async {
            tokio::select! { biased; _ = wf.sleep("day", DAY) => 7, () = sleep(DAY) => 0 }
        };
        Ok(FuturesUnordered::from_iter([branch]).next().await.unwrap())
    }
    async fn sibling(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut other = FuturesUnordered::from_iter([wf.sleep("other", DAY)]);
        futures::join!(alone(wf.clone(), ()), other.next()).0
    }
    assert_warns(WorkflowType::new(FLOW, sibling), "FuturesUnordered").await;
    assert_warns(WorkflowType::new(FLOW, alone), "FuturesUnordered").await;
    assert_warns(WorkflowType::new(FLOW, selected), "FuturesUnordered").await;
}

#[tokio::test]
async fn an_idle_check_does_not_reorder_unordered_futures_that_are_not_polled() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        const TICK: Duration = Duration::from_millis(150);
        if wf.id() == "child" {
            return Ok(wf.signal(ITEM).await?);
        }
        let slow = wf.child("slow", FLOW, "child", &()).into_future().map(|_| 2).boxed();
        let mut naps =
            FuturesUnordered::from_iter([slow, wf.sleep("fast", TICK).map(|_| 1).boxed()]);
        let _started = futures::poll!(naps.next());
        wf.sleep("longer", 2 * TICK).await?;
        wf.tell("end child", FLOW.signal("child", ITEM, &2)).await?;
        wf.sleep("last", 2 * TICK).await?;
        Ok(naps.next().await.unwrap())
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    assert_eq!(node.client().workflow(FLOW, "r").run(&()).await.unwrap(), 1);
}

#[tokio::test]
async fn a_spawned_task_only_causes_a_warning() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let value = tokio::spawn(async { 7 }).await?;
        wf.now("now").await?;
        Ok(value)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.run(&()).await.unwrap(), 7);
    assert_eq!(run.details().await.unwrap().warnings[0].reason, "FOREIGN_WAIT");
}

#[tokio::test(flavor = "multi_thread")]
async fn unordered_futures_with_busy_steps_warn_only_if_a_branch_waits_for_a_lock() {
    async fn process(wf: Workflow<'_>, window: &Semaphore, item: u32) -> ActionResult<u32> {
        let _permit = window.acquire().await?;
        let work = |_| async {
            for _ in 0..1_000 {
                tokio::task::coop::consume_budget().await;
            }
            Ok(tokio::spawn(async move { item }).await?)
        };
        let item = wf.step("submit", work).await?;
        wf.sleep("settle", DAY).await?;
        Ok(item)
    }
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let window = Semaphore::new(wf.id().parse()?);
        let mut items: FuturesUnordered<_> =
            (0..9).map(|it| process(wf.scope(&it.to_string()), &window, it)).collect();
        let mut order = Vec::new();
        while let Some(item) = items.next().await {
            order.push(item?);
        }
        wf.step("report", |_| async { Ok(()) }).arguments(&order).await?;
        wf.sleep("replay", DAY).await?;
        Ok(order.iter().sum())
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    for (permits, warnings) in [("9", 0), ("3", 1)] {
        let run = node.client().workflow(FLOW, permits);
        run.start(&()).await.unwrap();
        node.advance(5 * DAY).await.unwrap();
        assert_eq!(run.result().await.unwrap(), 36);
        assert_eq!(run.details().await.unwrap().warnings.len(), warnings);
    }
}

#[tokio::test]
async fn a_wait_that_is_kept_but_not_polled_takes_no_signal() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut kept = pin!(wf.signal(ITEM));
        tokio::select! {
            biased;
            item = &mut kept => return Ok(item?),
            sent = wf.step("send", |_| async { Ok(()) }) => sent?,
        }
        Ok(10 * wf.scope("next").signal(ITEM).await? + kept.await?)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    node.settle().await.unwrap();
    run.signal(ITEM, &1).await.unwrap();
    run.signal(ITEM, &2).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 12);
}

#[tokio::test]
async fn a_select_between_two_ended_operations_causes_a_warning() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut first = pin!(wf.sleep("first", DAY));
        let mut second = pin!(wf.sleep("second", DAY));
        let _started = (futures::poll!(&mut first), futures::poll!(&mut second));
        wf.sleep("longer", 2 * DAY).await?;
        Ok(tokio::select! { _ = first => 1, _ = second => 2 })
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    node.advance(3 * DAY).await.unwrap();
    assert!(run.details().await.unwrap().warnings[0].message.contains("tokio::select!"));
}

#[tokio::test]
async fn a_signal_starts_a_run_whose_custom_status_can_be_watched() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        wf.set_status(&wf.signal(ITEM).await?)?;
        Ok(wf.scope("last").signal(ITEM).await?)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    let run = node.client().workflow(FLOW, "r");
    let mut updates = run.watch_status::<u32>().await.unwrap();
    assert!(run.signal_with_start(ITEM, &1, &()).await.unwrap().created);
    while next(&mut updates).await.custom_status != Some(1) {}
    assert_eq!(run.custom_status().await.unwrap(), Some(1));
    assert!(!run.signal_with_start(ITEM, &2, &()).await.unwrap().created);
    assert_eq!(run.result().await.unwrap(), 2);
}

#[tokio::test]
async fn a_foreign_event_next_to_an_unordered_step_only_causes_a_warning() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let started = Arc::new(Notify::new());
        let finish = Notify::new();
        let step = wf.step("work", |_| {
            started.notify_one();
            finish.notified().map(Ok)
        });
        let delayed = async {
            tokio::spawn(started.clone().notified_owned()).await.unwrap();
            wf.now("later").await.unwrap();
            finish.notify_one();
        };
        FuturesUnordered::from_iter([step.into_future().map(drop).boxed(), delayed.boxed()])
            .count()
            .await;
        Ok(7)
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(timeout(Duration::from_mins(1), run.run(&())).await.unwrap().unwrap(), 7);
    assert!(run.details().await.unwrap().warnings[0].message.contains("woke the function"));
}

#[tokio::test]
async fn merged_channels_keep_their_order_however_often_a_step_is_polled() {
    const MERGE: WorkflowRef<u32, bool> = WorkflowRef::json("Merge");
    async fn flow(wf: Workflow<'_>, yields: u32) -> ActionResult<bool> {
        let (mail, mails) = futures::channel::mpsc::unbounded();
        let (text, texts) = futures::channel::mpsc::unbounded();
        let produce = async {
            let load = |_| async move {
                for _ in 0..yields {
                    sleep(Duration::from_millis(1)).await;
                }
                Ok(())
            };
            wf.step("load", load).await?;
            mail.unbounded_send(1)?;
            text.unbounded_send(2)?;
            drop((mail, text));
            ActionResult::Ok(())
        };
        let merge = futures::stream::select(mails, texts).collect::<Vec<u32>>();
        let (produced, order) = futures::join!(produce, merge);
        produced?;
        let first = wf.step("send", |_| async { Ok(order.clone()) }).await?;
        wf.sleep("replay", DAY).await?;
        Ok(first == order)
    }
    let merging = || host(log()).workflow(WorkflowType::new(MERGE, flow));
    let mut node = start(merging()).await;
    let client = node.client().clone();
    let runs: Vec<_> = (0..8).map(|it| client.workflow(MERGE, &it.to_string())).collect();
    for (run, yields) in runs.iter().zip(0..) {
        run.start(&yields).await.unwrap();
    }
    node.settle().await.unwrap();
    node.deploy(merging()).await.unwrap();
    node.advance(2 * DAY).await.unwrap();
    for run in runs {
        assert!(run.result().await.unwrap());
    }
}

#[tokio::test]
async fn a_wait_that_is_only_polled_warns() {
    async fn once(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        Ok(wf.signal(ITEM).now_or_never().unwrap_or(Ok(7))?)
    }
    async fn repeatedly(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut stop = pin!(wf.signal(ITEM));
        for day in 0..3 {
            assert!(futures::poll!(stop.as_mut()).is_pending());
            wf.sleep(&day.to_string(), DAY).await?;
        }
        Ok(7)
    }
    assert_warns(WorkflowType::new(FLOW, once), "now_or_never").await;

    let node = start(host(log()).workflow(WorkflowType::new(FLOW, repeatedly))).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    run.signal(ITEM, &1).await.unwrap();
    node.advance(4 * DAY).await.unwrap();
    let details = run.details().await.unwrap();
    assert!(details.warnings.iter().any(|it| it.reason == "SIGNAL_NOT_AWAITED"), "{details:?}");
}
