//! The workflow `Script` of tests/workflows/README.md.

use std::{
    env,
    fs::OpenOptions,
    io::{self, Write},
    path::PathBuf,
    process,
    sync::{Mutex, MutexGuard},
    time::{Duration, UNIX_EPOCH},
};

use callboard::{
    ActionResult, Call, Code, Codec, Error, RetryPolicy, Tool,
    raw::request_id,
    workflow::{Attempt, FlowLimit, Signal, StepContext, Workflow, WorkflowRef, WorkflowType},
};
use futures::future::{BoxFuture, select_all, try_join_all};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::writer::{self, TOKENS};

const SCRIPT: WorkflowRef<Value, Value> = WorkflowRef::json("Script");

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Output {
    Json(Value),
    Float(f64),
}

#[derive(Serialize, Deserialize)]
struct Declined {
    amount: i64,
}

/// The variables that the branches of one execution share.
struct Shared {
    execution: String,
    notes: Mutex<Vec<Value>>,
}

impl Shared {
    fn notes(&self) -> MutexGuard<'_, Vec<Value>> {
        self.notes.lock().expect("no branch panics")
    }

    fn event(&self, wf: &Workflow<'_>, name: &str, kind: &str, value: &Value) -> Value {
        let name = format!("{}{name}", wf.prefix());
        json!({"run": wf.id(), "name": name, "event": kind, "value": value, "execution": self.execution})
    }
}

/// Records the event `aborted` if an attempt's future is dropped.
struct AbortRecorder(Option<Value>);

impl Drop for AbortRecorder {
    fn drop(&mut self) {
        if let Some(mut event) = self.0.take() {
            event["event"] = "aborted".into();
            record(&event).expect("the events are writable");
        }
    }
}

pub(crate) fn workflow() -> WorkflowType {
    async fn script(wf: Workflow<'_>, program: Value) -> ActionResult<Value> {
        run(wf, &Shared { execution: request_id(), notes: Mutex::default() }, &program).await
    }
    WorkflowType::new(SCRIPT, script).tool(Tool::new("Runs a program."))
}

fn run<'a>(
    wf: Workflow<'a>,
    shared: &'a Shared,
    program: &'a Value,
) -> BoxFuture<'a, ActionResult<Value>> {
    Box::pin(async move {
        let mut results = Vec::new();
        for instruction in program.as_array().ok_or("a program must be a list")? {
            results.push(apply(wf.clone(), shared, instruction).await?);
        }
        Ok(results.into())
    })
}

