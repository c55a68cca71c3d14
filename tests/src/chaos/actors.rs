//! The client side of the chaos test's actors. Hosts in several languages implement them, and all payloads are JSON.
//!
//! | type | durability | actions |
//! |---|---|---|
//! | ChaosLedger | durable | `add {add, amount}` and `read` → `{count, total}`; the state records every add |
//! | ChaosRegister | durable | `write {value}`, `swap {expected, value}` → `{swapped}`, `read` → `{value}` |
//! | ChaosCounter | volatile | `count` → `{epoch, life, count}` |
//! | ChaosTally | snapshot | `count` → `{epoch, life, count}` |
//!
//! The actors that trigger side effects on each other are in [`side_effects`].

use callboard_proto::types::v1::{ActorId, Payload};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    history::{CallKind, Reply},
    side_effects,
};
use crate::check::{Entry, Ledger};

/// The type name of the ledger.
pub const LEDGER: &str = "ChaosLedger";
/// The type name of the register.
pub const REGISTER: &str = "ChaosRegister";
/// The type name of the volatile counter.
pub const COUNTER: &str = "ChaosCounter";
/// The type name of the counter with snapshot durability.
pub const TALLY: &str = "ChaosTally";

/// Returns the id of an actor in the default system.
#[must_use]
pub fn id(kind: &str, key: &str) -> ActorId {
    ActorId { system: String::new(), r#type: kind.into(), key: key.into() }
}

/// Encodes a JSON value as a payload.
#[must_use]
pub fn payload(value: &Value) -> Payload {
    callboard_host::json(&value.to_string())
}

/// Returns the action name and argument for the call `number`, which performs `act`.
#[must_use]
pub fn request(number: u64, act: &CallKind) -> (&'static str, Option<Payload>) {
    match act {
        CallKind::Add { amount } => {
            ("add", Some(payload(&json!({"add": number, "amount": amount}))))
        }
        CallKind::Total | CallKind::Get => ("read", None),
        CallKind::Write { value } => ("write", Some(payload(&json!({"value": value})))),
        CallKind::Swap { expected, value } => {
            ("swap", Some(payload(&json!({"expected": expected, "value": value}))))
        }
        CallKind::Count => ("count", None),
        CallKind::Tell { .. } | CallKind::Relay { .. } | CallKind::Say { .. } => {
            side_effects::request(number, act).unwrap_or(("none", None))
        }
    }
}

/// Parses the reply to `act`. Returns `None` if the reply has the wrong shape.
#[must_use]
pub fn reply(act: &CallKind, data: &[u8]) -> Option<Reply> {
    let value: Value = match data {
        [] => Value::Null,
        data => serde_json::from_slice(data).ok()?,
    };
    let number = |name: &str| value.get(name).and_then(Value::as_u64);
    match act {
        CallKind::Relay { .. } => {
            Some(Reply::Relayed { at: value.get("at")?.as_str()?.into(), count: number("count")? })
        }
        CallKind::Add { .. } | CallKind::Total | CallKind::Tell { .. } | CallKind::Say { .. } => {
            Some(Reply::Receipt { count: number("count")?, total: number("total")? })
        }
        CallKind::Get => Some(Reply::Value { value: number("value")? }),
        CallKind::Write { .. } => Some(Reply::Written),
        CallKind::Swap { .. } => Some(Reply::Swapped { swapped: value.get("swapped")?.as_bool()? }),
        CallKind::Count => Some(Reply::Counted {
            epoch: number("epoch")?,
            life: number("life")?,
            count: number("count")?,
        }),
    }
}

/// A ledger's state.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct LedgerState {
    /// The sum of all adds.
    pub total: u64,
    /// (number, amount) of each add, in the order in which they were applied.
    pub entries: Vec<(u64, u32)>,
}

impl From<LedgerState> for Ledger {
    fn from(state: LedgerState) -> Self {
        let entries = state.entries.into_iter();
        Self {
            entries: entries.map(|(add, amount)| Entry { add, amount }).collect(),
            total: state.total,
        }
    }
}

/// Parses a ledger's state. Returns `None` if it is corrupt. Empty data is an empty ledger.
#[must_use]
pub fn ledger(data: &[u8]) -> Option<Ledger> {
    if data.is_empty() {
        return Some(Ledger::default());
    }
    serde_json::from_slice::<LedgerState>(data).ok().map(Ledger::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_parsed_according_to_the_operation() {
        let receipt = Some(Reply::Receipt { count: 2, total: 7 });
        assert_eq!(reply(&CallKind::Add { amount: 1 }, br#"{"count":2,"total":7}"#), receipt);
        assert_eq!(reply(&CallKind::Get, br#"{"value":4}"#), Some(Reply::Value { value: 4 }));
        assert_eq!(reply(&CallKind::Write { value: 1 }, b""), Some(Reply::Written));
        assert_eq!(reply(&CallKind::Get, b"{}"), None);
        assert_eq!(reply(&CallKind::Get, b"junk"), None);
    }

    #[test]
    fn a_ledger_keeps_the_order_of_its_adds() {
        let read = ledger(br#"{"total":5,"entries":[[9,2],[4,3]]}"#).expect("the state is valid");
        assert_eq!(read.entries, [Entry { add: 9, amount: 2 }, Entry { add: 4, amount: 3 }]);
        assert_eq!(ledger(b"{"), None);
    }
}
