// Tests the data that a node exports to an OTLP collector, and the node's behaviour when the collector fails.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { defineActor, to } from "@callboard/sdk";

import { caller, Collector, type Span } from "./collector.js";
import { Counter, type Environment, eventually, host, type Node, startNode } from "./fixture.js";

const Relay = defineActor({
  type: "Relay",
  initial: () => ({}),
  actions: {
    pass(ctx, amount: number): Promise<number> {
      ctx.tell(to(Counter, "told").add(amount));
      return ctx.ref(Counter, "awaited").add(amount);
    },
  },
});

/**
 * Starts a collector, a node and a host without OpenTelemetry. The node gets the collector's URL in the environment
 * variable named by `endpoint`.
 */
async function setUp(
  t: TestContext,
  settings: Environment,
  endpoint = "CALLBOARD__OTLP__ENDPOINT",
): Promise<{ node: Node; collector: Collector }> {
  const collector = await Collector.start();
  const node = await startNode({ [endpoint]: collector.url, ...settings });
  const counters = await host(node, [Counter, Relay]);
  t.after(async () => {
    try {
      await counters.stop({ permanent: true });
      await node.stop();
    } finally {
      collector.stop();
    }
  });
  return { node, collector };
}

/** Makes a sampled call and waits for its span. The spans of the actor's earlier turns have been sent by then. */
async function traced(node: Node, collector: Collector, path: string): Promise<Span> {
  const { traceId, traceparent } = caller();
  await (await node.send(path, 1, { traceparent })).text();
  return eventually(() => {
    const turn = collector.trace(traceId).find(({ kind }) => kind === "SERVER");
    assert.ok(turn, `the span of ${path} arrives`);
    return turn;
  });
}

const turnsOf = (collector: Collector, key: string): Span[] =>
  collector.spans.filter(({ attributes }) => attributes["callboard.actor.key"] === key);

async function dropped(node: Node, signal: string): Promise<number> {
  return Number(RegExp(`^callboard_otlp_dropped_total{signal="${signal}"} (\\d+)`, "m").exec(await node.metrics())?.[1] ?? 0);
}

test("with otlp.sample=1 a call starts a trace, unless its caller disabled sampling", async (t) => {
  const { node, collector } = await setUp(t, { CALLBOARD__OTLP__SAMPLE: "1" });
  const unsampled = caller("00");
  await node.call("Counter/a/add", 1, { traceparent: unsampled.traceparent });
  await node.call("Counter/a/add", 1);
  await node.call("Counter/a/add", 1);
  const last = await traced(node, collector, "Counter/a/add");

  assert.deepEqual(collector.trace(unsampled.traceId), []);
  const begun = turnsOf(collector, "a").filter((turn) => turn !== last);
  assert.deepEqual(begun.map(({ name, parentId }) => [name, parentId]), [["Counter/add", ""], ["Counter/add", ""]]);
  assert.notEqual(begun[0]?.traceId, begun[1]?.traceId);
});

test("with otlp.sample=0 only callers begin traces, and an invalid traceparent does not fail the call", async (t) => {
  const { node, collector } = await setUp(t, { CALLBOARD__OTLP__SAMPLE: "0", CALLBOARD__OTLP__METRICS_MS: "0" });
  for (let calls = 0; calls < 20; calls++) {
    await node.call("Counter/a/add", 1);
  }
  const { traceId, spanId } = caller();
  for (const traceparent of [
    "<b>01</b>",
    `00-${traceId}-01`,
    `00-${"0".repeat(32)}-${spanId}-01`,
    `00-${traceId}-${"0".repeat(16)}-01`,
    `00-${"z".repeat(32)}-${spanId}-01`,
  ]) {
    await node.call("Counter/a/add", 1, { traceparent });
  }
  const last = await traced(node, collector, "Counter/a/add");

  assert.deepEqual(turnsOf(collector, "a"), [last]);
  assert.deepEqual(new Set(collector.requests.map(({ path }) => path)), new Set(["/v1/traces"]));
});

test("awaited and one-way calls from a host without OpenTelemetry stay in the trace", async (t) => {
  const { node, collector } = await setUp(t, { CALLBOARD__OTLP__SAMPLE: "0" });
  const { traceId } = await traced(node, collector, "Relay/a/pass");
  await eventually(() => {
    const spans = collector.trace(traceId);
    const relay = spans.findLast(({ name }) => name === "Relay/pass");
    const ran = spans.find(({ name, parentId }) => name === "host" && parentId === relay?.spanId);
    const below = spans.filter(({ parentId }) => parentId === ran?.spanId);
    const seen = below.map(({ attributes, kind, links }) => `${attributes["callboard.actor.key"]} ${kind} ${links.length}`);
    assert.deepEqual(seen.sort(), ["awaited SERVER 0", "told CONSUMER 1"]);
  });
});

