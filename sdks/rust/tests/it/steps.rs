//! Steps: attempts that outlive a session or a stop, checkpoints, arguments and errors.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use callboard::{
    ActionResult, Call, Code, Codec, Connection, Error, Host, HostBuilder, Mode, RetryPolicy,
    streams::StreamType,
    workflow::{Signal, StepContext, Workflow, WorkflowRef, WorkflowType},
};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, FuturesUnordered},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::timeout};

use crate::{PUSH, entries, host, link::Link, log, start, start_replaying};

const DAY: Duration = Duration::from_hours(24);
const FLOW: WorkflowRef<u32, u32> = WorkflowRef::json("Flow");
const APPROVED: Signal<'_, ()> = Signal::json("approved");

/// Lets a test hold a step.
#[derive(Default)]
struct Gate {
    reached: Notify,
    open: Notify,
    keys: Mutex<Vec<String>>,
    undone: Mutex<Vec<Option<u32>>>,
}

impl Gate {
    async fn pass(&self) {
        self.reached.notify_one();
        self.open.notified().await;
    }
}

fn attempts(attempts_max: u32) -> RetryPolicy {
    RetryPolicy { attempts_max, pause_ms: 1, ..RetryPolicy::default() }
}

async fn connect(link: &Link, host: HostBuilder) -> Host {
    let host = host.connection(Connection::new(&link.address));
    let host = host.configure(|it| it.mode = Mode::Sidecar).start().unwrap();
    host.registered().await.unwrap();
    host
}

fn refusal() -> Error {
    Error::new(Code::Aborted, "REFUSED", "no")
}

#[tokio::test]
async fn a_draining_host_reconnects_to_finish_a_step_that_writes_a_stream() {
    const TOKENS: StreamType = StreamType::new("Tokens");
    async fn flow(wf: Workflow<'_>, input: u32) -> ActionResult<u32> {
        let step = wf.step("once", |_| async {
            let out = wf.write_stream(TOKENS, "k").await?;
            wf.extension::<Arc<Gate>>()?.pass().await;
            out.write(&"late").await?;
            Ok(input)
        });
        Ok(step.retry(attempts(1)).await?)
    }
    let gate = Arc::<Gate>::default();
    let builder = || {
        Host::builder()
            .stream(TOKENS)
            .workflow(WorkflowType::new(FLOW, flow).extension(gate.clone()))
    };
    let mut node = start(host(log())).await;
    let link = Link::to(&node).await;
    let linked = connect(&link, builder()).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&7).await.unwrap();
    gate.reached.notified().await;
    tokio::join!(biased; linked.drain(), link.while_broken(async { gate.open.notify_one() }));
    node.deploy(builder()).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 7);
    let read = Call::<serde_json::Value>::json("Tokens", "k", "read", &());
    assert!(node.client().call(read).await.unwrap().to_string().contains("late"));
}

#[tokio::test]
async fn a_step_that_is_not_polled_is_retried_after_its_session_ends() {
    async fn flow(wf: Workflow<'_>, _: u32) -> ActionResult<u32> {
        let gate = wf.extension::<Arc<Gate>>()?;
        let started = &Notify::new();
        let upload = wf.step("upload", |attempt| async move {
            started.notify_one();
            if attempt.number == 1 {
                std::future::pending::<()>().await;
            }
            Ok(attempt.number)
        });
        let mut upload = upload.timeout(DAY).into_future();
        tokio::select! {
            biased;
            number = &mut upload => return Ok(number?),
            result = wf.step("start", |_| started.notified().map(Ok)) => result?,
        }
        wf.step("record", |_| async {
            gate.pass().await;
            Ok(())
        })
        .await?;
        Ok(upload.await?)
    }
    let gate = Arc::<Gate>::default();
    let node = start(host(log())).await;
    let link = Link::to(&node).await;
    let _host = connect(
        &link,
        Host::builder().workflow(WorkflowType::new(FLOW, flow).extension(gate.clone())),
    )
    .await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&0).await.unwrap();
    gate.reached.notified().await;
    link.while_broken(async { gate.open.notify_one() }).await;
    assert_eq!(timeout(Duration::from_mins(1), run.result()).await.unwrap().unwrap(), 2);
}

