// Follows one trace from a page in Chromium through three actors in three languages. Each host has its own
// OpenTelemetry SDK.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";

import { chromium } from "playwright-core";

import { caller, Collector, type Span } from "./collector.js";
import { eventually, inherited, run, startNode, DIE_WITH_PARENT } from "./fixture.js";

const { MONITORING_PYTHON: python, MONITORING_CLASSPATH: classpath } = process.env;
assert.ok(python && classpath, "tests/scripts/monitoring.sh builds the hosts and runs this");

const collector = await Collector.start();
const node = await startNode({ OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, CALLBOARD__OTLP__SAMPLE: "0" });

function startHost(service: string, ...words: string[]): () => Promise<unknown> {
  const env = {
    ...inherited,
    CALLBOARD_SERVER: node.address,
    OTEL_SERVICE_NAME: service,
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url,
    OTEL_EXPORTER_OTLP_PROTOCOL: "http/protobuf",
    OTEL_TRACES_SAMPLER: "parentbased_always_off",
    OTEL_BSP_SCHEDULE_DELAY: "200",
    // The default timeout of 10 s can lose spans, because each host's first export must load the exporter's code.
    OTEL_EXPORTER_OTLP_TIMEOUT: "180000",
    OTEL_BSP_EXPORT_TIMEOUT: "180000",
    OTEL_METRICS_EXPORTER: "none",
    OTEL_LOGS_EXPORTER: "none",
  };
  const child = spawn("setpriv", [...DIE_WITH_PARENT, ...words], { env, stdio: ["ignore", "inherit", "inherit"] });
  const exit = once(child, "exit");
  return () => (child.kill("SIGKILL"), exit);
}

const hosts = [
  startHost("typescript", process.execPath, "build/shop.js"),
  startHost("python", python, "hosts/python/stock.py"),
  startHost("java", "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath, "Ledger"),
];
const site = createServer((_, response) => response.setHeader("content-type", "text/html").end("<title>Shop</title>"));
await once(site.listen(0, "127.0.0.1"), "listening");
const browser = await chromium.launch({
  executablePath: (await run("which", ["chromium"])).trim(),
  timeout: 600_000,
  args: ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
after(async () => {
  await browser.close();
  site.close();
  await Promise.all(hosts.map((stop) => stop()));
  await node.stop().finally(() => collector.stop());
});

const page = await browser.newPage();
await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`, { timeout: 180_000 });
// Warm up each host, so that the traced turns do not time out and get retried on a busy machine.
for (const path of ["Ledger/warm/note", "Stock/warm/take", "Shop/warm/buy"]) {
  await eventually(() => node.call(path, 1));
}

function buy(key: string, traceparent: string): Promise<unknown> {
  const request = { url: `http://${node.address}/v1/default/Shop/${key}/buy`, traceparent };
  return page.evaluate(async ({ url, traceparent }) => {
    const response = await fetch(url, { method: "POST", body: "2", headers: { traceparent, "callboard-timeout": "3m" } });
    return response.json();
  }, request);
}

/**
 * Renders the descendants of a span, one per line. Siblings are sorted by turn phase, because timestamps from different
 * processes are not comparable.
 */
function tree(spans: readonly Span[], parent: string, indent = ""): string[] {
  const rank = ({ name }: Span): number => ["wait", "host", "commit"].indexOf(name);
  return spans
    .filter(({ parentId }) => parentId === parent)
    .sort((one, other) => rank(one) - rank(other))
    .flatMap((span) => [`${indent}${span.name} (${span.service}, ${span.kind})`, ...tree(spans, span.spanId, `${indent}  `)]);
}

const STORY = `
Shop/buy (callboard, SERVER)
  wait (callboard, INTERNAL)
  host (callboard, CLIENT)
    Shop/buy (typescript, SERVER)
      checkout (typescript, INTERNAL)
        Stock/take (callboard, SERVER)
          wait (callboard, INTERNAL)
          host (callboard, CLIENT)
            Stock/take (python, SERVER)
              pick (python, INTERNAL)
                Ledger/note (callboard, CONSUMER)
                  wait (callboard, INTERNAL)
                  host (callboard, CLIENT)
                    Ledger/note (java, SERVER)
                      write down (java, INTERNAL)
                  commit (callboard, INTERNAL)
          commit (callboard, INTERNAL)
  commit (callboard, INTERNAL)`.trim();

/** Waits until a trace is complete and returns its spans. */
function whole({ traceId, spanId }: ReturnType<typeof caller>): Promise<Span[]> {
  return eventually(() => {
    const spans = collector.trace(traceId);
    assert.equal(tree(spans, spanId).join("\n"), STORY);
    return spans;
  });
}

test("a page's call is one trace through TypeScript, Python and Java", async () => {
  const click = caller();
  assert.equal(await buy("tea", click.traceparent), 2);
  const spans = await whole(click);
  assert.equal(spans.length, STORY.split("\n").length, "every span is part of the tree");

  const ofNode = spans.filter(({ service }) => service === "callboard");
  const named = (name: string, parent?: Span): Span =>
    ofNode.find((span) => span.name === name && (!parent || span.parentId === parent.spanId)) ?? assert.fail(name);
  const effect = named("Ledger/note");
  assert.deepEqual(effect.links, [{ traceId: click.traceId, spanId: effect.parentId }]);

  for (const turn of [named("Shop/buy"), named("Stock/take"), effect]) {
    assert.equal(turn.attributes["callboard.actor.key"], "tea");
    const parts = ["wait", "host", "commit"].flatMap((name) => [named(name, turn).start, named(name, turn).end]);
    const times = [turn.start, ...parts, turn.end];
    assert.deepEqual(times, times.toSorted((one, other) => Number(one - other)), `${turn.name} waits, runs and commits`);
  }
});

test("a call that neither the page nor the node samples leaves no span, at the node or at any host", async () => {
  const [quiet, loud] = [caller("00"), caller()];
  assert.equal(await buy("coffee", quiet.traceparent), 2);
  assert.equal(await node.call("Shop/coffee/buy", 2), 4);
  // This sampled call runs later on the same actors. Once its spans arrive, any spans of the earlier calls would have
  // arrived too.
  assert.equal(await buy("coffee", loud.traceparent), 6);
  await whole(loud);
  assert.deepEqual(collector.trace(quiet.traceId), []);
  const turns = collector.spans.filter(({ attributes }) => attributes["callboard.actor.key"] === "coffee");
  assert.deepEqual(new Set(turns.map(({ traceId }) => traceId)), new Set([loud.traceId]));
});
