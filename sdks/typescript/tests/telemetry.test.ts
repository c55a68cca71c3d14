/** Tests hosts and clients with OpenTelemetry enabled, against a real node. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { beforeEach, test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { context, createTraceState, propagation, ROOT_CONTEXT, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import type { ReadableSpan } from "@opentelemetry/sdk-trace";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";

import { defineActor, defineWorkflow, to } from "@callboard/sdk";
import { TestKit, TestNode } from "@callboard/sdk/testing";
import { realNode } from "./support/real-node.js";

const GIVEN = { traceId: "1".repeat(32), spanId: "2".repeat(16) };
const TRACEPARENT = `00-${GIVEN.traceId}-${GIVEN.spanId}-01`;
const events = new EventEmitter();
const exporter = new InMemorySpanExporter();

const clerk = defineActor({
  type: "Clerk",
  initial: () => ({}),
  actions: {
    ask: (ctx) => ({ ...ctx.metadata }),
    note: () => void events.emit("note"),
    crash() {
      throw new RangeError("out of paper");
    },
  },
});

const desk = defineActor({
  type: "Desk",
  initial: () => ({}),
  actions: {
    async serve(ctx) {
      await setImmediate();
      await trace.getTracer("desk").startActiveSpan("inner", async (span) => {
        await ctx.ref(clerk, "c").ask();
        ctx.broadcast("served", {});
        span.end();
      });
      ctx.tell(to(clerk, "c").note());
    },
  },
});

const { client } = await realNode(clerk, desk);
const ref = client.ref(clerk, "c");

/** Registers OpenTelemetry after the host has started, as a program may do. */
function register(provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] })): void {
  trace.setGlobalTracerProvider(provider);
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
}

beforeEach(() => {
  [trace, context, propagation].forEach((api) => api.disable());
  exporter.reset();
});

function span(name: string): ReadableSpan {
  const found = exporter.getFinishedSpans().filter((one) => one.name === name);
  assert.equal(found.length, 1, name);
  return found[0] as ReadableSpan;
}

const idOf = (name: string): string => span(name).spanContext().spanId;

test("one trace covers the caller, the action, its spans, calls, tells and broadcasts", async () => {
  register();
  const noted = once(events, "note");
  await trace.getTracer("caller").startActiveSpan("outer", async (outer) => {
    await client.ref(desk, "d").serve(undefined, { idempotencyKey: "r1" });
    outer.end();
  });
  await noted;
  // This turn runs after the note's turn, so the note's span has ended by then.
  await assert.rejects(ref.crash());
  const parents = { "Desk/serve": "outer", inner: "Desk/serve", "Clerk/ask": "inner", "Clerk/note": "Desk/serve" };
  for (const [child, parent] of Object.entries(parents)) {
    assert.equal(span(child).parentSpanContext?.spanId, idOf(parent), child);
    assert.equal(span(child).spanContext().traceId, span("outer").spanContext().traceId);
  }
  assert.equal(span("Desk/serve").kind, SpanKind.SERVER);
  assert.deepEqual(span("Desk/serve").attributes, {
    "callboard.system": "default",
    "callboard.actor.type": "Desk",
    "callboard.actor.key": "d",
    "callboard.action": "serve",
    "callboard.request_id": "r1",
    "callboard.attempt": 1,
  });

  const crash = span("Clerk/crash");
  assert.equal(crash.parentSpanContext, undefined);
  assert.deepEqual([crash.status.code, crash.attributes["error.type"]], [SpanStatusCode.ERROR, "ACTION_ERROR"]);
  assert.match(String(crash.events[0]?.attributes?.["exception.stacktrace"]), /^RangeError: out of paper\n +at .*crash/);

  exporter.reset();
  const kit = TestKit.of(desk);
  kit.stub(clerk, { ask: () => ({}) });
  await kit.serve();
  assert.equal(kit.broadcasts[0]?.metadata?.["traceparent"]?.split("-")[2], idOf("inner"));
});

test("a call carries the active trace state, and an explicit traceparent wins", async () => {
  register();
  const remote = { traceId: "3".repeat(32), spanId: "4".repeat(16), traceFlags: 1, traceState: createTraceState("shop=7") };
  await context.with(trace.setSpanContext(ROOT_CONTEXT, remote), async () => {
    assert.deepEqual(await ref.ask(), { traceparent: `00-${remote.traceId}-${remote.spanId}-01`, tracestate: "shop=7" });
    assert.equal(span("Clerk/ask").spanContext().traceState?.get("shop"), "7");
    assert.deepEqual(await ref.ask(undefined, { metadata: { traceparent: TRACEPARENT } }), { traceparent: TRACEPARENT });
  });
});

test("tracing works with a provider that has no propagator or context manager", async () => {
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
  await ref.ask(undefined, { metadata: { traceparent: TRACEPARENT } });
  assert.equal(span("Clerk/ask").parentSpanContext?.spanId, GIVEN.spanId);
});

test("calls work without OpenTelemetry, and with a provider that throws", async () => {
  assert.deepEqual(await ref.ask(), {});
  const shouldSample = (): never => assert.fail("the user's sampler");
  register(new TracerProvider({ sampler: { shouldSample } }));
  assert.deepEqual(await ref.ask(), {});
});

test("a workflow's step is a span in the trace of the run's start", async (t) => {
  register();
  const job = defineWorkflow({ name: "Job", run: (wf) => wf.step("work", () => trace.getActiveSpan()?.spanContext().spanId) });
  const node = await TestNode.start({ workflows: [job] });
  t.after(() => node.stop());
  assert.equal(await node.client.workflow(job, "a").run(undefined, { metadata: { traceparent: TRACEPARENT } }), idOf("Job/work"));
  assert.equal(span("Job/work").spanContext().traceId, GIVEN.traceId);
});
