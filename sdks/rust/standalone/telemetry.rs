//! Tests the feature `opentelemetry` with the real OpenTelemetry SDK, and with spans from `tracing`.

use std::collections::HashMap;

use callboard::{
    ActionResult, ActorType, Call, Code, Context, Deliver, Error, Host, Message, testing::TestNode,
};
use opentelemetry::{
    global,
    trace::{SpanId, SpanKind, Status, TracerProvider},
};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing::{Instrument, info_span};
use tracing_subscriber::{Layer, filter::Targets, layer::SubscriberExt, util::SubscriberInitExt};

fn to(key: &str, action: &str) -> Call<()> {
    Call::json("Traced", key, action, &())
}

async fn fan_out(ctx: &mut Context<()>, (): ()) -> ActionResult {
    ctx.tell(to("told", "rest"));
    ctx.broadcast(Message::json("news", &0));
    info_span!("telling").in_scope(|| ctx.tell(to("within", "rest")));
    Ok(ctx.call(to("asked", "rest")).instrument(info_span!("asking")).await?)
}

async fn rest(ctx: &mut Context<()>, _: serde_json::Value) -> ActionResult {
    match ctx.key() {
        "declared" => Err(Error::new(Code::Aborted, "SOLD_OUT", "none is left").into()),
        "crashed" => Err("boom".into()),
        _ => Ok(()),
    }
}

fn attribute(span: &SpanData, name: &str) -> Option<String> {
    span.attributes.iter().find(|it| it.key.as_str() == name).map(|it| it.value.to_string())
}

#[tokio::test]
async fn spans_follow_calls_and_side_effects_and_record_failures() -> callboard::Result<()> {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let own_spans = Targets::new().with_target(module_path!(), tracing::Level::INFO);
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
    tracing_subscriber::registry().with(layer.with_filter(own_spans)).init();
    global::set_tracer_provider(provider);

    let traced = ActorType::json("Traced").action("fan_out", fan_out).action("rest", rest);
    let listener = ActorType::json("Listener").named().action("rest", rest);
    let listener = listener.subscribe("news", "rest", Deliver::Every);
    let node = TestNode::start(Host::builder().actor(traced).actor(listener)).await?;
    let client = node.client();
    let explicit = "4bf92f3577b34da6a3ce929d0e0e4736";
    let calls = async {
        client.call(to("first", "fan_out").idempotency_key("order-17")).await?;
        let parent = format!("00-{explicit}-00f067aa0ba902b7-01");
        client.call(to("explicit", "rest").metadata("traceparent", parent)).await
    };
    calls.instrument(info_span!("request")).await?;
    client.call(to("declared", "rest")).await.unwrap_err();
    client.call(to("crashed", "rest")).await.unwrap_err();
    node.settle().await?;

    let name =
        |span: &SpanData| attribute(span, "callboard.actor.key").unwrap_or(span.name.to_string());
    let finished = exporter.get_finished_spans().unwrap();
    let spans: HashMap<_, _> = finished.iter().map(|span| (name(span), span)).collect();
    let first = spans["first"];
    assert_eq!((&*first.name, &first.span_kind), ("Traced/fan_out", &SpanKind::Server));
    let names = ["system", "actor.type", "action", "request_id", "attempt"];
    let values = names.map(|name| attribute(first, &format!("callboard.{name}")).unwrap());
    assert_eq!(values, ["default", "Traced", "fan_out", "order-17", "1"]);
    for (child, parent) in [
        ("first", "request"),
        ("told", "first"),
        ("Listener", "first"),
        ("telling", "first"),
        ("within", "telling"),
        ("asking", "first"),
        ("asked", "asking"),
    ] {
        assert_eq!(spans[child].parent_span_id, spans[parent].span_context.span_id(), "{child}");
        assert_eq!(spans[child].span_context.trace_id(), first.span_context.trace_id(), "{child}");
    }
    assert_eq!(spans["explicit"].span_context.trace_id().to_string(), explicit);
    for (key, reason, exceptions) in [("declared", "SOLD_OUT", 0), ("crashed", "ACTION_ERROR", 1)] {
        let span = spans[key];
        assert!(matches!(span.status, Status::Error { .. }));
        assert_eq!(span.parent_span_id, SpanId::INVALID);
        assert_eq!(attribute(span, "error.type").as_deref(), Some(reason));
        assert_eq!(span.events.len(), exceptions);
    }
    Ok(())
}