async fn apply<'a>(wf: Workflow<'a>, shared: &'a Shared, it: &'a Value) -> ActionResult<Value> {
    let name = text(&it["name"]);
    let run = |wf, program| run(wf, shared, program);
    Ok(match text(&it["op"]) {
        "step" => step(&wf, shared, it).await?,
        "sleep" => match duration(&it["until_ms"]) {
            Some(time) => json!(wf.sleep_until(name, UNIX_EPOCH + time).await?),
            None => json!(wf.sleep(name, duration(&it["ms"]).unwrap_or_default()).await?),
        },
        "now" => json!(wf.now(name).await?.duration_since(UNIX_EPOCH)?.as_millis()),
        "signal" => match duration(&it["timeout_ms"]) {
            Some(timeout) => wf
                .signal_within(Signal::json(name), timeout)
                .await?
                .unwrap_or_else(|| json!("timeout")),
            None => wf.signal(Signal::json(name)).await?,
        },
        "sender" => {
            let received = wf.signal_with_sender(Signal::<Value>::json(name), None).await?;
            json!(received.map(|(value, sender)| json!({"value": value, "sender": sender})))
        }
        "end_stream" => {
            json!(wf.end_stream(name, TOKENS, text(&it["key"]), it["error"].as_str()).await?)
        }
        "call" if it["undo"].is_null() => wf.call(name, call(it, "action")).await?,
        "call" => {
            let undo = (it["undo"] != "").then(|| call(it, "undo"));
            wf.call(name, call(it, "action")).undo_if_needed(|_| undo).await?
        }
        "tell" => json!(wf.tell(name, call(it, "action")).await?),
        "child" => wf.child(name, SCRIPT, text(&it["id"]), &it["do"]).await?,
        "all" => {
            let programs = it["branches"].as_array().ok_or("no branches")?;
            let branches: Vec<_> =
                programs.iter().map(|program| run(wf.clone(), program)).collect();
            try_join_all(branches).await?.into()
        }
        "first" => {
            let programs = it["branches"].as_array().ok_or("no branches")?;
            let branches: Vec<_> =
                programs.iter().map(|program| run(wf.clone(), program)).collect();
            let (result, index, _cancelled) = select_all(branches).await;
            json!({"index": index, "value": result?})
        }
        "note" => {
            let result = run(wf.clone(), &it["do"]).await?;
            shared.notes().push(json!([name, result]));
            record(&shared.event(&wf, name, "note", &result))?;
            result
        }
        "finally" => run_finally(wf, shared, name, it).await?,
        "release" => json!(wf.release(name)?),
        "status" => json!(wf.set_status(&it["value"])?),
        "catch_own" => run(wf, &it["do"]).await.or_else(|error| {
            let declined = error.downcast_ref::<Error>().and_then(Error::data::<Declined>);
            declined.map(|it| json!({"declined": it.amount})).ok_or(error)
        })?,
        "race" => {
            let mut race = wf.race(name);
            for (branch, program) in it["branches"].as_object().ok_or("no branches")? {
                race = race.branch(branch, |wf| run(wf, program));
            }
            let (winner, value) = race.await?;
            json!({"winner": winner, "value": value})
        }
        "limit" => json!(wf.limit(name, limit(&it["limit"])).await?),
        "patched" if wf.patched(name).await? => run(wf, &it["new"]).await?,
        "patched" => run(wf, &it["old"]).await?,
        "version" => run(wf, &it["programs"][env::var("CALLBOARD_HOST_VERSION")?]).await?,
        "scope" => run(wf.scope(name), &it["do"]).await?,
        "shielded" => run(wf.shielded(), &it["do"]).await?,
        "repeat" => {
            let mut result = Value::Null;
            for index in 0..number(&it["times"]) {
                result = run(wf.scope(&format!("{name}-{index}")), &it["do"]).await?;
            }
            result
        }
        "catch" => run(wf, &it["do"]).await.unwrap_or_else(|error| {
            // The SDK's own errors, which block a run, stand for the ordinary exceptions of other languages.
            let error = error.downcast_ref::<Error>();
            let error =
                error.filter(|it| it.is_from_actor() || it.metadata().contains_key("operation"));
            json!({"caught": error.map_or("OTHER", Error::reason)})
        }),
        "restart" => wf.restart(SCRIPT, &it["do"]).await?,
        "fail" => return Err(failure(text(&it["reason"])).into()),
        _ => return Err("boom".into()),
    })
}

async fn step(wf: &Workflow<'_>, shared: &Shared, it: &Value) -> ActionResult<Value> {
    let name = text(&it["name"]);
    let mut event = shared.event(wf, name, "step", &Value::Null);
    event["seen"] = shared.notes().len().into();
    let policy = RetryPolicy {
        attempts_max: number(&it["attempts"]),
        pause_ms: number(&it["pause_ms"]).into(),
        ..RetryPolicy::default()
    };
    let mut step = if it["ms"].is_null() && it["hang"] != true {
        wf.step(name, |attempt| body(Some(wf), it, event.clone(), attempt))
    } else {
        let owned = (it.clone(), event.clone());
        wf.uninterruptible_step(name, Codec::json(), move |attempt| {
            let (it, event) = owned.clone();
            async move { body(None, &it, event, attempt).await }
        })
    };
    step = step.retry(policy);
    if it["observe"] == true {
        step = step.arguments(&*shared.notes());
    } else if let Some(argument) = it.get("argument") {
        step = step.arguments(argument);
    }
    if let Some(timeout) = duration(&it["timeout_ms"]) {
        step = step.timeout(timeout);
    }
    if let Some(settings) = it.get("limit") {
        step = step.limit(limit(settings));
    }
    if let Some(undo) = it.get("undo").cloned() {
        let event = event.clone();
        step = step.undo(move |value, attempt| {
            let undo = undo.clone();
            let mut event = event.clone();
            event["event"] = "undo".into();
            event["value"] = json!(value);
            async move { body(None, &undo, event, attempt).await.map(drop) }
        });
    }
    Ok(json!(step.await?))
}

