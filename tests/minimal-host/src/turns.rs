//! The input and output of an action, and the execution of consecutive turns.

use std::collections::HashMap;

use bytes::Bytes;
use callboard_proto::{
    host::v1::{
        Cancelled, Turn, TurnResult, TurnRun, Workflow, turn_result::Outcome, turn_run::State,
    },
    types::v1::{
        ActionDefinition, ActorId, ActorTypeDefinition, CallError, Durability, Kind, Payload,
    },
};

use crate::streams::StreamingTurn;

/// The information that an action receives in addition to its turn.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// The actor that the turn belongs to.
    pub actor: &'a ActorId,
    /// The epoch of the actor's shard.
    pub epoch: u64,
    /// The state after the previous turn, or `None` if the actor has no state yet.
    pub state: Option<&'a Payload>,
}

/// The output of a turn.
#[derive(Debug, Clone, PartialEq)]
pub struct Done {
    /// The reply or the error.
    pub outcome: Outcome,
    /// The state, if it changed.
    pub state: Option<Payload>,
    /// The turn's side effects.
    pub workflow: Option<Workflow>,
    /// The messages of a streaming action. They are sent before the outcome.
    pub messages: Vec<Payload>,
    /// Reply metadata. It is sent with the first message, or with the outcome if there are no messages.
    pub metadata: HashMap<String, String>,
}

impl Done {
    /// Creates an output that contains only a reply.
    #[must_use]
    pub fn reply(reply: Payload) -> Self {
        Self {
            outcome: Outcome::Reply(reply),
            state: None,
            workflow: None,
            messages: Vec::new(),
            metadata: HashMap::new(),
        }
    }

    /// Creates an output that contains only the messages of a streaming action.
    #[must_use]
    pub fn stream(messages: impl IntoIterator<Item = Payload>) -> Self {
        Self { messages: messages.into_iter().collect(), ..Self::reply(Payload::default()) }
    }

    /// Creates an output that contains only an error.
    #[must_use]
    pub fn error(error: CallError) -> Self {
        Self { outcome: Outcome::Error(error), ..Self::reply(Payload::default()) }
    }
}

/// Executes a run, which is a batch of consecutive turns of one actor. Each turn starts from the state that the
/// previous turn left, and its result is passed to the callback `result`.
///
/// A streaming turn is always the only turn in its run. The function returns such a turn, with its messages and result,
/// and does not call `result` for it.
pub(crate) fn run(
    run: TurnRun,
    act: &impl Fn(Turn, Context<'_>) -> Done,
    mut result: impl FnMut(TurnResult),
) -> Option<StreamingTurn> {
    let actor = run.actor.unwrap_or_default();
    let epoch = run.epoch;
    let mut state = match run.state {
        Some(State::StateFull(state)) => Some(state),
        // Nodes send state tokens only to hosts that cache state, and this host does not.
        Some(State::StateToken(_)) | None => None,
    };
    let mut turns = run.turns.into_iter();
    let mut has_succeeded = true;
    while let Some(turn) = turns.next() {
        let turn_id = turn.turn_id;
        // These actions never wait, so the time limit of a conditional turn is not checked.
        if turn.start_within_ms > 0 && !has_succeeded {
            let outcome = Some(Outcome::Cancelled(Cancelled {}));
            result(TurnResult { turn_id, outcome, ..TurnResult::default() });
            continue;
        }
        let window = turn.window_bytes;
        let done = act(turn, Context { actor: &actor, epoch, state: state.as_ref() });
        has_succeeded = matches!(done.outcome, Outcome::Reply(_))
            && !done.workflow.as_ref().is_some_and(|it| it.delete);
        if done.state.is_some() && turns.len() > 0 {
            state.clone_from(&done.state);
        }
        let ended = TurnResult {
            turn_id,
            outcome: Some(done.outcome),
            state: done.state,
            tags: None,
            workflow: done.workflow,
            reply_metadata: done.metadata,
            stack_trace: String::new(),
        };
        if window > 0 {
            return Some(StreamingTurn::new(done.messages, window, ended));
        }
        result(ended);
    }
    None
}

/// Returns the definition of an actor type with the given actions.
///
/// Suffixes on an action's name set its flags: `?` for read-only, `*` for streaming, and `*?` for both.
#[must_use]
pub fn definition(name: &str, durability: Durability, actions: &[&str]) -> ActorTypeDefinition {
    let actions = actions.iter().map(|action| ActionDefinition {
        name: action.trim_end_matches(['*', '?']).to_owned(),
        streaming: action.contains('*'),
        read_only: action.ends_with('?'),
        ..ActionDefinition::default()
    });
    ActorTypeDefinition {
        name: name.to_owned(),
        kind: Kind::Unnamed.into(),
        durability: durability.into(),
        actions: actions.collect(),
        ..ActorTypeDefinition::default()
    }
}

/// Wraps JSON text in a payload.
#[must_use]
pub fn json(text: &str) -> Payload {
    Payload {
        content_type: "application/json".to_owned(),
        type_url: String::new(),
        data: Bytes::copy_from_slice(text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_turn_builds_on_the_one_before_and_an_error_changes_nothing() {
        let append = |turn: Turn, context: Context<'_>| {
            let Some(payload) = turn.payload else { return Done::error(CallError::default()) };
            let before = context.state.map_or(&[][..], |state| &state.data);
            let after = Payload { data: [before, &payload.data].concat().into(), ..payload };
            Done { state: Some(after.clone()), ..Done::reply(after) }
        };
        let turn = |turn_id, text: &'static str| Turn {
            turn_id,
            payload: (!text.is_empty()).then(|| json(text)),
            ..Turn::default()
        };
        let turns = vec![turn(1, "b"), turn(2, ""), turn(3, "c")];
        let state = Some(State::StateFull(json("a")));
        let mut results = Vec::new();
        run(TurnRun { state, turns, ..TurnRun::default() }, &append, |one| results.push(one));
        let states: Vec<_> = results.iter().map(|one| (one.turn_id, one.state.clone())).collect();
        assert_eq!(states, [(1, Some(json("ab"))), (2, None), (3, Some(json("abc")))]);
    }
}