#[tokio::test]
async fn the_undo_of_a_dropped_uninterruptible_step_gets_its_result_and_key() {
    async fn flow(wf: Workflow<'_>, _: u32) -> ActionResult<u32> {
        let gate = wf.extension::<Arc<Gate>>()?;
        let [booking, undoing] = [gate.clone(), gate.clone()];
        let hotel = wf.uninterruptible_step("hotel", Codec::json(), move |attempt| {
            booking.keys.lock().push(attempt.idempotency_key);
            booking.reached.notify_one();
            async {
                StepContext::current()?.aborted().await;
                Ok(7)
            }
        });
        let hotel = hotel.undo(move |room, _| {
            undoing.undone.lock().push(room);
            undoing.keys.lock().push(StepContext::current().unwrap().step_key().unwrap().into());
            async { Ok(()) }
        });
        let flight = wf.step::<(), _>("flight", |_| async {
            gate.reached.notified().await;
            Err(refusal().into())
        });
        Ok(tokio::try_join!(biased; hotel, flight)?.0)
    }
    let gate = Arc::<Gate>::default();
    let node = start_replaying(WorkflowType::new(FLOW, flow).extension(gate.clone())).await;
    assert_eq!(node.client().workflow(FLOW, "r").run(&0).await.unwrap_err().reason(), "REFUSED");
    assert_eq!(*gate.undone.lock(), [Some(7)]);
    let keys = gate.keys.lock();
    assert_eq!(keys[0], keys[1]);
}