async fn body(
    wf: Option<&Workflow<'_>>,
    it: &Value,
    mut event: Value,
    attempt: Attempt,
) -> ActionResult<Output> {
    event["attempt"] = attempt.number.into();
    event["key"] = attempt.idempotency_key.into();
    let context = StepContext::current()?;
    let is_undo = event["event"] == "undo";
    if is_undo {
        event["step_key"] = context.step_key().into();
    } else {
        event["checkpoint"] = context.checkpoint::<Value>()?.into();
    }
    record(&event)?;
    if let Some(write) = it.get("write") {
        let write = writer::Write::deserialize(write)?;
        let out = context.write_stream(TOKENS, &write.key).await?;
        write.run(out.clone()).await?;
        out.close().await?;
    }
    if let Some(checkpoint) = it.get("checkpoint") {
        context.heartbeat(checkpoint)?;
    }
    if it["counts"] == true && attempt.number == 1 {
        event["event"] = "counted".into();
        for item in 1_u32.. {
            context.heartbeat(&item)?;
            if context.is_aborted() {
                break;
            }
            record(&event)?;
            sleep(Duration::from_millis(10)).await;
        }
    }
    if attempt.number <= number(&it["exit"]) {
        process::exit(1);
    }
    if let Some(time) = duration(&it["ms"]) {
        sleep(time).await;
        event["event"] = if is_undo { "undone" } else { "ended" }.into();
        record(&event)?;
    }
    let mut recorder = AbortRecorder(Some(event));
    while it["until"].as_str().is_some_and(|name| !path(name).exists()) {
        if context.is_aborted() {
            return Err("aborted".into());
        }
        sleep(Duration::from_millis(10)).await;
    }
    recorder.0.take();
    if it["hang"] == true {
        sleep(Duration::from_hours(1)).await;
    }
    if attempt.number <= number(&it["throws"]) {
        return Err("boom".into());
    }
    if let Some(reason) = it["fail"].as_str() {
        return Err(failure(reason).into());
    }
    if let Some(amount) = it["decline"].as_i64() {
        return Err(failure("DECLINED").with_data(&Declined { amount }).into());
    }
    if let Some(wf) = wf.filter(|_| it["nested"] == true) {
        wf.sleep("nested", Duration::from_millis(1)).await?;
    }
    Ok(match it.get("bytes") {
        Some(bytes) => Output::Json("x".repeat(number(bytes) as usize).into()),
        None if it["unencodable"] == true => Output::Float(f64::NAN),
        None => Output::Json(it["value"].clone()),
    })
}

fn record(event: &Value) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(path("events"))?;
    file.write_all(format!("{event}\n").as_bytes())
}

pub(crate) fn path(name: &str) -> PathBuf {
    PathBuf::from(env::var_os("SCRIPT_DIRECTORY").unwrap_or_default()).join(name)
}

fn call(it: &Value, action_field: &str) -> Call<Value> {
    Call::json(text(&it["type"]), text(&it["key"]), text(&it[action_field]), &it["argument"])
}

fn limit(it: &Value) -> FlowLimit {
    FlowLimit {
        key: text(&it["key"]).to_owned(),
        concurrency: number(&it["concurrency"]),
        rate: number(&it["rate"]),
        period_ms: number(&it["period_ms"]).into(),
        ..FlowLimit::default()
    }
}

fn failure(reason: &str) -> Error {
    Error::new(Code::FailedPrecondition, reason, "the script failed")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn number(value: &Value) -> u32 {
    u32::deserialize(value).unwrap_or_default()
}

fn duration(millis: &Value) -> Option<Duration> {
    millis.as_u64().map(Duration::from_millis)
}

async fn run_finally(
    wf: Workflow<'_>,
    shared: &Shared,
    name: &str,
    it: &Value,
) -> ActionResult<Value> {
    let _left = RecordOnDrop(shared.event(&wf, name, "left", &Value::Null));
    run(wf, shared, &it["do"]).await
}

struct RecordOnDrop(Value);

impl Drop for RecordOnDrop {
    fn drop(&mut self) {
        let _a_test_misses_the_event = record(&self.0);
    }
}
