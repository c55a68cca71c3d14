//! Workflows: the test clock, and what is particular to futures.

use std::{future::pending, sync::Arc, time::Duration};

use callboard::{
    ActionResult, Code, Codec, Error,
    testing::TestNode,
    workflow::{Signal, Workflow, WorkflowRef, WorkflowType},
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::{Ctx, PUSH, entries, host, log, start};

type Events = Arc<Mutex<Vec<String>>>;

const DAY: Duration = Duration::from_hours(24);
const FLOW: WorkflowRef<String, String> = WorkflowRef::json("Flow");
const APPROVED: Signal<'_, ()> = Signal::json("approved");

async fn serve(workflow: WorkflowType) -> (TestNode, Events) {
    let events = Events::default();
    (start(host(log()).workflow(workflow.extension(events.clone()))).await, events)
}

async fn record(events: Events, event: String) -> ActionResult {
    events.lock().push(event);
    Ok(())
}

async fn onboard(wf: Workflow<'_>, user: String) -> ActionResult<String> {
    let events = wf.extension::<Events>()?.clone();
    let account = wf
        .step("create", |_| async { Ok(format!("account-{user}")) })
        .undo(move |account, _| record(events.clone(), account.unwrap()))
        .await?;
    wf.call("credit", PUSH.to(&account, &10)).await?;
    if wf.signal_within(APPROVED, 7 * DAY).await?.is_none() {
        return Err(Error::new(Code::Aborted, "NOT_APPROVED", "nobody approved").into());
    }
    wf.sleep("trial", 30 * DAY).await?;
    Ok(account)
}

#[tokio::test]
#[allow(clippy::print_stderr, reason = "the test reports its duration")]
async fn an_approved_onboarding_completes_and_another_is_compensated() {
    let (node, deleted) = serve(WorkflowType::new(FLOW, onboard).signal(APPROVED)).await;
    let started = Instant::now();
    let approved = node.client().workflow(FLOW, "a");
    let ignored = node.client().workflow(FLOW, "b");
    assert!(approved.start(&"ada".into()).await.unwrap().created);
    ignored.start(&"bob".into()).await.unwrap();
    let (account, ()) = tokio::join!(approved.result(), async {
        node.settle().await.unwrap();
        assert_eq!(approved.status().await.unwrap().waiting[0].name, "approved");
        approved.signal(APPROVED, &()).await.unwrap();
        node.advance(31 * DAY).await.unwrap();
    });
    assert_eq!(account.unwrap(), "account-ada");
    assert_eq!(ignored.result().await.unwrap_err().reason(), "NOT_APPROVED");
    assert_eq!(*deleted.lock(), ["account-bob"]);
    assert_eq!(entries(&node, "account-ada").await, [10]);
    eprintln!("two onboardings took {:?}", started.elapsed());
}

#[tokio::test]
async fn an_actor_starts_and_signals_a_run_that_a_client_cancels() {
    let starter = log().action("begin", async |ctx: &mut Ctx, ()| {
        ctx.tell(FLOW.start("r", &"ada".into()));
        ctx.tell(FLOW.signal("r", APPROVED, &()));
        Ok(())
    });
    let workflow = WorkflowType::new(FLOW, onboard).extension(Events::default());
    let node = start(host(starter).workflow(workflow)).await;
    node.client().call(callboard::Call::<()>::json("Log", "k", "begin", &())).await.unwrap();
    node.settle().await.unwrap();
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.status().await.unwrap().waiting[0].name, "trial");
    run.cancel("no longer needed").await.unwrap();
    assert_eq!(run.result().await.unwrap_err().reason(), "RUN_CANCELLED");
}

