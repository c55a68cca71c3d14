//! The Rust host, which runs the chaos actors for every node of the cluster.

use callboard_host::{Context, Done, Host, definition};
use callboard_proto::{
    host::v1::Turn,
    types::v1::{ActorTypeDefinition, CallError, Durability, Payload, Retry},
};
use rand::RngExt;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    Error,
    actors::{COUNTER, LEDGER, LedgerState, REGISTER, TALLY, payload},
    side_effects::{self, ALARM, SUBSCRIBER, TELLER},
};

/// The maximum number of concurrent turns per session.
const CREDITS: u32 = 256;

/// A short idle timeout, so that actors are constantly deactivated and reactivated. The other hosts use the same value.
pub const IDLE_MS: u64 = 2_000;

/// The snapshot interval of the tallies.
pub const SAVE_MS: u64 = 1_000;

/// The upper bound of a counter's random `life` id. Every language can represent such numbers exactly.
const INCARNATION_ID_MAX: u64 = 1 << 52;

/// On average, one in this many deliveries of a one-way call fails on purpose with a retryable error. The injected
/// faults only delay deliveries, so without these errors the code that retries them would not be tested.
const DELIVERIES_PER_FAILURE: u32 = 32;

/// Hosts the chaos actors for the given nodes until SIGTERM. `ledgers` sets the durability of the ledgers. Values other
/// than durable only serve to show that the chaos test detects data loss.
///
/// # Errors
/// Fails if an address is invalid.
pub async fn run(servers: &str, ledgers: Durability) -> Result<(), Error> {
    let mut terminated =
        signal(SignalKind::terminate()).map_err(Error::io("waiting for SIGTERM"))?;
    let act = |turn: Turn, context: Context<'_>| run_turn(&turn, context);
    let host = Host { name: "callboard-chaos", credits: CREDITS, types: types(ledgers), act };
    let served = host.serve(servers, async { _ = terminated.recv().await }).await;
    served.map_err(|error| Error::failed(format!("{servers}: {error}")))
}

fn types(ledgers: Durability) -> Vec<ActorTypeDefinition> {
    let definition = |name, durability, actions| ActorTypeDefinition {
        idle_timeout_ms: IDLE_MS,
        ..definition(name, durability, actions)
    };
    let mut tally = definition(TALLY, Durability::Snapshot, &["count"]);
    tally.snapshot_interval_ms = SAVE_MS;
    let mut subscriber = definition(SUBSCRIBER, Durability::Durable, &["join", "hear"]);
    subscriber.subscriptions = side_effects::subscriptions();
    vec![
        definition(LEDGER, ledgers, &["add", "read?"]),
        definition(REGISTER, Durability::Durable, &["write", "swap", "read?"]),
        definition(COUNTER, Durability::Volatile, &["count"]),
        tally,
        definition(TELLER, Durability::Durable, &["tell", "step", "add", "relay", "say"]),
        subscriber,
        definition(ALARM, Durability::Durable, &["ring"]),
    ]
}

fn run_turn(turn: &Turn, context: Context<'_>) -> Done {
    let kind = context.actor.r#type.as_str();
    let is_delivery = kind == TELLER && matches!(turn.action.as_str(), "add" | "step");
    if is_delivery && rand::rng().random_ratio(1, DELIVERIES_PER_FAILURE) {
        return Done::error(CallError {
            code: 14,
            reason: "TRY_AGAIN".into(),
            message: "this attempt fails on purpose".into(),
            retry: Retry::Safe.into(),
            from_actor: true,
            ..CallError::default()
        });
    }
    let argument = turn.payload.as_ref().map(|payload| payload.data.as_ref()).unwrap_or_default();
    let argument = serde_json::from_slice(argument).unwrap_or_default();
    let state = context.state.map(|state| state.data.as_ref()).unwrap_or_default();
    let acted = if matches!(kind, TELLER | SUBSCRIBER | ALARM) {
        side_effects::run(&context.actor.key, turn, &argument, state)
            .map(|done| (done.reply, Some(done.state), done.workflow))
    } else {
        act(kind, &turn.action, context.epoch, &argument, state)
            .map(|(reply, next)| (reply, next, None))
    };
    let Some((reply, next, workflow)) = acted else {
        return Done::error(CallError {
            code: 3,
            reason: "INVALID_ARGUMENT_PAYLOAD".into(),
            message: format!("{kind} cannot run {:?} with {argument}.", turn.action),
            ..CallError::default()
        });
    };
    let reply = if reply.is_null() { Payload::default() } else { payload(&reply) };
    Done { state: next.as_ref().map(payload), workflow, ..Done::reply(reply) }
}

