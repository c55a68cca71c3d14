/**
 * Integrates with the program's OpenTelemetry setup, if it has one.
 *
 * This module imports nothing from OpenTelemetry. Every copy of API 1.x stores its registrations under one global
 * symbol. Reading that symbol works in bundles, under CommonJS, and when the SDK is linked by path.
 */
import type { Context, ContextManager, Span, SpanContext, TextMapPropagator, TracerProvider } from "@opentelemetry/api";

import type { TurnCompletion, TurnSpec } from "./turn/execution.js";
import { SDK_NAME, SDK_VERSION } from "./version.js";

type Metadata = Readonly<Record<string, string>>;

interface Registered {
  readonly trace?: TracerProvider;
  readonly context?: ContextManager;
  readonly propagation?: TextMapPropagator;
}

/** The span of a turn. */
export interface TurnSpan {
  /** Runs the action with the span as the active one. */
  around<T>(action: () => T): T;
  /** Returns the trace context for outgoing calls. Uses the active span, or the turn's span if none is active. */
  entries(): Metadata | undefined;
  /** Ends the span. Call it once. `end` is undefined if the host lost its session during the turn. */
  end(end: TurnCompletion | undefined, thrown?: unknown): void;
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const KIND_SERVER = 1;
const STATUS_ERROR = 2;
const TRACEPARENT = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/;

function registered(): Registered | undefined {
  return (globalThis as { [API]?: Registered })[API];
}

/** Adds the active trace context to a call's metadata, unless the metadata already has one. */
export function withActiveTrace(metadata: Record<string, string>): Record<string, string> {
  const active = activeEntries();
  return active === undefined || "traceparent" in metadata ? metadata : { ...active, ...metadata };
}

/** Starts the span of a turn, or of a step's attempt. Returns undefined if no tracer provider is registered. */
export function beginSpan(spec: TurnSpec, action = spec.action, attempt = spec.attempt): TurnSpan | undefined {
  const api = registered();
  const provider = api?.trace;
  if (api === undefined || provider === undefined) {
    return undefined;
  }
  return ignoringErrors(() => {
    const { actor } = spec;
    const attributes = {
      "callboard.system": actor.system,
      "callboard.actor.type": actor.type,
      "callboard.actor.key": actor.key,
      "callboard.action": action,
      "callboard.request_id": spec.requestId,
      "callboard.attempt": attempt,
    };
    const parent = parentOf(spec.metadata, api.propagation);
    const tracer = provider.getTracer(SDK_NAME, SDK_VERSION);
    const span = tracer.startSpan(`${actor.type}/${action}`, { kind: KIND_SERVER, attributes }, parent);
    const context = parent.setValue(SPAN, span);
    return {
      around: (run) => (api.context === undefined ? run() : api.context.with(context, run)),
      entries: () => activeEntries() ?? entriesOf(span.spanContext()),
      end: (end, thrown) => ignoringErrors(() => endSpan(span, end, thrown)),
    };
  });
}

function endSpan(span: Span, end: TurnCompletion | undefined, thrown: unknown): void {
  if (end?.outcome.case !== "reply") {
    const error = end?.outcome.case === "error" ? end.outcome.value : undefined;
    const reason = error?.reason ?? "CANCELLED";
    span.setAttribute("error.type", reason);
    span.setStatus({ code: STATUS_ERROR, message: error?.message ?? reason });
    if (end?.stackTrace) {
      const { name, message } = thrown instanceof Error ? thrown : { name: reason, message: error?.message ?? "" };
      span.recordException({ name, message, stack: end.stackTrace });
    }
  }
  span.end();
}

/** Ignores exceptions. Samplers and processors are user code, and their failures must not fail a turn. */
function ignoringErrors<T>(run: () => T): T | undefined {
  try {
    return run();
  } catch {
    return undefined;
  }
}

function activeEntries(): Metadata | undefined {
  const span = registered()?.context?.active().getValue(SPAN) as Span | undefined;
  return span && entriesOf(span.spanContext());
}

/** Returns a span's context in W3C format, which nodes read, regardless of the program's propagator. */
function entriesOf({ traceId, spanId, traceFlags, traceState }: SpanContext): Metadata | undefined {
  if (/^0*$/.test(traceId) || /^0*$/.test(spanId)) {
    return undefined;
  }
  const traceparent = `00-${traceId}-${spanId}-${(traceFlags & 0xff).toString(16).padStart(2, "0")}`;
  const tracestate = traceState?.serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

/**
 * Returns the parent context of a turn's span. The active context is not used, because it belongs to an unrelated event
 * that woke the host.
 */
function parentOf(metadata: Metadata, propagator: TextMapPropagator | undefined): Context {
  const getter = { keys: Object.keys, get: (carrier: Metadata, key: string) => carrier[key] };
  const extracted = propagator?.extract(NO_CONTEXT, metadata, getter) ?? NO_CONTEXT;
  const [, traceId, spanId, flags = ""] = TRACEPARENT.exec(metadata["traceparent"] ?? "") ?? [];
  if (traceId === undefined || (extracted.getValue(SPAN) as Span | undefined)?.spanContext().spanId === spanId) {
    return extracted;
  }
  // The program's propagator does not read the W3C format, so set the parent directly.
  const remote = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  return extracted.setValue(SPAN, { spanContext: () => remote, isRecording: () => false });
}

const NO_CONTEXT = contextOf(new Map());

function contextOf(values: ReadonlyMap<symbol, unknown>): Context {
  return {
    getValue: (key) => values.get(key),
    setValue: (key, value) => contextOf(new Map(values).set(key, value)),
    deleteValue: (key) => contextOf(new Map([...values].filter(([other]) => other !== key))),
  };
}
