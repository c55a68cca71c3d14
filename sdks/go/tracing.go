package callboard

import (
	"context"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"callboard.invalid/callboard/pb/hostv1"
)

const (
	tracerName       = "callboard"
	traceparentEntry = "traceparent"
	tracestateEntry  = "tracestate"
)

// InSpan makes the span in ctx the parent of a call or message from an action. The default is the action's own span.
func InSpan(ctx context.Context) Option {
	return Option{"Metadata", func(o *options) { o.addTraceContext(ctx) }}
}

// addTraceContext adds the span in ctx to the metadata, unless the caller has set a traceparent. The format is always
// W3C's, whatever the program's propagator is, because the nodes read it. It reports whether it added the span.
func (o *options) addTraceContext(ctx context.Context) bool {
	if o.metadata[traceparentEntry] == "" && trace.SpanContextFromContext(ctx).IsValid() {
		put(&o.metadata, traceparentEntry, "")
		propagation.TraceContext{}.Inject(ctx, propagation.MapCarrier(o.metadata))
		o.traced = true
	}
	return o.traced
}

// propagateTrace adds the action's span to a call or message from the turn. Without a span, it passes on the entries
// that the turn received.
func (t *turn) propagateTrace(o *options) {
	if o.addTraceContext(t) {
		return
	}
	for _, entry := range []string{traceparentEntry, tracestateEntry} {
		if inherited := t.frame.Metadata[entry]; inherited != "" && o.metadata[entry] == "" {
			put(&o.metadata, entry, inherited)
		}
	}
}

// startSpan makes a span for the action the active span of the turn's context. It requires t.mu.
func (t *turn) startSpan() {
	parent := t.Context
	if trace.SpanContextFromContext(parent).IsValid() { // the span around Host.Run is not the parent of its turns
		parent = trace.ContextWithSpanContext(parent, trace.SpanContext{})
	}
	parent = propagation.TraceContext{}.Extract(parent, propagation.MapCarrier(t.frame.Metadata))
	self := t.Self()
	t.Context, t.span = t.executor.registry.tracer.Start(parent, self.Type+"/"+t.frame.Action, serverSpan, trace.WithAttributes(
		attribute.String("callboard.system", self.System),
		attribute.String("callboard.actor.type", self.Type),
		attribute.String("callboard.actor.key", self.Key),
		attribute.String("callboard.action", t.frame.Action),
		attribute.String("callboard.request_id", t.frame.RequestId),
		attribute.Int("callboard.attempt", t.Attempt()),
	))
}

var serverSpan = trace.WithSpanKind(trace.SpanKindServer)

// newTracer returns a tracer that also follows a global provider that the program sets later.
func newTracer() trace.Tracer {
	return otel.Tracer(tracerName, trace.WithInstrumentationVersion(Version))
}

// recordCrash adds an undeclared error or a panic to the span. It requires t.mu.
func (t *turn) recordCrash(err error, result *hostv1.TurnResult) {
	if t.span == nil || !t.span.IsRecording() || !result.GetError().GetCrashed() {
		return
	}
	defer func() { _ = recover() }() // the Error method may panic, such as that of a nil pointer
	var details []attribute.KeyValue
	if result.StackTrace != "" {
		details = append(details, attribute.String("exception.stacktrace", result.StackTrace))
	}
	t.span.RecordError(err, trace.WithAttributes(details...))
}

// endSpan records the turn's result. It requires t.mu.
func (t *turn) endSpan(result *hostv1.TurnResult) {
	if t.span == nil {
		return
	}
	if failure := result.GetError(); failure != nil {
		t.span.SetAttributes(attribute.String("error.type", failure.Reason))
		t.span.SetStatus(codes.Error, failure.Message)
	} else if result.GetCancelled() != nil {
		t.span.SetAttributes(attribute.String("error.type", "CANCELLED"))
		t.span.SetStatus(codes.Error, "the turn was cancelled")
	}
	t.span.End()
	t.span = nil
}
