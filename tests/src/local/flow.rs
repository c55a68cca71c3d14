//! A scripted host whose actions trigger side effects on other actors.
//!
//! The argument controls each action:
//!
//! - `note` appends the argument to the state, and replies with the state.
//! - `tell` with `TYPE/KEY/from..to` sends one `note` per number to that actor. With `TYPE/KEY/[DELAY+]ACTION`, it
//!   sends one call to that action.
//! - `pipe` and `forward` pass the call to the next actor.

use callboard_proto::{
    host::v1::{Effect, NextCall, Turn, Workflow, workflow},
    types::v1::{ActorId, Durability},
};

use super::{
    Definition, ScriptedHost,
    caller::{actor, json},
    host::definition,
};

/// Returns the definition of a type with this module's actions.
#[must_use]
pub fn workflow_type(name: &str, durability: Durability) -> Definition {
    definition(name, durability, &["note", "tell", "pipe", "forward", "read?"])
}

/// Builds an effect that calls `note` on the target.
#[must_use]
pub fn note(target: ActorId, what: &str) -> Effect {
    Effect {
        target: Some(target),
        action: "note".to_owned(),
        payload: Some(json(what)),
        ..Effect::default()
    }
}

fn target(text: &str) -> (ActorId, String) {
    let parts: Vec<&str> = text.split('/').collect();
    let [actor_type, key, rest] = parts[..] else { panic!("expected TYPE/KEY/REST: {text}") };
    (actor(actor_type, key), rest.to_owned())
}

/// Runs a turn, and returns its reply, new state and workflow.
#[must_use]
pub fn act(turn: &Turn, state: Option<String>) -> (String, Option<String>, Option<Workflow>) {
    let argument = turn.payload.as_ref().map(|payload| payload.data.clone()).unwrap_or_default();
    let argument = String::from_utf8_lossy(&argument).into_owned();
    let before = state.unwrap_or_default();
    match turn.action.as_str() {
        "tell" => {
            let (target, rest) = target(&argument);
            let effects = match rest.split_once("..") {
                Some((from, to)) => {
                    let number = |text: &str| text.parse::<u64>().expect("a number");
                    let numbers = number(from)..number(to);
                    numbers.map(|number| note(target.clone(), &number.to_string())).collect()
                }
                None => {
                    let (delay, action) = rest.split_once('+').unwrap_or(("0", &rest));
                    let delay_ms = delay.parse().expect("milliseconds");
                    vec![Effect { action: action.to_owned(), delay_ms, ..note(target, "told") }]
                }
            };
            let flow = Workflow { effects, ..Workflow::default() };
            ("told".to_owned(), Some(format!("{before}told,")), Some(flow))
        }
        "pipe" | "forward" => {
            // The argument lists the remaining actors of the chain, each as TYPE/KEY/ACTION.
            let (next, rest) = argument.split_once(' ').unwrap_or((&argument, "end"));
            let (target, action) = target(next);
            let next = NextCall { target: Some(target), action };
            let next = match turn.action.as_str() {
                "pipe" => workflow::Next::Pipe(next),
                _ => workflow::Next::Forward(next),
            };
            let flow = Workflow { next: Some(next), ..Workflow::default() };
            (rest.to_owned(), Some(format!("{before}passed,")), Some(flow))
        }
        "read" => (before, None, None),
        _ => {
            let state = format!("{before}{argument},");
            (state.clone(), Some(state), None)
        }
    }
}

/// Runs every turn with [`act`] until the session ends.
pub fn serve_workflows(host: ScriptedHost) {
    host.serve(act);
}
