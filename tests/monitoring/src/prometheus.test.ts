// Prometheus scrapes a node under light load. Checks that the dashboard shows the calls and that faults raise alerts.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { defineActor } from "@callboard/sdk";

import { startConnector } from "./connector.js";
import { startPrometheus } from "./prometheus.js";
import { commandsOf, dashboard, found, queries, rules, seriesOf } from "./shipped.js";
import { Counter, type Environment, eventually, host, run, startNode } from "./fixture.js";

/** Metrics that may be absent on a healthy standalone node without TLS, encryption, projections, workflows or a collector. */
const ELSEWHERE = new Set([
  "callboard_calls_given_up_total",
  "callboard_commit_failures_total",
  "callboard_large_states_total",
  "callboard_otlp_dropped_total",
  "callboard_peer_certificate_expires_timestamp_seconds",
  "callboard_projection_lag_seconds",
  "callboard_projection_needs_rebuild",
  "callboard_store_key_encryptions",
  "callboard_tls_certificate_expires_timestamp_seconds",
  "callboard_workflow_repeated_failures_total",
  "callboard_workflow_runs_total",
]);

const folder = mkdtempSync(join(tmpdir(), "callboard-monitoring-"));
const mount = join(folder, "mount");
const node = await startNode({ CALLBOARD__BACKUP__URL: join(mount, "backup") }, join(folder, "data"));
const counters = await host(node, [Counter]);
const connector = await startConnector(node);
const prometheus = await startPrometheus(node.adminAddress, connector.adminAddress);
after(async () => {
  await prometheus.stop();
  await connector.stop();
  await counters.stop({ permanent: true });
  await node.stop();
  rmSync(folder, { recursive: true });
});

const callboard = (words: readonly string[]): Promise<string> =>
  run("callboard", [...words, "--timeout", "3m"], { CALLBOARD_SERVER: node.address });

async function someCalls(): Promise<void> {
  await node.call("Counter/a/add", 1);
  assert.equal((await node.send("Counter/a/crash", null)).status, 500);
  assert.equal((await node.send("Counter/a/refuse", null)).status, 400);
}

/** Substitutes the dashboard variables in a query, as Grafana does when all systems and types are selected. */
const filled = (query: string): string =>
  query.replaceAll("$job", "callboard").replaceAll(/\$(system|type)/g, ".*").replaceAll("$__rate_interval", "10m");

/** Returns the pending or firing alerts that have the given name and labels. */
async function raised(alertname: string, labels: Environment): Promise<{ annotations: Environment }[]> {
  const { alerts } = await prometheus.ask<{ alerts: { labels: Environment; annotations: Environment }[] }>("alerts");
  return alerts.filter((alert) => Object.entries({ alertname, ...labels }).every(([name, value]) => alert.labels[name] === value));
}

/** Waits for an alert, runs the first command that it recommends, and returns the command's output. */
function followAdvice(alertname: string, labels: Environment): Promise<string> {
  return eventually(async () => {
    const [alert] = await raised(alertname, labels);
    assert.ok(alert, `${alertname} is raised`);
    return callboard(commandsOf(alert.annotations.action ?? "")[0] ?? []);
  });
}

await someCalls();
await callboard("schedule create tick Counter/b add -d 1 --every 2s".split(" "));

test("Prometheus loads and evaluates every rule", async () => {
  await eventually(async () => {
    const { groups } = await prometheus.ask<{ groups: { rules: { name: string; health: string }[] }[] }>("rules");
    const healthy = groups.flatMap((group) => group.rules).filter(({ health }) => health === "ok");
    assert.deepEqual(new Set(healthy.map(({ name }) => name)), new Set(rules.map(({ alert }) => alert)));
  });
});

test("every metric in the dashboard or a rule is scraped, or is defined in the server's source", async () => {
  const named = new Set([...queries, ...rules].flatMap(({ expr }) => seriesOf(expr)));
  await eventually(async () => {
    const scraped = await prometheus.ask<string[]>("label/__name__/values");
    assert.deepEqual([...named].filter((name) => !scraped.includes(name) && !ELSEWHERE.has(name)), []);
  });
  const files = readdirSync("../../server", { recursive: true, encoding: "utf8" }).filter((path) => path.endsWith(".rs"));
  const source = files.map((path) => readFileSync(join("../../server", path), "utf8")).join();
  assert.deepEqual([...ELSEWHERE].filter((name) => !source.includes(`"${name.replace(/_bucket$/, "")}"`)), []);
});

