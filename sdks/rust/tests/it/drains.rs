//! A drain that times out while a step runs.

use std::{sync::Arc, time::Duration};

use callboard::{
    ActionResult, Codec, Host, RetryPolicy,
    workflow::{StepContext, Workflow, WorkflowRef, WorkflowType},
};
use tokio::sync::Notify;

use crate::start;

const FLOW: WorkflowRef<(), u32> = WorkflowRef::json("Flow");

#[tokio::test]
async fn an_uninterruptible_step_reports_its_result_after_the_drain_timeout() {
    async fn flow(wf: Workflow<'_>, (): ()) -> ActionResult<u32> {
        let started = wf.extension::<Arc<Notify>>()?.clone();
        let step = wf.uninterruptible_step("book", Codec::json(), move |_| {
            started.notify_one();
            async {
                StepContext::current()?.aborted().await;
                Ok(7)
            }
        });
        Ok(step.retry(RetryPolicy { attempts_max: 1, ..RetryPolicy::default() }).await?)
    }
    let started = Arc::new(Notify::new());
    let host =
        || Host::builder().workflow(WorkflowType::new(FLOW, flow).extension(started.clone()));
    let mut node = start(host().configure(|it| it.drain_timeout = Duration::ZERO)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&()).await.unwrap();
    started.notified().await;
    node.deploy(host()).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 7);
    let warnings = run.details().await.unwrap().warnings;
    assert_eq!(warnings.iter().map(|it| &*it.reason).collect::<Vec<_>>(), ["RESULT_AFTER_ABORT"]);
}