/// Runs an action, and returns the reply and the new state if it changed. Ledgers deliberately do not deduplicate adds,
/// because the server must guarantee that each is applied once.
fn act(
    kind: &str,
    action: &str,
    epoch: u64,
    argument: &Value,
    state: &[u8],
) -> Option<(Value, Option<Value>)> {
    let before: Value = match state {
        [] => Value::Null,
        state => serde_json::from_slice(state).ok()?,
    };
    match (kind, action) {
        (LEDGER, _) => {
            let mut ledger = match before {
                Value::Null => LedgerState::default(),
                before => serde_json::from_value(before).ok()?,
            };
            let added = action == "add";
            if added {
                let amount = u32::try_from(argument.get("amount")?.as_u64()?).ok()?;
                ledger.total += u64::from(amount);
                ledger.entries.push((argument.get("add")?.as_u64()?, amount));
            }
            let reply = json!({"count": ledger.entries.len(), "total": ledger.total});
            let after = if added { Some(serde_json::to_value(ledger).ok()?) } else { None };
            Some((reply, after))
        }
        (REGISTER, _) => {
            let value = before.get("value").and_then(Value::as_u64).unwrap_or(0);
            match action {
                "read" => Some((json!({"value": value}), None)),
                "write" => Some((Value::Null, Some(json!({"value": argument.get("value")?})))),
                _ => {
                    let swapped = argument.get("expected")?.as_u64()? == value;
                    let next = json!({"value": argument.get("value")?});
                    Some((json!({"swapped": swapped}), swapped.then_some(next)))
                }
            }
        }
        (COUNTER | TALLY, "count") => {
            let number = |name: &str| before.get(name).and_then(Value::as_u64);
            let incarnation =
                number("life").unwrap_or_else(|| rand::rng().random_range(1..INCARNATION_ID_MAX));
            let count = number("count").unwrap_or(0) + 1;
            let reply = json!({"epoch": epoch, "life": incarnation, "count": count});
            Some((reply, Some(json!({"life": incarnation, "count": count}))))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_build_on_each_other_and_a_doubled_add_shows() {
        let add = json!({"add": 3, "amount": 5});
        let (reply, after) = act(LEDGER, "add", 1, &add, b"").expect("the action runs");
        assert_eq!(reply, json!({"count": 1, "total": 5}));
        let after = after.expect("the state changed").to_string();
        let (reply, _) = act(LEDGER, "add", 1, &add, after.as_bytes()).expect("the action runs");
        assert_eq!(reply, json!({"count": 2, "total": 10}));
    }

    #[test]
    fn a_swap_needs_the_expected_value() {
        let swap = json!({"expected": 0, "value": 4});
        let (reply, after) = act(REGISTER, "swap", 1, &swap, b"").expect("the action runs");
        assert_eq!((reply, &after), (json!({"swapped": true}), &Some(json!({"value": 4}))));
        let after = after.expect("the state changed").to_string();
        let (reply, after) =
            act(REGISTER, "swap", 1, &swap, after.as_bytes()).expect("the action runs");
        assert_eq!((reply, after), (json!({"swapped": false}), None));
    }

    #[test]
    fn a_counter_reports_its_incarnation() {
        let (reply, after) = act(COUNTER, "count", 9, &Value::Null, b"").expect("the action runs");
        let after = after.expect("the state changed");
        assert_eq!(reply["epoch"], 9);
        assert_eq!(reply["life"], after["life"]);
        let (reply, _) = act(COUNTER, "count", 9, &Value::Null, after.to_string().as_bytes())
            .expect("the action runs");
        assert_eq!((&reply["life"], &reply["count"]), (&after["life"], &json!(2)));
    }
}
