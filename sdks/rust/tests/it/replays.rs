//! Tokio's own constructs in a workflow: each replays in the same way, or is reported.

use std::{future::pending, pin::pin, time::Duration};

use callboard::{
    ActionResult,
    workflow::{Signal, Workflow, WorkflowRef, WorkflowType},
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

use crate::{host, link::next, log, start, start_replaying};

const DAY: Duration = Duration::from_hours(24);
const FLOW: WorkflowRef<(), u32> = WorkflowRef::json("Flow");
const ITEM: Signal<'_, u32> = Signal::json("item");

async fn assert_blocked(workflow: WorkflowType, operation: &str) {
    let node = start_replaying(workflow).await;
    let error = node.client().workflow(FLOW, "r").run(&()).await.unwrap_err();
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
    assert_blocked(WorkflowType::new(FLOW, flow), "\"item\"").await;
}

#[tokio::test]
async fn a_native_timer_that_overtakes_a_kept_step_blocks_the_run() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let mut live = wf.step("live", |_| pending()).into_future();
        let price = tokio::select! {
            price = &mut live => price?,
            () = sleep(Duration::from_millis(300)) => 50,
        };
        wf.now("offer").await?;
        Ok(price)
    }
    assert_blocked(WorkflowType::new(FLOW, flow), "\"live\"").await;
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
    assert_warns(WorkflowType::new(FLOW, flow), "tokio::time").await;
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
    assert_warns(WorkflowType::new(FLOW, alone), "FuturesUnordered").await;
    assert_warns(WorkflowType::new(FLOW, selected), "FuturesUnordered").await;
}

#[tokio::test]
async fn an_idle_check_does_not_reorder_unordered_futures_that_are_not_polled() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        const TICK: Duration = Duration::from_millis(150);
        let naps = [("slow", 2), ("fast", 1)]
            .map(|(name, ticks)| wf.sleep(name, ticks * TICK).map(move |_| ticks));
        let mut naps = FuturesUnordered::from_iter(naps);
        let _started = futures::poll!(naps.next());
        wf.sleep("longer", 3 * TICK).await?;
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