test("promtool finds nothing wrong with the metrics of turns, types, lease, store and backup", async () => {
  const ours = /callboard_(backup_|turn_|type_|lease_held|store_up|store_size|control_replication|otlp_)/;
  const input = await eventually(async () => {
    const text = await node.metrics();
    assert.match(text, /^callboard_turn_failures_total{/m);
    return text;
  });
  const { status, stderr } = spawnSync("promtool", ["check", "metrics"], { input, encoding: "utf8" });
  // Exit code 3 means lint warnings; 1 means that the input could not be parsed.
  assert.ok(status === 0 || status === 3, stderr);
  assert.deepEqual(stderr.split("\n").filter((line) => ours.test(line)), []);
});

test("every query of the dashboard is accepted, and has numbers and the labels of its legend", async () => {
  for (const { expr } of queries) {
    await prometheus.query(filled(expr));
  }
  const shown = queries.filter(({ expr }) => !seriesOf(expr).some((name) => ELSEWHERE.has(name)) && !expr.includes('end="dead"'));
  for (const { title, expr, legendFormat } of shown) {
    await eventually(async () => {
      // Keep making calls, because a rate is above zero only if calls happen between two scrapes.
      await someCalls();
      const samples = (await prometheus.query(filled(expr))).filter(({ value }) => Number.isFinite(Number(value[1])));
      assert.notDeepEqual(samples, [], `${title}: ${expr}`);
      for (const label of found(legendFormat, /{{(\w+)}}/g)) {
        assert.ok(samples.every(({ metric }) => metric[label]), `${title} has the label ${label}`);
      }
    });
  }
});

test("the dashboard offers the cluster, the system and the type to choose from", async () => {
  const expected: Record<string, string[]> = {
    job: ["callboard"],
    system: ["callboard.connect", "default"],
    type: ["Counter", "Registry", "Status", "callboard.connect.Cursor", "callboard.connect.Segment"],
  };
  const variables = dashboard.templating.list.filter(({ type }) => type === "query");
  assert.deepEqual(variables.map(({ name }) => name), Object.keys(expected));
  for (const { name, query } of variables) {
    const [, series = "", label] = /^label_values\((.*), (\w+)\)$/.exec(filled(query)) ?? [];
    const values = () => prometheus.ask(`label/${label}/values`, { "match[]": series });
    await eventually(async () => assert.deepEqual(await values(), expected[name]));
  }
});

test("a bug in an action raises an alert whose advice shows the exception; a declared error raises none", async () => {
  await eventually(async () => {
    await someCalls();
    assert.notDeepEqual(await raised("CallboardTurnsFail", { action: "crash" }), []);
  });
  assert.match(await followAdvice("CallboardTurnsFail", { type: "Counter", action: "crash" }), /a bug/);
  assert.deepEqual(await raised("CallboardTurnsFail", { action: "refuse" }), []);
});

test("an action that hangs raises an alert whose advice names the actor, and so does a host that leaves", async () => {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  const Gate = defineActor({
    type: "Gate",
    initial: () => ({}),
    actions: { pass: () => opened },
    perAction: { pass: { turnTimeout: "10m" } },
  });
  const gates = await host(node, [Gate]);
  try {
    assert.equal((await node.send("Gate/north/pass", null, { prefer: "respond-async" })).status, 202);
    assert.match(await followAdvice("CallboardActorsStuck", { type: "Gate" }), /north/);
    open();
    await eventually(async () => assert.deepEqual(await raised("CallboardActorsStuck", { type: "Gate" }), []));
  } finally {
    open();
    await gates.stop({ permanent: true });
  }
  assert.equal((await node.send("Gate/south/pass", null, { prefer: "respond-async" })).status, 202);
  await eventually(async () => {
    assert.doesNotMatch(await followAdvice("CallboardTypeWithoutHost", { type: "Gate" }), /Gate/);
    assert.deepEqual(await raised("CallboardTypeWithoutHost", { type: "Counter" }), []);
  });
});

test("a backup that cannot be written raises an alert, which ends when the backup resumes", async () => {
  assert.deepEqual(await raised("CallboardBackupFailing", {}), []);
  // A file in place of the directory stops the uploads even for root.
  renameSync(mount, `${mount}.away`);
  writeFileSync(mount, "");
  await someCalls();
  assert.match(await followAdvice("CallboardBackupFailing", { job: "callboard" }), /Not a directory/);
  await eventually(async () => assert.notDeepEqual(await prometheus.query("callboard_backup_age_seconds > 3"), []));
  symlinkSync(`${mount}.away`, `${mount}.link`);
  renameSync(`${mount}.link`, mount);
  await eventually(async () => assert.deepEqual(await raised("CallboardBackupFailing", {}), []));
});

test("a lost broker raises an alert whose advice shows the error, and so does the end of the last connector process", async () => {
  const input = await (await fetch(`http://${connector.adminAddress}/metrics`)).text();
  assert.equal(spawnSync("promtool", ["check", "metrics"], { input, encoding: "utf8" }).stderr, "");
  await connector.stopBroker();
  await eventually(async () => assert.match(await followAdvice("CallboardConnectorErrors", { connector: "orders" }), /NATS/));
  await connector.stop();
  assert.match(await followAdvice("CallboardNoConnectorProcess", { job: "callboard-connect" }), /orders/);
  assert.deepEqual(await raised("CallboardNodeDown", { job: "callboard-connect" }), []);
});
