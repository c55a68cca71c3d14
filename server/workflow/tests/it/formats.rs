//! Workflow formats 1 and 2, which every later release must read.

use callboard_proto::{
    host::v1::{
        CallOperation, WorkflowFinish, workflow_request::Request, workflow_response::Response,
    },
    types::v1::{ActorId, Payload},
};
use callboard_workflow::{Entry, Limiter, Message, RunState, Value};

use crate::fixture::{Fixture, signal, step, value};

const STATE: &str = r#"{"status":"running","startedAt":5,"waiting":[{"name":"pay","kind":"call","state":"waiting",
"target":"Wallet/7 add","since":6,"attempts":1,"number":2,"ticket":"t-2-0"}],"unreadSignals":1,"unreadBytes":21,
"operations":2,"entries":4,"bytes":400,"token":"t","inputHash":"","hasUndo":true}"#;
const JOURNAL: [&str; 4] = [
    r#"{"event":"started","at":5,"value":{}}"#,
    r#"{"event":"ended","at":6,"name":"a","kind":"step","since":5,"attempts":1,"value":{"json":"id"},"undo":true}"#,
    r#"{"event":"sent","at":6,"name":"pay","kind":"call","target":"Wallet/7 add","value":{"json":10}}"#,
    r#"{"event":"signal","at":7,"name":"go","value":{"json":"yes"},"by":"key:k"}"#,
];
const REPLY: &str = r#"{"reply":["t-2-0",{"Ok":{"json":"paid"}}]}"#;
const LIMITER: &str = r#"{"concurrency":2,"rate":1,"periodMs":1000,"queued":3,
"holders":{"t":{"system":"s","type":"Flow","key":"r"}},"recent":[[900,1]],"audit":[5000,60000]}"#;

