/** Tests what is particular to workflows in TypeScript. tests/workflows covers the operations. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { inspect, promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { Int64ValueSchema, StringValueSchema } from "@bufbuild/protobuf/wkt";
import { z } from "zod";

import type { AnyActor, HostedWorkflow } from "@callboard/sdk";
import { ActorError, Code, codecs, defineActor, defineWorkflow, jsonValue, serve, silentLogger, toRun } from "@callboard/sdk";
import { fetchHandler } from "@callboard/sdk/http";
import { TestNode } from "@callboard/sdk/testing";

import { defineAudit, defineExpense, ExpenseDef } from "./gen/expense_actor.js";
import { welcome } from "./support/fake-node.js";
import { serveQuietly, startNode } from "./support/hosted.js";
import { callboard, devNode, until } from "./support/real-node.js";

/** Starts a node, and fails the test if its host logs a warning or an error. */
async function start(t: TestContext, workflow: HostedWorkflow, ...actors: AnyActor[]): Promise<TestNode> {
  const problems: string[] = [];
  const log = (level: string, message: string): void => void (["warn", "error"].includes(level) && problems.push(message));
  const node = await TestNode.start({ actors, workflows: [workflow], logger: { log } });
  t.after(() => node.stop().then(() => assert.deepEqual(problems, [])));
  return node;
}

const echo = defineWorkflow({
  name: "Echo",
  signals: { add: codecs.bigint },
  run: async (wf, first: bigint) => (await wf.step("copy", () => first)) + (await wf.signal("add")),
});

test("a step that an unawaited helper requests just after the return is reported", async (t) => {
  const workflow = defineWorkflow({
    name: "Hasty",
    async run(wf) {
      const notify = async (): Promise<void> => {
        for await (const _ of ["subject", "body"]);
        await wf.step("mail", ({ signal }) => once(signal, "abort").then(() => {}));
      };
      void notify();
    },
  });
  const run = (await start(t, workflow)).client.workflow(workflow, "r");
  await run.run();
  assert.deepEqual((await run.status()).warnings?.map(({ reason }) => reason), ["STEP_NOT_AWAITED"]);
});

test("an eager step starts at once, and its retry has the same idempotency key", async (t) => {
  const keys: string[] = [];
  const workflow = defineWorkflow({
    name: "Eager",
    async run(wf) {
      const retried = wf.step("slow", async ({ attempt, idempotencyKey }) => {
        keys.push(idempotencyKey);
        await setImmediate().then(() => setImmediate());
        if (attempt === 1) throw new ActorError(Code.UNAVAILABLE, "BUSY", "Try again.", { tryAgain: true });
      }, { retry: { pause: 1 } });
      const startedAtOnce = keys.length;
      return Promise.all([wf.step("count", () => startedAtOnce), retried.then(() => "done")]);
    },
  });
  const { client } = await start(t, workflow);
  assert.deepEqual(await client.workflow(workflow, "a").run(), [1, "done"]);
  assert.deepEqual(keys, [keys[0], keys[0]]);
});

test("a suspended execution is collected, and runs no finally block", async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const handles: WeakRef<object>[] = [];
  let finalised = 0;
  const workflow = defineWorkflow({
    name: "Sleeper",
    async run(wf) {
      handles.push(new WeakRef(wf));
      await wf.step("first", () => setImmediate());
      await wf.sleep("long", "1d").finally(() => (finalised += 1));
      return wf.id;
    },
  });
  const node = await start(t, workflow);
  const run = node.client.workflow(workflow, "a");
  await run.start();
  assert.ok(await until(async () => (collect(), handles.length > 0 && handles[0]?.deref() === undefined), Boolean));
  await node.advance("2d");
  assert.equal(await run.result(), "a");
  assert.equal(finalised, 1);
});

