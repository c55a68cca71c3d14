//! Fields that a replay reads differently than the first execution get a warning.

use std::{collections::HashSet, time::Duration};

use callboard::{
    ActionResult, RetryPolicy,
    workflow::{Signal, StepContext, Workflow, WorkflowRef, WorkflowType},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{host, log, start};

const FLOW: WorkflowRef<Value, ()> = WorkflowRef::json("Flow");
const GO: Signal<'_, Value> = Signal::json("go");

#[derive(Serialize, Deserialize)]
struct Charge {
    charge_id: String,
}

#[derive(Serialize, Deserialize)]
struct Renamed {
    id: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Omitted {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Aliased {
    #[serde(alias = "charge_id")]
    id: String,
}

#[derive(Serialize, Deserialize)]
struct Extended {
    charge_id: String,
    note: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Order {
    #[serde(default = "rand::random")]
    id: u32,
    #[serde(default = "default_sizes")]
    sizes: HashSet<u32>,
}

fn default_sizes() -> HashSet<u32> {
    (0..50).collect()
}

/// Returns a workflow whose step has results of the type `T`.
fn charging<T: Serialize + DeserializeOwned + Send + 'static>() -> WorkflowType {
    async fn flow<T: Serialize + DeserializeOwned + Send + 'static>(
        wf: Workflow<'_>,
        _: Value,
    ) -> ActionResult {
        let charges = || serde_json::from_value::<Vec<T>>(json!([{"charge_id": "c1"}]));
        wf.step("charge", move |_| async move { Ok(charges()?) }).await?;
        Ok(wf.signal(GO).await.map(drop)?)
    }
    WorkflowType::new(FLOW, flow::<T>)
}

/// Starts a run on `first`, signals it on `second`, and returns its warnings.
async fn warnings(first: WorkflowType, second: WorkflowType, values: [Value; 2]) -> String {
    let mut node = start(host(log()).workflow(first)).await;
    node.client().workflow(FLOW, "r").start(&values[0]).await.unwrap();
    node.settle().await.unwrap();
    node.deploy(host(log()).workflow(second)).await.unwrap();
    let run = node.client().workflow(FLOW, "r");
    run.signal(GO, &values[1]).await.unwrap();
    run.result().await.unwrap();
    let warnings = run.details().await.unwrap().warnings;
    let lines: Vec<_> = warnings.iter().map(|it| [&*it.reason, &it.message].join(": ")).collect();
    lines.join("\n")
}

#[tokio::test]
async fn a_renamed_field_of_a_stored_result_is_reported() {
    let after = |workflow| warnings(charging::<Charge>(), workflow, [json!(0), json!(0)]);
    let renamed = after(charging::<Renamed>()).await;
    assert!(
        renamed.starts_with("FIELD_NOT_RESTORED") && renamed.contains("charge_id"),
        "{renamed}"
    );
    assert_eq!(after(charging::<Omitted>()).await, renamed);
    assert_eq!(after(charging::<Aliased>()).await, "");
    assert_eq!(after(charging::<Extended>()).await, "");
}

#[tokio::test]
async fn a_renamed_field_of_a_checkpoint_is_reported() {
    async fn flow<T: Serialize + DeserializeOwned>(wf: Workflow<'_>, _: Value) -> ActionResult {
        let copy = |_| async {
            let step = StepContext::current()?;
            step.heartbeat(&json!({"charge_id": "c1"}))?;
            step.checkpoint::<T>()?.map(drop).ok_or("the first attempt fails".into())
        };
        wf.signal(GO).await?;
        Ok(wf.step("copy", copy).retry(RetryPolicy { pause_ms: 1, ..<_>::default() }).await?)
    }
    let first = || WorkflowType::new(FLOW, flow::<Charge>);
    let of = |workflow| warnings(first(), workflow, [json!(0), json!(0)]);
    let renamed = of(WorkflowType::new(FLOW, flow::<Renamed>)).await;
    assert!(renamed.starts_with(r#"FIELD_NOT_RESTORED: the checkpoint of "copy""#), "{renamed}");
    assert_eq!(of(WorkflowType::new(FLOW, flow::<Extended>)).await, "");
}

#[tokio::test]
async fn a_renamed_field_of_a_childs_result_is_reported() {
    async fn flow(wf: Workflow<'_>, input: Value) -> ActionResult<Value> {
        if input == "child" {
            return Ok(json!({"charge_id": "c1"}));
        }
        wf.child("child", WorkflowRef::<Value, Renamed>::json("Flow"), "", &json!("child")).await?;
        wf.signal(GO).await?;
        Ok(Value::Null)
    }
    let workflow = || WorkflowType::new(WorkflowRef::json("Flow"), flow);
    let found = warnings(workflow(), workflow(), [json!(0), json!(0)]).await;
    assert!(found.starts_with("FIELD_NOT_RESTORED") && found.contains("charge_id"), "{found}");
}

#[tokio::test]
async fn a_renamed_field_of_an_input_or_a_signal_is_reported_only_after_a_deploy() {
    async fn flow<I, S: Serialize + DeserializeOwned>(wf: Workflow<'_>, _: I) -> ActionResult {
        wf.signal(Signal::<S>::json("charged")).await?;
        Ok(wf.signal(GO).await.map(drop)?)
    }
    fn typed<I, S>() -> WorkflowType
    where
        I: Serialize + DeserializeOwned + Send + 'static,
        S: Serialize + DeserializeOwned + Send + 'static,
    {
        WorkflowType::new(WorkflowRef::json("Flow"), flow::<I, S>)
    }
    let cases = [
        (typed::<Extended, Charge>(), typed::<Renamed, Charge>(), Some("the input has")),
        (typed::<Renamed, Charge>(), typed::<Renamed, Renamed>(), Some(r#"the signal "charged""#)),
        (typed::<Extended, Charge>(), typed::<Omitted, Charge>(), Some("the input has")),
        (typed::<Renamed, Renamed>(), typed::<Renamed, Renamed>(), None),
    ];
    let charge = json!({"agent": "never read", "charge_id": "c1"});
    for (first, second, expected) in cases {
        let mut node = start(host(log()).workflow(first)).await;
        let client = node.client().clone();
        let run = client.workflow(FLOW, "r");
        run.start(&charge).await.unwrap();
        run.signal(Signal::json("charged"), &charge).await.unwrap();
        node.settle().await.unwrap();
        node.deploy(host(log()).workflow(second)).await.unwrap();
        run.signal(GO, &json!(0)).await.unwrap();
        run.result().await.unwrap();
        let warnings = run.details().await.unwrap().warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{warnings:?}");
        for (warning, subject) in warnings.iter().zip(expected) {
            assert_eq!(warning.reason, "FIELD_NOT_RESTORED");
            assert!(warning.message.starts_with(subject), "{warning:?}");
        }
    }
}

#[tokio::test]
async fn a_stored_result_that_no_longer_fits_is_not_handled_as_a_failed_step() {
    async fn flow<T: Serialize + DeserializeOwned + Default + Send + 'static>(
        wf: Workflow<'_>,
        _: Value,
    ) -> ActionResult<String> {
        let card = wf.step("card", |_| async { Ok(T::default()) }).await;
        wf.signal(GO).await?;
        Ok(if card.is_ok() { "receipt" } else { "invoice" }.to_owned())
    }
    const PAY: WorkflowRef<Value, String> = WorkflowRef::json("Flow");
    let old = || host(log()).workflow(WorkflowType::new(PAY, flow::<u32>));
    let mut node = start(old()).await;
    let client = node.client().clone();
    let run = client.workflow(PAY, "r");
    run.start(&json!(0)).await.unwrap();
    node.settle().await.unwrap();
    node.deploy(host(log()).workflow(WorkflowType::new(PAY, flow::<String>))).await.unwrap();
    run.signal(GO, &json!(0)).await.unwrap();
    assert_eq!(run.result().await.unwrap_err().metadata()["cause"], "VALUE_NOT_RESTORED");
    node.deploy(old()).await.unwrap();
    node.advance(Duration::from_mins(10)).await.unwrap();
    assert_eq!(run.result().await.unwrap(), "receipt");
}

#[tokio::test]
async fn a_generated_default_of_an_input_or_a_signal_is_reported() {
    async fn flow(wf: Workflow<'_>, _: Order) -> ActionResult {
        Ok(wf.signal(Signal::<Vec<Order>>::json("go")).await.map(drop)?)
    }
    let workflow = || WorkflowType::new(WorkflowRef::json("Flow"), flow);
    let of = |input, signal| warnings(workflow(), workflow(), [input, json!([signal])]);
    assert_eq!(of(json!({"id": 1}), json!({"id": 2, "sizes": [3, 1, 2]})).await, "");
    let input = of(json!({}), json!({"id": 2})).await;
    assert!(input.starts_with(r#"UNSTABLE_DEFAULT: the field "id" of the input"#), "{input}");
    let signal = of(json!({"id": 1}), json!({})).await;
    assert!(signal.starts_with(r#"UNSTABLE_DEFAULT: the field "id" of the signal"#), "{signal}");
}
