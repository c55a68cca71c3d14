//! Scenarios for the type `ConformanceSecond`, which is the second version of an application's actor.
//!
//! The second version adds, removes and renames fields, adds a map, and adds an action that a timer calls. An actor
//! that the first version stored must behave like a new actor with the same data.

use callboard_proto::{
    host::v1::{TurnResult, TurnRun},
    types::v1::{ActorId, Payload},
};
use serde_json::{Value, json};

use super::{
    Scenario,
    check::{Check, Failure, same},
    fixture::{Fixture, Host},
    session::{actor, reply, turn},
    typed::{stored, typed},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["second version", Host, TypedState:
    "a new actor of the second version records events and sets its timer" => new_actor,
    "a stored actor behaves like a new one after fields were added and removed" => added_and_removed,
    "a stored actor behaves like a new one after a field was renamed" => renamed,
];

/// The type's name.
pub(super) const SECOND: &str = "ConformanceSecond";
/// The first minor version of the protocol with named timers.
const MINOR_WITH_TIMERS: u32 = 1;

/// One actor, whose state is passed from turn to turn as a node would pass it.
struct Journal {
    host: Host,
    state: Option<Payload>,
    turns: u64,
}

impl Journal {
    async fn start(fixture: &Fixture, state: Option<Payload>) -> Result<Self, Failure> {
        let mut host = fixture.host().await?;
        host.session.protocol_minor = MINOR_WITH_TIMERS;
        host.session.handshake().await?;
        Ok(Journal { host, state, turns: 0 })
    }

    async fn run(&mut self, action: &str, argument: &Value) -> Result<TurnResult, Failure> {
        self.turns += 1;
        let id = ActorId { r#type: SECOND.to_owned(), ..actor("j") };
        let run = typed("j", self.state.clone(), [turn(self.turns, action, argument)]);
        self.host.session.run(TurnRun { actor: Some(id), ..run }).await;
        let result = self.host.session.result(self.turns).await?;
        if result.state.is_some() {
            self.state.clone_from(&result.state);
        }
        Ok(result)
    }

    fn stored_json(&self) -> Result<Value, Failure> {
        let data = self.state.as_ref().map(|state| state.data.as_ref()).unwrap_or_default();
        serde_json::from_slice(data).map_err(|error| Failure::of("the stored state", error))
    }

    /// Records three events, which fill the list twice over, and then runs the timer's action.
    async fn check_behavior(&mut self, title: &str) -> Check {
        for name in ["c", "d", "c"] {
            let result = self.run("record", &json!({"name": name})).await?;
            reply(&result)?;
            let workflow = result.workflow.unwrap_or_default();
            let timers = workflow.timers.iter().map(|timer| {
                (timer.name.as_str(), timer.call.as_ref().map(|call| call.action.as_str()))
            });
            same("the timers", Vec::from_iter(timers), vec![("reminder", Some("remind"))])?;
        }
        let result = self.run("remind", &json!({})).await?;
        let expected =
            json!({"title": title, "limit": 2, "counts": {"c": 2, "d": 1}, "reminders": 1});
        let mut summary = expected.clone();
        summary["names"] = json!(["d", "c"]);
        same("the reply of remind", reply(&result)?, summary)?;

        let state = self.stored_json()?;
        for (name, value) in expected.as_object().into_iter().flatten() {
            same(&format!("the stored field {name}"), &state[name], value)?;
        }
        // The new events must not inherit the removed field of the events that they displaced.
        same("the stored events", &state["events"], &json!([{"name": "d"}, {"name": "c"}]))
    }
}

/// Returns a state of the first version, with its title in the field `title_field`.
fn first_version(title_field: &str) -> String {
    let events = json!([{"name": "a", "source": "web"}, {"name": "b", "source": "app"}]);
    json!({title_field: "diary", "note": "removed", "events": events}).to_string()
}

async fn new_actor(fixture: Fixture) -> Check {
    Journal::start(&fixture, None).await?.check_behavior("").await
}

async fn added_and_removed(fixture: Fixture) -> Check {
    let state = stored(1, &first_version("title"));
    let mut journal = Journal::start(&fixture, Some(state)).await?;
    journal.check_behavior("diary").await?;
    // A rollback to the first version needs the removed field.
    same("the removed field", &journal.stored_json()?["note"], &json!("removed"))
}

async fn renamed(fixture: Fixture) -> Check {
    let state = stored(0, &first_version("name"));
    let mut journal = Journal::start(&fixture, Some(state)).await?;
    journal.check_behavior("diary").await?;
    same("the old name of the field", journal.stored_json()?.get("name"), None)
}