test("an operation may fail before the function awaits it", async (t) => {
  const workflow = defineWorkflow({
    name: "Late",
    async run(wf) {
      const failing = wf.step("fail", () => Promise.reject(new ActorError(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", "Too late.")));
      await wf.sleep("pause", 50);
      await failing;
    },
  });
  const { client } = await start(t, workflow);
  await assert.rejects(client.workflow(workflow, "a").run(), { message: /Too late/ });
});

test("a wait for the result has its own timeout, and does not hold back a signal", async (t) => {
  const run = (await start(t, echo)).client.workflow(echo, "a");
  assert.equal((await run.start(2n ** 70n)).created, true);
  const result = run.result();
  await assert.rejects(run.result({ timeout: 50 }), { reason: "DEADLINE_EXCEEDED" });
  await run.signal("add", 1n);
  assert.equal(await result, 2n ** 70n + 1n);
});

test("a cancellation aborts the signal of an eager step", async (t) => {
  const events = new EventEmitter();
  const workflow = defineWorkflow({
    name: "Waiter",
    run: (wf) => wf.step("wait", ({ signal }) => (events.emit("running", signal), once(events, "never", { signal }))),
  });
  const run = (await start(t, workflow)).client.workflow(workflow, "a");
  const [[signal]] = await Promise.all([once(events, "running"), run.start()]);
  await run.cancel("no longer needed");
  await assert.rejects(run.result(), { reason: "RUN_CANCELLED" });
  assert.ok((signal as AbortSignal).aborted);
});

test("an actor starts and signals a run whose values use protobuf, a schema and a codec", async (t) => {
  const label = defineWorkflow({
    name: "Label",
    input: StringValueSchema,
    result: StringValueSchema,
    signals: { number: Int64ValueSchema, unit: z.string().default("kg"), done: jsonValue() },
    async run(wf, prefix) {
      const date = await wf.step("date", () => new Date(0), { result: codecs.date });
      assert.deepEqual(await wf.signal("done", { timeout: "1h" }), { value: undefined });
      return { value: `${prefix.value}${(await wf.signal("number")).value} ${await wf.signal("unit")} ${date.getUTCFullYear()}` };
    },
  });
  const run = toRun(label, "a");
  const calls = [run.start({ value: "#" }), run.signal("number", { value: 7n }), run.signal("unit"), run.signal("done")];
  const desk = defineActor({ type: "Desk", actions: { open: (ctx) => calls.forEach((call) => ctx.tell(call)) } });
  const node = await start(t, label, desk);
  await node.client.ref(desk, "d").open();
  await node.settle();
  assert.equal((await node.client.workflow(label, "a").result()).value, "#7 kg 1970");
  assert.throws(() => fetchHandler({ workflows: [label], allowUnsigned: true }), /uses protobuf/);
});

test("a fetch handler continues a suspended run with exact values, and reports an unread error", async (t) => {
  const careless = defineWorkflow({
    name: "Careless",
    run: async (wf, reason: string) => {
      const step = wf.step("book", () => Promise.reject(new ActorError(Code.ABORTED, reason, "no rooms")));
      // Any handler would count as a read.
      for (let round = 0; inspect(step).includes("<pending>"); round += 1) await wf.sleep(`nap-${round}`, 1);
    },
  });
  const handler = fetchHandler({ workflows: [echo, careless], allowUnsigned: true });
  const site = createServer(async (request, response) => {
    const answer = await handler(new Request("http://127.0.0.1/", { method: String(request.method), body: (await text(request)) || null }));
    site.emit(`status ${answer.status}`);
    response.writeHead(answer.status).end(await answer.text());
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  t.after(() => site.close().closeAllConnections());
  const { server, client } = await devNode();
  callboard("--server", server, "proxy", `http://127.0.0.1:${(site.address() as AddressInfo).port}`);
  const run = client.workflow(echo, "a");
  await Promise.all([once(site, "status 503"), until(() => run.start(2n ** 70n).catch(() => false), Boolean)]);
  await run.signal("add", 1n);
  assert.equal(await run.result(), 2n ** 70n + 1n);
  const unread = client.workflow(careless, "a");
  await unread.run("SOLD_OUT");
  assert.deepEqual((await unread.status()).warnings?.map(({ reason }) => reason), ["UNREAD_EXCEPTION"]);
});

test("an undo runs again after a step that has outlived its host", async (t) => {
  const events = new EventEmitter();
  const trip = defineWorkflow({
    name: "Trip",
    run: (wf) => wf.step("book", () => (events.emit("running"), once(events, "booked")), { retry: { attempts: 1 }, undo: (rooms) => events.emit("undone", rooms) }),
  });
  const node = await TestNode.start({ logger: silentLogger });
  t.after(() => node.stop());
  const host = await serve({ ...node.connection, workflows: [trip], drainTimeout: 0, handleSignals: false, logger: silentLogger });
  const run = node.client.workflow(trip, "a");
  await Promise.all([once(events, "running"), run.start()]);
  await host.stop();
  await node.deploy([], [trip]);
  await assert.rejects(run.result());
  events.emit("booked", "room 7");
  assert.deepEqual(await once(events, "undone", { signal: AbortSignal.timeout(60_000) }), [["room 7"]]);
});

test("an old node gets no workflows", async () => {
  const node = await startNode();
  const serving = serveQuietly({ server: node.address, workflows: [echo] });
  (await node.session()).send({ case: "welcome", value: { ...welcome(1n), protocolMinor: 2 } });
  await assert.rejects(serving, { reason: "PROTOCOL_VERSION", message: /workflows \(Echo\).*upgrade the node/ });
});

test("the browser client starts, signals and awaits a run", async (t) => {
  const { connection } = await start(t, echo);
  const page = `
    const client = (await import("@callboard/sdk/browser")).connect({ server: "${connection.server}" });
    const run = client.workflow("Echo", "a");
    await run.start(2n ** 70n);
    const [result] = await Promise.all([run.result(), run.signal("add", 1)]);
    console.log(String(result), (await run.status()).status);
    client.close();`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", page]);
  assert.equal(stdout, `${2n ** 70n + 1n} completed\n`);
});

test("a generated workflow completes after its signal", async (t) => {
  const expense = defineExpense(async (wf, { cents }) => ({ cents, approver: (await wf.signal("Approve")).approver }));
  const run = (await start(t, expense)).client.workflow(ExpenseDef, "a");
  await run.start({ cents: 5 });
  // @ts-expect-error The proto does not declare this signal.
  await assert.rejects(run.signal("Reject", {}), { reason: "UNKNOWN_ACTION" });
  await run.signal("Approve", { approver: "ada" });
  const { cents, approver } = await run.result();
  assert.deepEqual([cents, approver], [5, "ada"]);
});

test("a generated workflow need not return its empty result", async (t) => {
  const audit = defineAudit(async () => {});
  const { client } = await start(t, audit);
  assert.equal((await client.workflow(audit, "a").run({})).$typeName, "google.protobuf.Empty");
});

test("a deadline in the past ends a wait at once", async (t) => {
  const workflow = defineWorkflow({ name: "Overdue", run: (wf) => wf.sleep("late", -5).then(() => "done") });
  const { client } = await start(t, workflow);
  assert.equal(await client.workflow(workflow, "a").run(), "done");
});

test("Promise.any of failed steps fails the run with the first error", async (t) => {
  const reject = (reason: string) => () => Promise.reject(new ActorError(Code.ABORTED, reason, "Sold out."));
  const workflow = defineWorkflow({ name: "Any", run: (wf) => Promise.any(["A", "B"].map((name) => wf.step(name, reject(name)))) });
  const { client } = await start(t, workflow);
  await assert.rejects(client.workflow(workflow, "a").run(), { reason: "A" });
});
