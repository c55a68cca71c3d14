//! Runs turns in OpenTelemetry spans, and propagates the active span. It uses the program's global tracer provider.
//!
//! The metadata always has W3C's format, whatever the program's propagator is, because the nodes read it.

use callboard_proto::host::v1::{StepReport, TurnResult, step_report, turn_result::Outcome};
use opentelemetry::{
    Context, InstrumentationScope, KeyValue, global,
    trace::{
        FutureExt, SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceId,
        Tracer,
    },
};

use crate::{Metadata, raw::TurnHandle};

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";

/// Adds the active span to the metadata of a call or message, unless the caller has set a `traceparent`.
pub(crate) fn propagate(metadata: &mut Metadata) {
    let active = Context::map_current(|current| current.span().span_context().clone());
    if !active.is_valid() || metadata.contains_key(TRACEPARENT) {
        return;
    }
    let parent =
        format!("00-{}-{}-{:02x}", active.trace_id(), active.span_id(), active.trace_flags());
    metadata.insert(TRACEPARENT.to_owned(), parent);
    let state = active.trace_state().header();
    if !state.is_empty() {
        metadata.entry(TRACESTATE.to_owned()).or_insert(state);
    }
}

/// Runs a turn in its span.
pub(crate) async fn in_span(
    turn: &TurnHandle,
    run: impl Future<Output = TurnResult>,
) -> TurnResult {
    let context = start(turn);
    let result = run.with_context(context.clone()).await;
    // A suspension is not a failure.
    if turn.turn().execution.is_some() && matches!(result.outcome, Some(Outcome::Cancelled(_))) {
        context.span().end();
    } else {
        end(&context, &result);
    }
    result
}

/// Runs an attempt of a workflow's step in a span under the execution's span.
pub(crate) async fn in_step_span(
    name: &str,
    number: u32,
    attempt: impl Future<Output = StepReport>,
) -> StepReport {
    let context = Context::current_with_span(tracer().start(format!("step {name}")));
    context.span().set_attribute(KeyValue::new("callboard.attempt", i64::from(number)));
    let report = attempt.with_context(context.clone()).await;
    if let Some(step_report::Outcome::Error(error)) = &report.outcome {
        context.span().set_status(Status::error(error.message.clone()));
    }
    context.span().end();
    report
}

fn tracer() -> global::BoxedTracer {
    let scope = InstrumentationScope::builder("callboard").with_version(env!("CARGO_PKG_VERSION"));
    global::tracer_with_scope(scope.build())
}

fn start(handle: &TurnHandle) -> Context {
    let actor = handle.actor();
    let turn = handle.turn();
    let parent = remote_parent(&turn.metadata).unwrap_or_else(SpanContext::empty_context);
    let parent = match parent.is_valid() {
        true => Context::new().with_remote_span_context(parent),
        false => Context::new(),
    };
    let tracer = tracer();
    let span = tracer
        .span_builder(format!("{}/{}", actor.r#type, turn.action))
        .with_kind(SpanKind::Server)
        .with_attributes([
            KeyValue::new("callboard.system", actor.system.clone()),
            KeyValue::new("callboard.actor.type", actor.r#type.clone()),
            KeyValue::new("callboard.actor.key", actor.key.clone()),
            KeyValue::new("callboard.action", turn.action.clone()),
            KeyValue::new("callboard.request_id", turn.request_id.clone()),
            KeyValue::new("callboard.attempt", i64::from(turn.attempt)),
        ])
        .start_with_context(&tracer, &parent);
    parent.with_span(span)
}

fn remote_parent(metadata: &Metadata) -> Option<SpanContext> {
    let mut parts = metadata.get(TRACEPARENT)?.split('-');
    let mut next = |length| parts.next().filter(|part| part.len() == length);
    next(2).filter(|version| *version != "ff")?;
    let trace = TraceId::from_hex(next(32)?).ok()?;
    let span = SpanId::from_hex(next(16)?).ok()?;
    let flags = TraceFlags::new(u8::from_str_radix(next(2)?, 16).ok()?);
    let state = metadata.get(TRACESTATE).and_then(|text| text.parse().ok()).unwrap_or_default();
    Some(SpanContext::new(trace, span, flags, true, state))
}

fn end(context: &Context, result: &TurnResult) {
    let span = context.span();
    let fail = |reason: &str, message: &str| {
        span.set_attribute(KeyValue::new("error.type", reason.to_owned()));
        span.set_status(Status::error(message.to_owned()));
    };
    match &result.outcome {
        Some(Outcome::Error(error)) => {
            fail(&error.reason, &error.message);
            if error.crashed {
                let details = vec![
                    KeyValue::new("exception.message", error.message.clone()),
                    KeyValue::new("exception.stacktrace", result.stack_trace.clone()),
                ];
                span.add_event("exception", details);
            }
        }
        Some(Outcome::Cancelled(_)) => fail("CANCELLED", "the turn was cancelled"),
        _ => {}
    }
    span.end();
}