#[tokio::test]
async fn the_next_attempt_receives_the_last_checkpoint_that_fits() {
    async fn copy() -> ActionResult<u32> {
        let step = StepContext::current()?;
        if let Some(row) = step.checkpoint()? {
            return Ok(row);
        }
        step.heartbeat(&7)?;
        step.heartbeat(&"x".repeat(16 << 10))?;
        Ok(0)
    }
    async fn flow(wf: Workflow<'_>, _: u32) -> ActionResult<u32> {
        let body = |_| async { copy().await.map_err(|error| error.to_string().into()) };
        Ok(wf.step("copy", body).retry(attempts(2)).await?)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    assert_eq!(node.client().workflow(FLOW, "r").run(&0).await.unwrap(), 7);
}

#[tokio::test]
async fn changed_arguments_block_a_replay_but_the_order_of_a_set_does_not() {
    static EXECUTIONS: AtomicU32 = AtomicU32::new(0);
    async fn flow(wf: Workflow<'_>, drift: u32) -> ActionResult<u32> {
        let sets: HashMap<_, HashSet<_>> = (0..20).map(|it| (it, (0..it).collect())).collect();
        let amount = drift * EXECUTIONS.fetch_add(1, SeqCst);
        wf.step("charge", |_| async { Ok(()) }).arguments(&(sets, amount)).await?;
        wf.sleep("pause", DAY).await?;
        Ok(amount)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    let stable = node.client().workflow(FLOW, "stable");
    stable.start(&0).await.unwrap();
    node.advance(2 * DAY).await.unwrap();
    assert_eq!(stable.result().await.unwrap(), 0);
    let drifting = node.client().workflow(FLOW, "drifting");
    assert_eq!(drifting.run(&1).await.unwrap_err().reason(), "RUN_BLOCKED");
}

#[tokio::test]
async fn a_parent_reads_the_error_data_of_its_childs_step() {
    #[derive(Serialize, Deserialize)]
    struct Declined {
        amount: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Other {}

    async fn flow(wf: Workflow<'_>, amount: u32) -> ActionResult<u32> {
        if amount > 0 {
            let error = refusal().with_data(&Declined { amount });
            return Ok(wf.step("pay", |_| async { Err(error.clone().into()) }).await?);
        }
        let error = wf.child("child", FLOW, "", &7).await.unwrap_err();
        wf.now("replay").await?;
        assert!(error.data::<Other>().is_none());
        Ok(error.data::<Declined>().ok_or(error)?.amount)
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    assert_eq!(node.client().workflow(FLOW, "r").run(&0).await.unwrap(), 7);
}

#[tokio::test]
async fn an_undo_without_a_call_lets_earlier_undos_run() {
    async fn flow(wf: Workflow<'_>, _: u32) -> ActionResult<u32> {
        wf.call("charge", PUSH.to("k", &1)).undo(|_| PUSH.to("k", &3)).await?;
        wf.call("reward", PUSH.to("k", &2)).undo_if_needed(|_| None::<Call<()>>).await?;
        Err(refusal().into())
    }
    let node = start_replaying(WorkflowType::new(FLOW, flow)).await;
    assert_eq!(node.client().workflow(FLOW, "r").run(&0).await.unwrap_err().reason(), "REFUSED");
    assert_eq!(entries(&node, "k").await, [1, 2, 3]);
}

/// Breaks the session while the function does not poll a step with a single attempt.
async fn interrupt_unpolled_step(has_started: bool) -> callboard::Result<u32> {
    async fn flow(wf: Workflow<'_>, has_started: u32) -> ActionResult<u32> {
        let gate = wf.extension::<Arc<Gate>>()?;
        let started = Notify::new();
        let once = wf.step("once", |_| async {
            started.notify_one();
            if has_started == 1 { std::future::pending().await } else { Ok(7) }
        });
        let mut once = once.retry(attempts(1)).into_future();
        let _requested = futures::poll!(&mut once);
        if has_started == 1 {
            let start = wf.step("start", |_| started.notified().map(Ok));
            tokio::select! { biased; result = &mut once => return Ok(result?), result = start => result? }
        }
        wf.step("hold", |_| gate.pass().map(Ok)).await?;
        Ok(once.await?)
    }
    let gate = Arc::<Gate>::default();
    let node = start(host(log())).await;
    let link = Link::to(&node).await;
    let workflow = WorkflowType::new(FLOW, flow).extension(gate.clone());
    let _host = connect(&link, Host::builder().workflow(workflow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&has_started.into()).await?;
    gate.reached.notified().await;
    link.while_broken(async { gate.open.notify_one() }).await;
    timeout(Duration::from_mins(1), run.result()).await.unwrap()
}

#[tokio::test]
async fn a_single_attempt_that_has_not_started_runs_after_its_session_ends() {
    assert_eq!(interrupt_unpolled_step(false).await.unwrap(), 7);
}

#[tokio::test]
async fn a_started_attempt_that_is_not_polled_fails_with_the_remedy() {
    let error = interrupt_unpolled_step(true).await.unwrap_err();
    assert!(error.message().contains("uninterruptible_step"), "{error}");
}

#[tokio::test]
async fn a_step_that_is_not_polled_causes_a_warning() {
    async fn flow(wf: Workflow<'_>, has_started: u32) -> ActionResult<u32> {
        let gate = Gate::default();
        let slow = wf.step("slow", |_| gate.pass().map(Ok));
        let mut batch = FuturesUnordered::from_iter([slow.into_future()]);
        let _requested = futures::poll!(batch.next());
        if has_started == 1 {
            batch.push(wf.step("fast", |_| gate.reached.notified().map(Ok)).into_future());
            batch.next().await;
        }
        wf.step("save", |_| async { Ok(()) }).await?;
        gate.open.notify_one();
        batch.next().await;
        Ok(7)
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    for (id, has_started) in [("requested", 0), ("started", 1)] {
        let run = node.client().workflow(FLOW, id);
        assert_eq!(run.run(&has_started).await.unwrap(), 7);
        let warning = &run.details().await.unwrap().warnings[0];
        assert_eq!(warning.reason, "STEP_NOT_POLLED");
        assert!(warning.message.contains("\"slow\""), "{warning:?}");
    }
}

#[tokio::test]
async fn an_uninterruptible_step_starts_retries_and_outlives_its_session_without_polls() {
    async fn flow(wf: Workflow<'_>, _: u32) -> ActionResult<u32> {
        let gate = wf.extension::<Arc<Gate>>()?.clone();
        let upload = wf.uninterruptible_step("upload", Codec::json(), move |attempt| {
            let gate = gate.clone();
            async move {
                if attempt.number == 1 {
                    return Err("unavailable".into());
                }
                gate.pass().await;
                Ok(attempt.number)
            }
        });
        let mut upload = upload.retry(attempts(2)).into_future();
        let _requested = futures::poll!(&mut upload);
        wf.signal(APPROVED).await?;
        Ok(upload.await?)
    }
    let gate = Arc::<Gate>::default();
    let node = start(host(log())).await;
    let link = Link::to(&node).await;
    let workflow = WorkflowType::new(FLOW, flow).extension(gate.clone());
    let _host = connect(&link, Host::builder().workflow(workflow)).await;
    let run = node.client().workflow(FLOW, "r");
    run.start(&0).await.unwrap();
    timeout(Duration::from_mins(1), gate.reached.notified()).await.unwrap();
    link.while_broken(async { gate.open.notify_one() }).await;
    run.signal(APPROVED, &()).await.unwrap();
    assert_eq!(run.result().await.unwrap(), 2);
    assert!(run.details().await.unwrap().warnings.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_steps_that_are_all_polled_cause_no_warning() {
    async fn flow(wf: Workflow<'_>, count: u32) -> ActionResult<u32> {
        let steps = stream::iter(0..count).map(|item| {
            let body = move |_| async move { Ok(tokio::spawn(async move { item }).await?) };
            wf.step(&item.to_string(), body).into_future()
        });
        let items: Vec<_> = steps.buffer_unordered(4).boxed().try_collect().await?;
        Ok(items.iter().sum())
    }
    let node = start(host(log()).workflow(WorkflowType::new(FLOW, flow))).await;
    let run = node.client().workflow(FLOW, "r");
    assert_eq!(run.run(&20).await.unwrap(), 190);
    let warnings = run.details().await.unwrap().warnings;
    assert!(warnings.is_empty(), "{warnings:?}");
}
