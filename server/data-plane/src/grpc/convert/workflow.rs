//! Validates the workflow in a host's turn result and generates its request ids.

use callboard_proto::{
    host::v1::{self as pb_host, workflow::Next},
    types::v1 as pb,
};
use callboard_types::{ActorId, CallError, ErrorKind, Millis, limits, settings::check_channel};

use super::{check_metadata, check_not_internal, check_size, payload_from_proto};
use crate::{
    activation::{
        log::encode_entries,
        machine::TIMER_ENTRY,
        workflow::{
            BroadcastOutput, NextCall, SideEffect, TimerChange, Workflow, invalid_side_effects,
        },
    },
    call::generate_id,
};

/// Converts the workflow of a turn. Returns `None` if it has no side effects.
///
/// # Errors
/// Returns `InvalidHostAnswer` if the workflow is invalid. The turn fails with that error.
pub(super) fn workflow(
    mut from: pb_host::Workflow,
    now: Millis,
) -> Option<Result<Box<Workflow>, CallError>> {
    let empty = from.effects.is_empty() && from.broadcasts.is_empty() && from.next.is_none();
    let empty = empty && from.timers.is_empty() && from.log.is_empty();
    if empty && !from.checkpoint && !from.deactivate && !from.delete {
        return None;
    }
    let log =
        encode_entries(from.log.drain(..).map(|entry| payload_from_proto(Some(entry))).collect());
    let flow = checked(from, now).map_err(invalid_side_effects);
    Some(flow.and_then(|flow| Ok(Box::new(Workflow { log: log?, ..flow }))))
}

fn checked(from: pb_host::Workflow, now: Millis) -> Result<Workflow, CallError> {
    if from.effects.len() + from.broadcasts.len() + from.timers.len() > limits::TURN_OUTPUTS_MAX {
        let text = "too many effects, broadcasts and timer changes in one turn";
        let error = CallError::new(ErrorKind::InvalidHostAnswer, text);
        return Err(error.with("limit", limits::TURN_OUTPUTS_MAX));
    }
    let next = match from.next {
        None => None,
        Some(Next::Pipe(next)) => Some(next_call(next, false, now)?),
        Some(Next::Forward(next)) => Some(next_call(next, true, now)?),
    };
    Ok(Workflow {
        effects: from
            .effects
            .into_iter()
            .map(|mut from| effect(target(from.target.take())?, from, now))
            .collect::<Result<_, _>>()?,
        broadcasts: from
            .broadcasts
            .into_iter()
            .map(|from| broadcast(from, now))
            .collect::<Result<_, _>>()?,
        timers: from.timers.into_iter().map(|from| timer(from, now)).collect::<Result<_, _>>()?,
        next,
        log: Vec::new(),
        checkpoint: from.checkpoint,
        deactivate: from.deactivate,
        delete: from.delete,
    })
}

fn timer(from: pb_host::TimerChange, now: Millis) -> Result<TimerChange, CallError> {
    let pb_host::TimerChange { name, call } = from;
    if !(1..=limits::NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
        return Err(invalid("a timer's name must have 1 to 128 bytes and no control characters"));
    }
    // The activation replaces this placeholder with its own actor.
    let placeholder = || ActorId { system: "".into(), actor_type: "".into(), key: "".into() };
    let call = call.map(|mut call| {
        call.metadata.insert(TIMER_ENTRY.to_owned(), name.clone());
        effect(placeholder(), call, now)
    });
    Ok(TimerChange { call: call.transpose()?, name })
}

fn effect(target: ActorId, from: pb_host::Effect, now: Millis) -> Result<SideEffect, CallError> {
    if from.delay_ms > 0 && from.due_at_ms != 0 {
        return Err(invalid("an effect may have a delay or a due time, but not both"));
    }
    let delay_ms = i64::try_from(from.delay_ms).ok().filter(|delay| *delay <= DELAY_MAX_MS);
    if delay_ms.is_none() || !(0..=Millis::LAST.0).contains(&from.due_at_ms) {
        return Err(invalid(
            "an effect's delay or due time is out of range: the delay may be at most 100 years, and \
            the due time must be in the years 1970 to 9999",
        ));
    }
    check_action(&from.action)?;
    check_size(from.payload.as_ref().map_or(0, |payload| payload.data.len()))?;
    check_metadata(&from.metadata)?;
    Ok(SideEffect {
        target,
        action: from.action,
        argument: payload_from_proto(from.payload),
        delay_ms: from.delay_ms,
        due_at: Millis(from.due_at_ms),
        metadata: from.metadata,
        request_id: generate_id(now),
    })
}

