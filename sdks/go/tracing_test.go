package callboard_test

import (
	"context"
	"errors"
	"testing"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	grpccodes "google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

func recordSpans(t *testing.T) *tracetest.InMemoryExporter {
	exporter := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)))
	t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })
	return exporter
}

func attributes(span tracetest.SpanStub) map[string]string {
	all := map[string]string{}
	for _, entry := range span.Attributes {
		all[string(entry.Key)] = entry.Value.String()
	}
	return all
}

// spansByKey stops the host, which ends all of its spans. It returns them by their actor's key.
func spansByKey(node *callboardtest.Node, exporter *tracetest.InMemoryExporter) map[string]tracetest.SpanStub {
	node.Settle()
	node.Deploy()
	spans := map[string]tracetest.SpanStub{}
	for _, span := range exporter.GetSpans() {
		spans[attributes(span)["callboard.actor.key"]] = span
	}
	return spans
}

func TestSpansFollowCallsAndSideEffects(t *testing.T) {
	exporter := recordSpans(t)
	tracer := otel.Tracer("test")
	listener := &callboard.Type[none]{Name: "Listener", Kind: callboard.Named, Actions: []callboard.Handler[none]{
		callboard.Handle(callboard.NewAction[int, none]("Listener", "receive"),
			func(*callboard.Context[none], int) (none, error) { return none{}, nil }),
	}, Subscriptions: []callboard.Subscription{{Channel: "news"}}}
	node := callboardtest.Start(t, listener, journalType(func(ctx *journalContext, _ string) (string, error) {
		inner, span := tracer.Start(ctx, "own")
		defer span.End()
		record.Tell(ctx, "told", 1)
		record.Tell(ctx, "within", 1, callboard.InSpan(inner))
		ctx.Broadcast("news", 1)
		_, err := record.Ask(ctx, "asked", 1)
		return "", err
	}))
	ctx, root := tracer.Start(context.Background(), "request")
	_, err := probe.Call(ctx, node.Client, "k", "", callboard.IdempotencyKey("order-17"))
	ok(t, err)
	const explicit = "4bf92f3577b34da6a3ce929d0e0e4736"
	_, err = record.Call(ctx, node.Client, "explicit", 1, callboard.Metadata("traceparent", "00-"+explicit+"-00f067aa0ba902b7-01"))
	ok(t, err)
	_, err = record.Call(t.Context(), node.Client, "untraced", 1)
	ok(t, err)

	spans := spansByKey(node, exporter)
	turn, own := spans["k"], spans[""]
	equal(t, []any{turn.Name, turn.SpanKind, turn.Status.Code}, []any{"Journal/probe", trace.SpanKindServer, codes.Unset})
	equal(t, attributes(turn), map[string]string{
		"callboard.system": "default", "callboard.actor.type": "Journal", "callboard.actor.key": "k",
		"callboard.action": "probe", "callboard.request_id": "order-17", "callboard.attempt": "1",
	})
	for key, parent := range map[string]trace.SpanContext{
		"k": root.SpanContext(), "": turn.SpanContext, "told": turn.SpanContext, "asked": turn.SpanContext,
		"Listener": turn.SpanContext, "within": own.SpanContext,
	} {
		if got := spans[key].Parent; got.SpanID() != parent.SpanID() || got.TraceID() != root.SpanContext().TraceID() {
			t.Errorf("the span of %q has the parent %v", key, got.SpanID())
		}
	}
	equal(t, spans["explicit"].SpanContext.TraceID().String(), explicit)
	equal(t, []bool{spans["untraced"].SpanContext.IsValid(), spans["untraced"].Parent.IsValid()}, []bool{true, false})
}

func TestTheSpanOfAFailedTurnHasItsReason(t *testing.T) {
	exporter := recordSpans(t)
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, _ string) (string, error) {
		switch ctx.Key() {
		case "declared":
			return "", callboard.Errorf(grpccodes.Aborted, "SOLD_OUT", "none is left")
		case "panic":
			panic("boom")
		}
		return "", errors.New("boom")
	}))
	want := map[string][]any{"declared": {"SOLD_OUT", 0}, "panic": {"ACTION_ERROR", 1}, "error": {"ACTION_ERROR", 1}}
	for key := range want {
		_, err := probe.Call(t.Context(), node.Client, key, "")
		equal(t, callboard.Reason(err), want[key][0].(string))
	}
	spans := spansByKey(node, exporter)
	for key, want := range want {
		equal(t, spans[key].Status.Code, codes.Error)
		equal(t, []any{attributes(spans[key])["error.type"], len(spans[key].Events)}, want)
	}
}