#[test]
fn a_stored_run_continues_and_compensates() {
    let mut flow = Fixture::load(STATE, JOURNAL.map(Into::into).into());
    assert_eq!(flow.request("a", step()), [value("a", "id")]);
    let target = Some(ActorId { system: String::new(), r#type: "Wallet".into(), key: "7".into() });
    flow.request(
        "pay",
        Request::Call(CallOperation { target, action: "add".into(), ..Default::default() }),
    );
    let replied =
        flow.apply(|run, cx| run.on_message(cx, serde_json::from_str(REPLY).unwrap()).unwrap());
    assert_eq!(replied, [value("pay", "paid")]);
    assert_eq!(flow.request("go", signal("go")), [value("go", "yes")]);
    flow.apply(|run, cx| run.cancel(cx, "", "").unwrap());
    let undo = flow.request("", Request::Finish(WorkflowFinish::default()));
    assert!(matches!(&undo[..], [(_, Some(Response::Undo(it)))] if it.of == "a"), "{undo:?}");
}

#[test]
fn every_field_of_format_2_is_kept() {
    let state = r##"{"status":"blocked","startedAt":5,"operations":2,"entries":4,"bytes":400,"token":"t","inputHash":"",
    "waiting":[{"name":"a","kind":"step","state":"running","since":6,"number":1,"outlasted":true,"hasSignal":true,
    "superseded":true,"nonce":"n","inReplay":true,"isHostDraining":true,"isRemote":true,"repeatable":true,
    "execution":2,"timeoutAt":9,"timeoutMs":3,"disconnect":"crashed","checkpoint":{"json":7},"checkpointAt":8,
    "invalidResult":"large","arguments":"#1f","ordered":true,"afterError":2,"precedesError":true,"follows":"z",
    "delay":{"startMs":1,"lostMs":2,"stalledSince":6},"permitDeadline":9,"grantedAt":5,"hasRequeued":true,
    "acquiresForRun":true}],"isBehind":true,"hasMissedPermit":true,"undoPermits":2,"hasEffects":true,"hasUncertainEffect":true,
    "isUnderPermit":true,"withholdsReply":true,"freshStarts":{"steps":[["1f",18]],"skipped":16},
    "endingChildren":{"t-3-0":{"name":"c","token":"t","since":6,"until":9,"isOverdue":false}},
    "blocked":{"reason":"HOST_FAILED","message":"m","since":7,"builds":[3]},"unread":{"go":1},"permitTickets":{"slot":"t-1"},
    "stragglers":[{"name":"b","token":"t","execution":1,"attempt":1,"since":6,"undo":true,"undoAt":8,"lostAt":9,"until":10,
    "isRemote":true,"permit":null,"needsPermit":true,"isShielded":true,"isRepeated":true}],"returnedPermits":[{"permit":{"actor":{"system":"default","type":"Flow","key":"$limit/k"},"ticket":"t-2"},
    "token":"t","scope":"x/","held":{"start":5,"end":7},"running":{"a":1},
    "release":{"limit":"x/slot","entries":4,"execution":2}}],
    "failing":true,"isStuck":true,"warnings":[{"reason":"FOREIGN_WAIT","message":"m"}],"customStatus":{"done":1},
    "storedStatus":{"count":2,"binary":{"base64":"CAE="},"build":3},"crashes":2,"hasSlowThreads":true,"idleAt":4,"cancelledRestarts":1,
    "expectedNotices":["1f"],"inputBuild":3,"parentBuild":4,"repair":{"failingAt":3,
    "failed":{"repeats":["a"],"moreRepeats":1},"stopped":{"repeats":[],"moreRepeats":0},"handler":"refund"}}"##;
    let entry = r##"{"event":"endedLate","at":6,"name":"a","arguments":"#1f","key":"k","system":"","refused":true,"before":2,
    "ordered":true,"afterError":1,"precedesError":true,"lateMs":1,"shielded":true,"follows":"z","checkpoint":{"json":7},
    "delayMs":3,"error":{"code":9,"reason":"NO","message":"m","class":"Declined"}}"##;
    let json = |text| serde_json::from_str::<serde_json::Value>(text).unwrap();
    assert_eq!(serde_json::json!(serde_json::from_str::<RunState>(state).unwrap()), json(state));
    assert_eq!(serde_json::json!(serde_json::from_str::<Entry>(entry).unwrap()), json(entry));
    let queued = r#"{"queued":{"run":{"system":"s","type":"Flow","key":"c"},
    "limiter":{"system":"s","type":"Flow","key":"$limit/k"},"generations":1}}"#;
    assert_eq!(serde_json::json!(serde_json::from_str::<Message>(queued).unwrap()), json(queued));
    let message = r#"{"delayed":["t-2-0",3]}"#;
    assert_eq!(
        serde_json::from_str::<Message>(message).unwrap(),
        Message::Delayed("t-2-0".into(), 3)
    );
    assert_eq!(
        serde_json::from_str::<Message>(r#"{"warning":["R","m"]}"#).unwrap(),
        Message::Warning("R".into(), "m".into())
    );
}

#[test]
fn a_stored_limiter_keeps_its_queue_and_its_rate() {
    let limiter: Limiter = serde_json::from_str(LIMITER).unwrap();
    assert_eq!((limiter.entries_needed(), limiter.next_due(0)), (3, Some(900)));
}

#[test]
fn values_are_stored_exactly() {
    let deep = "[".repeat(500) + &"]".repeat(500);
    let json =
        ["null", "12345678901234567890123.10", r#"{"b": 1, "a": "\ud800"}"#, "{broken", "", &deep];
    let others = [("", ""), ("application/protobuf", ""), ("application/json; version=2", "1")];
    for (content_type, data) in json.map(|it| ("application/json", it)).into_iter().chain(others) {
        let data = data.to_owned().into();
        let given =
            Value(Payload { content_type: content_type.into(), type_url: String::new(), data });
        let stored = serde_json::to_vec(&given).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&stored).unwrap(), given);
    }
}

#[test]
fn a_run_of_format_1_that_continued_after_its_error_is_retried_only_by_force() {
    for (entries, force, is_retried) in [(4, false, true), (5, false, false), (5, true, true)] {
        let state = serde_json::json!({"status": "failed", "startedAt": 5, "operations": 2, "entries": entries,
            "bytes": 400, "token": "t", "inputHash": "", "failedFrom": 2});
        let mut run = callboard_workflow::Run::load(serde_json::from_value(state).unwrap());
        let options = serde_json::from_value(serde_json::json!({"force": force})).unwrap();
        let repeats = run.retry(&mut crate::fixture::context(0), &options, "");
        assert_eq!(repeats.is_ok_and(|it| it.incomplete), is_retried);
    }
}