/// The maximum delay: a hundred years.
const DELAY_MAX_MS: i64 = 100 * 366 * 24 * 3_600 * 1_000;

fn broadcast(from: pb_host::Broadcast, now: Millis) -> Result<BroadcastOutput, CallError> {
    check_channel(&from.channel)?;
    check_size(from.payload.as_ref().map_or(0, |payload| payload.data.len()))?;
    check_metadata(&from.metadata)?;
    Ok(BroadcastOutput {
        channel: from.channel,
        payload: payload_from_proto(from.payload),
        metadata: from.metadata,
        id: generate_id(now),
    })
}

fn next_call(from: pb_host::NextCall, forwards: bool, now: Millis) -> Result<NextCall, CallError> {
    check_action(&from.action)?;
    let target = target(from.target)?;
    Ok(NextCall { target, action: from.action, forwards, request_id: generate_id(now) })
}

fn target(from: Option<pb::ActorId>) -> Result<ActorId, CallError> {
    super::target(&from.ok_or_else(|| invalid("a side effect has no target actor"))?)
}

/// Validates the name of an action that a user calls.
///
/// # Errors
/// Returns `InvalidArgument` if the name is empty, too long or reserved, or contains control characters.
pub fn check_action(action: &str) -> Result<(), CallError> {
    let fits = (1..=limits::ACTION_BYTES_MAX).contains(&action.len());
    if !fits || action.chars().any(char::is_control) {
        return Err(invalid("an action's name must have 1 to 128 bytes and no control characters"));
    }
    check_not_internal(action)
}

fn invalid(text: &str) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(1_790_000_000_123);

    fn effect_to(actor_type: &str, action: &str) -> pb_host::Effect {
        let target =
            pb::ActorId { r#type: actor_type.into(), key: "a".into(), ..Default::default() };
        pb_host::Effect { target: Some(target), action: action.into(), ..Default::default() }
    }

    fn convert(from: pb_host::Workflow) -> Result<Box<Workflow>, CallError> {
        workflow(from, NOW).expect("the workflow has side effects")
    }

    #[test]
    fn workflow_with_only_a_deletion_is_not_empty() {
        let alone = pb_host::Workflow { delete: true, ..Default::default() };
        assert!(convert(alone).expect("valid").delete);
    }

    #[test]
    fn an_output_that_breaks_a_rule_makes_the_whole_answer_invalid() {
        let effect = || effect_to("Counter", "add");
        let broken = [
            pb_host::Effect { target: None, ..effect() },
            pb_host::Effect { delay_ms: 5, due_at_ms: 5, ..effect() },
            pb_host::Effect { due_at_ms: -1, ..effect() },
            effect_to("Counter", ""),
            effect_to("Counter", "$delete"),
            effect_to("no good\0name", "add"),
        ];
        for bad in broken {
            let effects = vec![effect(), bad.clone()];
            let error = convert(pb_host::Workflow { effects, ..Default::default() });
            assert_eq!(error.expect_err("refused").kind, ErrorKind::InvalidHostAnswer, "{bad:?}");
        }
        let many = vec![effect(); limits::TURN_OUTPUTS_MAX + 1];
        let error = convert(pb_host::Workflow { effects: many, ..Default::default() });
        assert_eq!(error.expect_err("too many").metadata["limit"], "1024");
        let channel = pb_host::Broadcast { channel: String::new(), ..Default::default() };
        let broadcast = pb_host::Workflow { broadcasts: vec![channel], ..Default::default() };
        assert!(convert(broadcast).is_err());
    }

    #[test]
    fn every_output_has_an_id_of_its_own() {
        let effects = vec![effect_to("Counter", "add"); 3];
        let flow = convert(pb_host::Workflow { effects, ..Default::default() }).expect("fits");
        let ids: std::collections::BTreeSet<_> =
            flow.effects.iter().map(|effect| effect.request_id.as_str()).collect();
        assert_eq!(ids.len(), 3);
        assert!(flow.effects[0].target.system.is_empty(), "an empty system means the actor's own");
        assert_eq!(crate::call::id_timestamp(&flow.effects[0].request_id), NOW);
    }

    #[test]
    fn turn_without_side_effects_has_no_workflow() {
        assert!(workflow(pb_host::Workflow::default(), NOW).is_none());
    }
}
