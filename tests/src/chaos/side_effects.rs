//! The side effect workload. Each turn of these actors appends a record, called a mark, to the actor's state. At the
//! end of a run, every expected mark must exist exactly once. The Rust host runs these actors.
//!
//! | type | durability | behaviour |
//! |---|---|---|
//! | ChaosTeller | durable | sends one-way calls, forwards calls, and publishes to a channel |
//! | ChaosHearer | durable | receives every message of the channel after its first call |
//! | ChaosAlarm | durable | is called by schedules |
//!
//! Some tells follow a burst of numbered steps, which the node sends ahead. A step or tell that finds another number of
//! earlier steps than its sender had sent leaves an unexpected mark.

use std::collections::BTreeMap;

use callboard_proto::{
    host::v1::{Broadcast, Effect, NextCall, Turn, Workflow, workflow::Next},
    types::v1::{ChannelSubscription, Deliver, Payload},
};
use callboard_types::Millis;
use rand::{RngExt, rngs::StdRng};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    actors,
    history::{CallKind, TellTarget},
};
use crate::check::once;

/// The type of the actors that send one-way calls, forward calls and publish.
pub const TELLER: &str = "ChaosTeller";
/// The type of the actors that subscribe to the channel.
pub const SUBSCRIBER: &str = "ChaosHearer";
/// The type of the actors that schedules call.
pub const ALARM: &str = "ChaosAlarm";
/// The name of the channel.
pub const CHANNEL: &str = "chaos";
/// The keys of all subscribers.
pub const SUBSCRIBER_KEYS: [&str; 4] = ["one", "two", "three", "four"];

/// How long a set of teller keys is used before it is replaced.
const TELLER_SECONDS: f64 = 60.0;
/// How many tellers are in use at a time.
const TELLERS: usize = 16;
/// The longest delay of an effect, in milliseconds.
const DELAY_MAX_MS: u64 = 1_500;
/// The number of steps in a burst, and the number of tells per burst.
const BURST_STEPS: usize = 24;
const TELLS_PER_BURST: u64 = 16;

/// Returns a random teller key and a random operation for it.
pub fn random_operation(random: &mut StdRng, seconds: f64) -> (String, CallKind) {
    let generation = (seconds / TELLER_SECONDS) as u64;
    let key = |index: usize| format!("t{generation}-{index}");
    let amount = random.random_range(1..100);
    let mut keys = rand::seq::index::sample(random, TELLERS, 3).into_iter().map(key);
    let first = keys.next().unwrap_or_default();
    let act = match random.random_range(0..10) {
        0..5 => {
            let to = keys.take(random.random_range(1..=2)).map(|key| TellTarget {
                key,
                delay_ms: if random.random_ratio(1, 4) {
                    random.random_range(1..DELAY_MAX_MS)
                } else {
                    0
                },
            });
            CallKind::Tell { amount, to: to.collect() }
        }
        5..9 => {
            let stations = random.random_range(1..=2);
            let route = std::iter::once(first.clone()).chain(keys.take(stations));
            CallKind::Relay { amount, route: route.collect(), pipe: random.random_bool(0.5) }
        }
        _ => CallKind::Say { amount },
    };
    (first, act)
}

/// Returns the action and argument for a teller operation, or `None` for any other operation.
#[must_use]
pub fn request(number: u64, act: &CallKind) -> Option<(&'static str, Option<Payload>)> {
    let (action, argument) = match act {
        CallKind::Tell { amount, to } => {
            let to: Vec<_> = to.iter().map(|told| json!([told.key, told.delay_ms])).collect();
            ("tell", json!({"add": number, "amount": amount, "to": to}))
        }
        CallKind::Relay { amount, route, pipe } => {
            ("relay", json!({"add": number, "amount": amount, "route": route, "pipe": pipe}))
        }
        CallKind::Say { amount } => ("say", json!({"add": number, "amount": amount})),
        _ => return None,
    };
    Some((action, Some(actors::payload(&argument))))
}

/// The state of an actor in this workload.
#[derive(Debug, Default, Serialize, Deserialize)]
struct State {
    total: u64,
    /// The cause, amount, occurrence number and time of each turn.
    marks: Vec<(u64, u32, u64, i64)>,
    /// The number of steps by the key of their target, and by the key of their sender.
    sent: BTreeMap<String, u64>,
    received: BTreeMap<String, u64>,
}

/// Parses an actor's state. Returns `None` if it is corrupt. Empty data means that the actor was never called.
#[must_use]
pub fn marks(data: &[u8]) -> Option<once::Marks> {
    let State { total, marks, .. } = read(data)?;
    let marks = marks.into_iter();
    let mark = |(cause, amount, number, at_ms)| once::Mark { cause, amount, number, at_ms };
    Some(once::Marks { total, marks: marks.map(mark).collect() })
}

fn read(data: &[u8]) -> Option<State> {
    if data.is_empty() {
        return Some(State::default());
    }
    serde_json::from_slice(data).ok()
}

/// Returns the channel subscriptions for the subscriber type's definition.
#[must_use]
pub fn subscriptions() -> Vec<ChannelSubscription> {
    vec![ChannelSubscription {
        channel: CHANNEL.into(),
        action: "hear".into(),
        deliver: Deliver::Every as i32,
    }]
}

