//! Converts a turn to spans: a parent span for the whole turn, with child spans for the wait, the host and the commit.

use callboard_data_plane::insight::{SampledTurn, TurnPhase};
use opentelemetry_proto::tonic::{
    common::v1::any_value::Value,
    trace::v1::{
        Span, Status,
        span::{Event, Link, SpanKind},
        status::StatusCode,
    },
};

use super::{attribute, nanos, text};

/// The W3C flag of a sampled trace.
const SAMPLED: u32 = 1;

pub(super) fn of(SampledTurn { ids, awaited, turn }: SampledTurn) -> Vec<Span> {
    let actor = turn.actor.unwrap_or_default();
    let trace_id = ids.trace.to_be_bytes().to_vec();
    let id = |id: u64| id.to_be_bytes().to_vec();
    let arrived = nanos(turn.arrived_at_micros);
    let started = arrived + turn.wait_micros * 1_000;
    let answered = started + turn.host_micros * 1_000;
    let ended = answered + turn.commit_micros * 1_000;
    let part = |name: &str, part, start_time_unix_nano, end_time_unix_nano| Span {
        trace_id: trace_id.clone(),
        span_id: id(ids.part(part)),
        parent_span_id: id(ids.turn),
        flags: SAMPLED,
        name: name.to_owned(),
        kind: SpanKind::Internal.into(),
        start_time_unix_nano,
        end_time_unix_nano,
        ..Span::default()
    };
    let mut turn_span = Span {
        span_id: id(ids.turn),
        parent_span_id: ids.parent.map(id).unwrap_or_default(),
        kind: if awaited { SpanKind::Server } else { SpanKind::Consumer }.into(),
        attributes: vec![
            text("callboard.system", &actor.system),
            text("callboard.actor.type", &actor.r#type),
            text("callboard.actor.key", &actor.key),
            text("callboard.action", &turn.action),
            text("callboard.request_id", &turn.request_id),
            attribute("callboard.attempt", Value::IntValue(turn.attempt.into())),
        ],
        ..part(&format!("{}/{}", actor.r#type, turn.action), TurnPhase::Wait, arrived, ended)
    };
    if let Some(parent) = ids.parent.filter(|_| !awaited) {
        let trace_id = trace_id.clone();
        let span_id = id(parent);
        turn_span.links.push(Link { trace_id, span_id, flags: SAMPLED, ..Link::default() });
    }
    let mut host =
        Span { kind: SpanKind::Client.into(), ..part("host", TurnPhase::Host, started, answered) };
    if let Some(ran) = turn.host {
        host.attributes = vec![
            text("callboard.host.instance_id", &ran.instance_id),
            text("callboard.host.sdk", &ran.sdk),
            text("callboard.host.version", &ran.version),
        ];
    }
    if let Some(error) = turn.error {
        turn_span.attributes.push(text("error.type", &error.reason));
        let mut attributes =
            vec![text("exception.type", &error.reason), text("exception.message", &error.message)];
        if !turn.stack_trace.is_empty() {
            attributes.push(text("exception.stacktrace", &turn.stack_trace));
        }
        let name = "exception".to_owned();
        host.events.push(Event { time_unix_nano: answered, name, attributes, ..Event::default() });
        turn_span.status = Some(Status { message: error.message, code: StatusCode::Error.into() });
        host.status.clone_from(&turn_span.status);
    }
    let commit = (ended > answered).then(|| part("commit", TurnPhase::Commit, answered, ended));
    [turn_span, part("wait", TurnPhase::Wait, arrived, started), host]
        .into_iter()
        .chain(commit)
        .collect()
}
