//! Tokio's own constructs in a workflow: each replays in the same way, or is reported.

use std::{future::pending, pin::pin, time::Duration};

use callboard::{
    ActionResult,
    workflow::{Signal, Workflow, WorkflowRef, WorkflowType},
};
use futures::{StreamExt, stream::FuturesUnordered};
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
async fn a_native_sleep_next_to_an_operation_blocks_the_run() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let late = async {
            sleep(Duration::from_millis(300)).await;
            wf.now("late").await
        };
        Ok(futures::try_join!(wf.signal(ITEM), late)?.0)
    }
    assert_blocked(WorkflowType::new(FLOW, flow), "\"item\"").await;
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
    assert_eq!(run.status().await.unwrap().warnings[0].reason, "FOREIGN_WAIT");
}

#[tokio::test(flavor = "multi_thread")]
async fn unordered_futures_with_a_semaphore_and_busy_steps_cause_no_warning() {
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
        let window = Semaphore::new(3);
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
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    node.advance(5 * DAY).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 36);
    assert!(run.status().await.unwrap().warnings.is_empty());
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
    assert!(run.status().await.unwrap().warnings[0].message.contains("tokio::select!"));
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