#[tokio::test]
async fn a_step_that_try_join_drops_is_compensated_after_a_replay() {
    async fn flow(wf: Workflow<'_>, _: String) -> ActionResult<String> {
        let events = wf.extension::<Events>()?.clone();
        let started = Notify::new();
        let slow = wf.step::<(), _>("slow", |_| {
            started.notify_one();
            pending()
        });
        let slow = slow.undo(move |result, _| record(events.clone(), format!("undo {result:?}")));
        let failing = wf.step::<(), _>("failing", |_| async {
            started.notified().await;
            Err(Error::new(Code::Aborted, "REFUSED", "no").into())
        });
        let error = tokio::try_join!(biased; slow, failing).unwrap_err();
        wf.sleep("pause", DAY).await?;
        Err(error.into())
    }
    let (node, events) = serve(WorkflowType::new(FLOW, flow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&String::new()).await.unwrap();
    node.advance(2 * DAY).await.unwrap();
    assert_eq!(run.result().await.unwrap_err().reason(), "REFUSED");
    assert_eq!(*events.lock(), ["undo None"]);
    assert_eq!(run.details().await.unwrap().warnings[0].reason, "STEP_DROPPED");
}

#[tokio::test]
async fn joined_and_selected_futures_replay_in_their_original_order() {
    async fn flow(wf: Workflow<'_>, _: String) -> ActionResult<String> {
        let order = Mutex::new(String::new());
        let nap = |name: &'static str, days: u32| {
            let sleep = wf.sleep(name, days * DAY);
            async { sleep.await.map(|()| order.lock().push_str(name)) }
        };
        tokio::try_join!(biased; nap("b", 2), nap("a", 1))?;
        tokio::select! {
            biased;
            result = nap("dropped", 2) => result?,
            result = nap("c", 1) => result?,
        }
        nap("d", 3).await?;
        Ok(order.into_inner())
    }
    let (node, _) = serve(WorkflowType::new(FLOW, flow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&String::new()).await.unwrap();
    node.advance(7 * DAY).await.unwrap();
    assert_eq!(run.result().await.unwrap(), "abcd");
    assert!(run.details().await.unwrap().warnings.is_empty());
}

#[tokio::test]
async fn a_panic_blocks_the_run() {
    let (node, _) = serve(WorkflowType::new(FLOW, async |_: Workflow<'_>, _| panic!("boom"))).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.run(&String::new()).await.unwrap_err().reason(), "RUN_BLOCKED");
    let state = node.client().state("Flow", "r").await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&state.data).contains("panicked: boom"));
}

#[tokio::test]
async fn the_input_a_signal_and_the_result_can_be_protobuf() {
    const TEXT: Codec<String> = Codec::protobuf("google.protobuf.StringValue");
    const JOIN: WorkflowRef<String, String> = WorkflowRef::new("Join", TEXT, TEXT);
    const SUFFIX: Signal<'_, String> = Signal::new("suffix", TEXT);
    async fn join(wf: Workflow<'_>, input: String) -> ActionResult<String> {
        Ok(input + &wf.signal(SUFFIX).await?)
    }
    let (node, _) = serve(WorkflowType::new(JOIN, join).signal(SUFFIX)).await;
    let run = node.client().workflow(JOIN, "r");
    run.start(&"a".into()).await.unwrap();
    run.signal(SUFFIX, &"b".into()).await.unwrap();
    assert_eq!(run.result().await.unwrap(), "ab");
}

#[tokio::test]
async fn an_error_inside_an_applications_error_fails_the_run() {
    #[derive(Debug, thiserror::Error)]
    #[error("the payment failed")]
    struct Payment(#[source] Error);

    async fn pay(wf: Workflow<'_>, _: String) -> ActionResult<String> {
        let declined = || Payment(Error::new(Code::Aborted, "DECLINED", "no funds"));
        Ok(wf.step("pay", |_| async { Err(declined().into()) }).await.map_err(Payment)?)
    }
    let (node, _) = serve(WorkflowType::new(FLOW, pay)).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.run(&String::new()).await.unwrap_err().reason(), "DECLINED");
}

#[test]
fn a_status_can_be_built_from_the_fields_of_version_0_2() {
    let _compiles = callboard::workflow::RunStatus {
        status: String::new(),
        started_at: 0,
        finished_at: None,
        waiting: Vec::new(),
        reason: None,
    };
}
