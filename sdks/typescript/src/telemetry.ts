/**
 * Joins the OpenTelemetry set-up of the program, if it has one.
 *
 * Nothing of OpenTelemetry is imported. Every copy of its API 1.x keeps what is registered under one global symbol, so that
 * copies find each other; reading that works the same in bundles, under CommonJS and where the SDK is linked by path.
 */
import type { Context, ContextManager, Span, SpanContext, TextMapPropagator, TracerProvider } from "@opentelemetry/api";

import type { TurnEnd, TurnSpec } from "./turn/execution.js";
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
  /** The trace context for what the action calls now: that of the active span, else of this one. */
  entries(): Metadata | undefined;
  /** Ends the span, once; without an end the host lost the turn. */
  end(end: TurnEnd | undefined, thrown?: unknown): void;
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const KIND_SERVER = 1;
const STATUS_ERROR = 2;
const TRACEPARENT = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/;

function registered(): Registered | undefined {
  return (globalThis as { [API]?: Registered })[API];
}

/** The metadata of a client's call with the active trace context, unless it has one. */
export function withActiveTrace(metadata: Record<string, string>): Record<string, string> {
  const active = activeEntries();
  return active === undefined || "traceparent" in metadata ? metadata : { ...active, ...metadata };
}

/** Begins the span of a turn; undefined if the program traces nothing. */
export function beginSpan(spec: TurnSpec): TurnSpan | undefined {
  const api = registered();
  const provider = api?.trace;
  if (api === undefined || provider === undefined) {
    return undefined;
  }
  return unfailing(() => {
    const { actor, action } = spec;
    const attributes = {
      "callboard.system": actor.system,
      "callboard.actor.type": actor.type,
      "callboard.actor.key": actor.key,
      "callboard.action": action,
      "callboard.request_id": spec.requestId,
      "callboard.attempt": spec.attempt,
    };
    const parent = parentOf(spec.metadata, api.propagation);
    const tracer = provider.getTracer(SDK_NAME, SDK_VERSION);
    const span = tracer.startSpan(`${actor.type}/${action}`, { kind: KIND_SERVER, attributes }, parent);
    const context = parent.setValue(SPAN, span);
    return {
      around: (run) => (api.context === undefined ? run() : api.context.with(context, run)),
      entries: () => activeEntries() ?? entriesOf(span.spanContext()),
      end: (end, thrown) => unfailing(() => endSpan(span, end, thrown)),
    };
  });
}

function endSpan(span: Span, end: TurnEnd | undefined, thrown: unknown): void {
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

/** Samplers and processors are the user's code: what they throw costs a span and not a turn. */
function unfailing<T>(run: () => T): T | undefined {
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

/** Always the W3C form, which nodes read, whatever propagator the program has. */
function entriesOf({ traceId, spanId, traceFlags, traceState }: SpanContext): Metadata | undefined {
  if (/^0*$/.test(traceId) || /^0*$/.test(spanId)) {
    return undefined;
  }
  const traceparent = `00-${traceId}-${spanId}-${(traceFlags & 0xff).toString(16).padStart(2, "0")}`;
  const tracestate = traceState?.serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

/** What the turn's span hangs under. Not the active context: that is whatever woke the host. */
function parentOf(metadata: Metadata, propagator: TextMapPropagator | undefined): Context {
  const getter = { keys: Object.keys, get: (carrier: Metadata, key: string) => carrier[key] };
  const extracted = propagator?.extract(NO_CONTEXT, metadata, getter) ?? NO_CONTEXT;
  const [, traceId, spanId, flags = ""] = TRACEPARENT.exec(metadata["traceparent"] ?? "") ?? [];
  if (traceId === undefined || (extracted.getValue(SPAN) as Span | undefined)?.spanContext().spanId === spanId) {
    return extracted;
  }
  // The program's propagator reads another form.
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