test("a span has the service name, identifies the actor and reports failure", async (t) => {
  const { node, collector } = await setUp(t, { CALLBOARD__OTLP__SERVICE_NAME: "actors" });
  const key = '<b>"ä"\u202e';
  const good = await traced(node, collector, `Counter/${encodeURIComponent(key)}/add`);
  const bad = await traced(node, collector, "Counter/a/crash");

  assert.deepEqual([good.service, good.name, good.failed], ["actors", "Counter/add", false]);
  assert.deepEqual([bad.name, bad.failed, bad.attributes["error.type"]], ["Counter/crash", true, "ACTION_ERROR"]);
  const thrown = collector.trace(bad.traceId).find(({ name }) => name === "host")?.exception;
  assert.match(thrown?.["exception.stacktrace"] ?? "", /a bug.*fixture\.js/s);
  const values = ["system", "actor.type", "actor.key", "action", "attempt"].map((name) => good.attributes[`callboard.${name}`]);
  assert.deepEqual(values, ["default", "Counter", key, "add", "1"]);
  assert.ok(good.attributes["callboard.request_id"]);
});

test("metrics go to the collector of the standard variables, with its headers and with exemplars of real traces", async (t) => {
  const settings = {
    OTEL_EXPORTER_OTLP_HEADERS: "authorization=Basic YTpiYw==,x-team=shop",
    CALLBOARD__OTLP__METRICS_MS: "1000",
    CALLBOARD__OTLP__SAMPLE: "0",
  };
  const { node, collector } = await setUp(t, settings, "OTEL_EXPORTER_OTLP_ENDPOINT");
  await node.call("Counter/a/add", 1);
  await node.call("Counter/a/add", 1);
  const { traceId } = await traced(node, collector, "Counter/a/add");
  await (await node.send("Counter/a/crash", null)).text();

  await eventually(() => {
    const point = (name: string, action?: string) =>
      collector.points.find((point) => point.name === name && point.attributes.action === action);
    for (const part of ["wait", "host", "commit"]) {
      const { count, bucketCounts = [], explicitBounds = [] } = point(`callboard_turn_${part}_seconds`, "add") ?? {};
      assert.equal(count, "3", `${part} counts turns, sampled or not`);
      assert.equal(bucketCounts.reduce((sum, bucket) => sum + Number(bucket), 0), 3);
      assert.equal(bucketCounts.length, explicitBounds.length + 1);
    }
    assert.equal(point("callboard_turn_failures_total", "crash")?.attributes.reason, "ACTION_ERROR");
    assert.equal(point("callboard_type_host_sessions")?.attributes.type, "Counter");
    assert.equal(point("callboard_lease_held")?.asDouble, 1);
  });
  const exemplars = collector.exemplars;
  assert.ok(exemplars.some(({ name }) => name === "callboard_turn_host_seconds"));
  for (const exemplar of exemplars) {
    assert.equal(exemplar.traceId, traceId);
    assert.ok(collector.trace(traceId).some(({ spanId }) => spanId === exemplar.spanId), "an exemplar names a span");
  }
  assert.deepEqual(
    new Set(collector.requests.map(({ path, headers }) => `${path} ${headers.authorization} ${headers["x-team"]}`)),
    new Set(["/v1/traces Basic YTpiYw== shop", "/v1/metrics Basic YTpiYw== shop"]),
  );
});

test("calls succeed while the collector is down, rejects or hangs; drops are counted and exports resume", async (t) => {
  const { node, collector } = await setUp(t, { CALLBOARD__OTLP__SAMPLE: "1", CALLBOARD__OTLP__METRICS_MS: "1000" });
  let total = 0;
  const add = async (): Promise<void> => assert.equal(await node.call("Counter/a/add", 1), ++total);
  /** Makes calls until the drop counter of `signal` increases. A failed call fails the test immediately. */
  const untilDropped = async (signal: string): Promise<void> => {
    const before = await dropped(node, signal);
    for (let calls = 0; calls < 20; calls++) {
      await add();
    }
    await eventually(async () => assert.ok((await dropped(node, signal)) > before, `${signal} are dropped`));
    await add();
  };
  // Retry, because spans that are exported while the previous request is timing out may be dropped with it.
  const untilUsedAgain = (key: string): Promise<void> =>
    eventually(async () => {
      await node.call(`Counter/${key}/add`, 1);
      assert.notDeepEqual(turnsOf(collector, key), []);
    });

  collector.leave();
  await untilDropped("traces");
  await untilDropped("metrics");
  await collector.comeBack();
  await untilUsedAgain("back");
  await eventually(() => assert.notDeepEqual(collector.points, []));

  for (const mood of ["refuses", "hangs"] as const) {
    collector.mood = mood;
    await untilDropped("traces");
    collector.mood = "takes";
    await untilUsedAgain(mood);
  }

  // The node must also be able to shut down while an export hangs.
  collector.mood = "hangs";
  const before = collector.requests.length;
  await add();
  await eventually(() => assert.ok(collector.requests.length > before));
});