/// The result of a turn.
#[derive(Debug)]
pub struct TurnResult {
    /// The reply.
    pub reply: Value,
    /// The new state.
    pub state: Value,
    /// The turn's side effects.
    pub workflow: Option<Workflow>,
}

/// Runs a turn, or returns `None` if its input is invalid. The actors deliberately do not deduplicate marks, because
/// the server must guarantee exactly-once effects.
#[must_use]
pub fn run(key: &str, turn: &Turn, argument: &Value, state: &[u8]) -> Option<TurnResult> {
    let mut state = read(state)?;
    if let Some(steps) = argument.get("steps").and_then(Value::as_u64) {
        let received = state.received.entry(turn.caller.as_ref()?.key.clone()).or_default();
        if *received != steps {
            state.marks.push((argument.get("add")?.as_u64()?, 0, steps + 1, Millis::now().0));
        }
        *received += u64::from(turn.action == "step");
    }
    if !matches!(turn.action.as_str(), "join" | "step") {
        let amount = u32::try_from(argument.get("amount")?.as_u64()?).ok()?;
        // The request id of a firing ends with the number of its occurrence.
        let number = match turn.action.as_str() {
            "ring" => turn.request_id.rsplit('-').next()?.parse().ok()?,
            _ => 0,
        };
        state.total += u64::from(amount);
        state.marks.push((argument.get("add")?.as_u64()?, amount, number, Millis::now().0));
    }
    let count = state.marks.len();
    let total = state.total;
    let mut reply = json!({"count": count, "total": total});
    let mut workflow = None;
    match turn.action.as_str() {
        "tell" => workflow = Some(tell(argument, &mut state.sent)?),
        "say" => {
            let payload = Some(actors::payload(argument));
            let broadcast = Broadcast { channel: CHANNEL.into(), payload, ..Broadcast::default() };
            workflow = Some(Workflow { broadcasts: vec![broadcast], ..Workflow::default() });
        }
        "relay" => {
            let route = argument.get("route")?.as_array()?;
            let at = route.iter().position(|station| station.as_str() == Some(key))?;
            match route.get(at + 1).and_then(Value::as_str) {
                Some(next) => {
                    let target = Some(actors::id(TELLER, next));
                    let next = NextCall { target, action: "relay".into() };
                    let next = match argument.get("pipe")?.as_bool()? {
                        true => Next::Pipe(next),
                        false => Next::Forward(next),
                    };
                    workflow = Some(Workflow { next: Some(next), ..Workflow::default() });
                    reply = argument.clone();
                }
                None => reply = json!({"at": key, "count": count}),
            }
        }
        _ => {}
    }
    Some(TurnResult { reply, state: serde_json::to_value(state).ok()?, workflow })
}

fn tell(argument: &Value, sent: &mut BTreeMap<String, u64>) -> Option<Workflow> {
    let has_burst = argument.get("add")?.as_u64()?.is_multiple_of(TELLS_PER_BURST);
    let mut effects = Vec::new();
    for told in argument.get("to")?.as_array()? {
        let key = told.get(0)?.as_str()?;
        let delay_ms = told.get(1)?.as_u64()?;
        let steps = sent.entry(key.to_owned()).or_default();
        let burst = if has_burst && delay_ms == 0 { BURST_STEPS } else { 0 };
        for action in std::iter::repeat_n("step", burst).chain(["add"]) {
            let mut argument = argument.clone();
            argument["steps"] = json!((delay_ms == 0).then_some(*steps));
            *steps += u64::from(action == "step");
            let target = Some(actors::id(TELLER, key));
            let payload = Some(actors::payload(&argument));
            effects.push(Effect {
                target,
                action: action.into(),
                payload,
                delay_ms,
                ..Effect::default()
            });
        }
    }
    Some(Workflow { effects, ..Workflow::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(key: &str, action: &str, argument: &Value, state: &[u8]) -> TurnResult {
        let request_id = "schedule-3-1-7".into();
        let turn = Turn { action: action.into(), request_id, ..Turn::default() };
        run(key, &turn, argument, state).expect("the turn runs")
    }

    #[test]
    fn a_turn_that_is_run_twice_leaves_two_marks() {
        let argument = json!({"add": 4, "amount": 9});
        let once = turn("a", "ring", &argument, b"").state.to_string();
        let twice = turn("a", "ring", &argument, once.as_bytes()).state.to_string();
        let marks = marks(twice.as_bytes()).expect("the state is valid");
        assert_eq!((marks.total, marks.marks.len(), marks.marks[1].number), (18, 2, 7));
    }

    #[test]
    fn the_last_actor_of_a_route_replies() {
        let argument = json!({"add": 1, "amount": 2, "route": ["a", "b"], "pipe": false});
        let first = turn("a", "relay", &argument, b"");
        let next = first.workflow.and_then(|flow| flow.next).expect("the turn has a next call");
        let Next::Forward(call) = next else { panic!("expected a forward") };
        assert_eq!(call.target.map(|target| target.key), Some("b".into()));
        let last = turn("b", "relay", &argument, b"");
        assert_eq!((last.reply, last.workflow), (json!({"at": "b", "count": 1}), None));
    }

    #[test]
    fn a_new_subscriber_has_a_state_without_marks() {
        let joined = turn("a", "join", &Value::Null, b"").state.to_string();
        assert_eq!(marks(joined.as_bytes()), Some(once::Marks::default()));
    }
}
