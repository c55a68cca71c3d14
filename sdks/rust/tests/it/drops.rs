//! Dropped futures: the run reports the errors and the work that are lost with them.

use std::{future::pending, sync::Arc, time::Duration};

use callboard::{
    ActionResult, Code, Error, Host, RetryPolicy,
    testing::TestNode,
    workflow::{Workflow, WorkflowRef, WorkflowType},
};
use tokio::sync::Notify;

use crate::{start, start_replaying};

const DAY: Duration = Duration::from_hours(24);
const FLOW: WorkflowRef<(), ()> = WorkflowRef::json("Flow");

fn sold_out() -> ActionResult {
    Err(Error::new(Code::Aborted, "SOLD_OUT", "secret").into())
}

async fn nap(wf: Workflow<'_>) -> ActionResult {
    Ok(wf.sleep("nap", DAY).await?)
}

/// Waits for the end of a run. Expects one warning with all of `parts`, or no warning if there are no parts.
async fn assert_ends(node: &TestNode, id: &str, status: &str, parts: &[&str]) {
    let run = node.client().workflow(FLOW, id);
    let result = run.result().await;
    let details = run.details().await.unwrap();
    assert_eq!(details.progress.status, status, "{id}: {result:?}");
    let text = format!("{:?}", details.warnings);
    assert_eq!(details.warnings.len(), usize::from(!parts.is_empty()), "{id}: {text}");
    assert!(parts.iter().all(|it| text.contains(it)) && !text.contains("secret"), "{id}: {text}");
}

#[tokio::test]
async fn a_failed_operation_causes_a_warning_only_if_it_is_never_read() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult {
        if wf.id().starts_with("child") {
            nap(wf).await?;
            return sold_out();
        }
        let mut book = wf.child("book", FLOW, &format!("child-{}", wf.id()), &()).into_future();
        let _started = futures::poll!(&mut book);
        wf.shielded().sleep("other work", 2 * DAY).await?;
        if wf.id() == "read" {
            book.await.unwrap_err();
        }
        Ok(())
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    for id in ["unread", "read", "cancelled"] {
        node.client().workflow(FLOW, id).start(&()).await.unwrap();
    }
    node.settle().await.unwrap();
    node.client().workflow(FLOW, "cancelled").cancel("").await.unwrap();
    node.advance(3 * DAY).await.unwrap();
    assert_ends(&node, "unread", "completed", &["UNREAD_EXCEPTION", "book", "SOLD_OUT"]).await;
    assert_ends(&node, "read", "completed", &[]).await;
    assert_ends(&node, "cancelled", "cancelled", &[]).await;
}

#[tokio::test]
async fn a_loser_causes_a_warning_only_if_it_has_failed_or_is_cleaning_up() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult {
        let race = match wf.id() {
            "failed" => {
                wf.race("r").branch("a", |_| async { Ok(()) }).branch("b", |_| async { sold_out() })
            }
            "cleaning" => wf.race("r").branch("a", nap).branch("b", |wf| nap(wf.shielded())),
            "shielded" => {
                wf.shielded().race("r").branch("a", nap).branch("b", |_| async { Ok(()) })
            }
            _ => wf.race("r").branch("a", nap).branch("b", nap),
        };
        race.await.map(drop)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    for id in ["failed", "cleaning", "shielded", "stopped"] {
        node.client().workflow(FLOW, id).start(&()).await.unwrap();
    }
    node.settle().await.unwrap();
    for id in ["cleaning", "stopped"] {
        node.client().workflow(FLOW, id).cancel("").await.unwrap();
    }
    assert_ends(&node, "failed", "completed", &["UNREAD_EXCEPTION", "SOLD_OUT", file!()]).await;
    assert_ends(&node, "cleaning", "cancelled", &["STEP_NOT_AWAITED", "r/b/nap", "clean up after"])
        .await;
    assert_ends(&node, "shielded", "completed", &[]).await;
    assert_ends(&node, "stopped", "cancelled", &[]).await;
}

#[tokio::test]
async fn an_undo_warns_of_a_body_that_another_host_has_dropped() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult {
        let step = wf.step("book", |_| async {
            if wf.id() == "ended" {
                return Err("the service is down".into());
            }
            wf.extension::<Arc<Notify>>()?.notify_one();
            pending().await
        });
        let once = RetryPolicy { attempts_max: 1, ..RetryPolicy::default() };
        Ok(step.retry(once).undo(|_, _| async { Ok(()) }).await?)
    }
    let started = Arc::new(Notify::new());
    let host =
        || Host::builder().workflow(WorkflowType::new(FLOW, flow).extension(started.clone()));
    let mut node = start(host().configure(|it| it.drain_timeout = Duration::ZERO)).await;
    node.client().workflow(FLOW, "dropped").start(&()).await.unwrap();
    started.notified().await;
    node.deploy(host()).await.unwrap();
    node.client().workflow(FLOW, "ended").start(&()).await.unwrap();
    let dropped = node.client().workflow(FLOW, "dropped");
    dropped.result().await.unwrap_err();
    let warnings = dropped.details().await.unwrap().warnings;
    assert!(warnings.iter().any(|it| it.reason == "STEP_DROPPED" && it.message.contains("book")));
    assert_ends(&node, "ended", "failed", &[]).await;
}
