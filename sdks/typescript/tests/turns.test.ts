/** Tests what a host logs about its turns: failures, timeouts, and turns that it could not run. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import type { LogFields, Logger } from "@callboard/sdk";
import { ActorError, Code, defineActor, jsonAction } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";
import type { CallError } from "#sdk/gen/callboard/type/v1/type_pb";
import { Retry } from "#sdk/gen/callboard/type/v1/type_pb";
import { json, reply, runOf } from "./support/frames.js";
import { startHost, startNode } from "./support/hosted.js";

const other = { type: "Other", actions: { take: jsonAction<void, string>("take") } };

let clockMs = 0;

const worker = defineActor({
  type: "Worker",
  initial: () => ({ total: 0 }),
  actions: {
    add(ctx, amount: number) {
      ctx.state.total += amount;
      return ctx.state.total;
    },
    /** Simulates CPU-bound code that blocks the thread, by advancing the mock clock. */
    spin(_ctx, ms: number) {
      clockMs += ms;
    },
    left: (ctx) => ctx.deadline.getTime() - ctx.now().getTime(),
    hang: () => new Promise<void>(() => undefined),
    async beat(ctx) {
      for (let step = 0; step < 100; step += 1) {
        ctx.heartbeat();
        await null;
      }
    },
    refuse() {
      throw new ActorError(Code.FAILED_PRECONDITION, "NO_FUNDS", "There is nothing left.");
    },
    later() {
      throw new ActorError(Code.UNAVAILABLE, "BANK_AWAY", "The bank does not answer.", { tryAgain: "5s" });
    },
    crash() {
      throw new TypeError("fetch failed");
    },
    call: (ctx) => ctx.ref(other, "o").take(),
    leave(ctx) {
      ctx.delete();
      return "bye";
    },
  },
});

function listening(): { logger: Logger; lines: (LogFields & { message: string })[] } {
  const lines: (LogFields & { message: string })[] = [];
  // Serialise each entry as JSON, as the loggers of production services do.
  const log: Logger["log"] = (_level, message, fields) =>
    void lines.push(JSON.parse(JSON.stringify({ ...fields, message })) as LogFields & { message: string });
  return { logger: { log }, lines };
}

test("a failed turn reports the source of its error and whether it may be retried", async () => {
  const { session } = await startHost({ actors: [worker] });
  session.send(runOf("Worker", "w", [[1n, "refuse"], [2n, "later"], [3n, "crash"], [4n, "call"]]));
  const facts = async (): Promise<unknown[]> => {
    const { reason, fromActor, crashed, retry, retryAfterMs } = (await session.next("result")).outcome.value as CallError;
    return [reason, fromActor, crashed, retry, retryAfterMs];
  };
  assert.deepEqual(await facts(), ["NO_FUNDS", true, false, Retry.NEVER, 0]);
  assert.deepEqual(await facts(), ["BANK_AWAY", true, false, Retry.SAFE, 5_000]);
  assert.deepEqual(await facts(), ["ACTION_ERROR", true, true, Retry.NEVER, 0]);
  const { turnId, callIndex } = await session.next("call");
  const crash = { code: 13, reason: "ACTION_ERROR", message: "boom", fromActor: true, crashed: true };
  session.send({ case: "callResult", value: { turnId, callIndex, outcome: { case: "error", value: crash } } });
  assert.deepEqual(await facts(), ["ACTION_ERROR", true, true, Retry.NEVER, 0], "the crash of a called actor is one too");
});

test("a turn that the host cannot run is rejected before any code runs, and logged", async () => {
  const { logger, lines } = listening();
  const { session } = await startHost({ actors: [worker], logger });
  const unreadable = { ...json(0), data: Buffer.from("{no json") };
  session.send(
    runOf("Worker", "w", [[1n, "gone"], [2n, "$check"]]),
    runOf("Worker", "x", [[3n, "add", 1], [4n, "$check"]], unreadable),
  );
  const results = [await session.next("result"), await session.next("result"), await session.next("result"), await session.next("result")];
  // Either actor may come first.
  results.sort((a, b) => Number(a.turnId - b.turnId));
  const reasons = results.map(({ outcome }) => (outcome.case === "error" ? [outcome.value.reason, outcome.value.fromActor] : "ok"));
  assert.deepEqual(reasons, [["UNKNOWN_ACTION", false], "ok", ["STATE_UNREADABLE", false], ["STATE_UNREADABLE", false]]);
  const told = lines.filter(({ message }) => message.includes("could not be run"));
  told.sort((a, b) => String(a["actor"]).localeCompare(String(b["actor"])));
  assert.deepEqual(
    told.map(({ actor, action, attempt, reason }) => [actor, action, attempt, reason]),
    [["Worker/w", "gone", 1, "UNKNOWN_ACTION"], ["Worker/x", "add", 1, "STATE_UNREADABLE"], ["Worker/x", "$check", 1, "STATE_UNREADABLE"]],
  );
});

test("a logger that throws or rejects does not fail the turn", async () => {
  for (const log of [() => assert.fail("disk full"), () => Promise.reject(new Error("network away"))]) {
    const { session } = await startHost({ actors: [worker], logger: { log } });
    session.send(runOf("Worker", "w", [[1n, "gone"], [2n, "add", 1]]));
    await session.next("result");
    assert.equal(reply(await session.next("result")), 1);
  }
});

test("a turn that takes too long is logged with its actor, action and attempt", async () => {
  const { logger, lines } = listening();
  const { session } = await startHost({ actors: [worker], logger });
  session.send(runOf("Worker", "w", [[1n, "hang", undefined, 20]]));
  await session.next("result");
  const line = lines.find(({ message }) => message.includes("exceeded its timeout"));
  assert.deepEqual([line?.["actor"], line?.["action"], line?.["attempt"], line?.["timeoutMs"]], ["Worker/w", "hang", 1, 20]);
});

test("a turn that times out on both the node and the host is logged once", async () => {
  const { logger, lines } = listening();
  const kit = TestKit.of(worker, "w", { logger });
  const abort = new AbortController();
  const ended = assert.rejects(kit.hang(undefined, { timeout: "10s", signal: abort.signal }));
  await kit.clock.advance(0);
  await kit.clock.advance("9900ms");
  abort.abort();
  await kit.clock.advance("1s");
  await ended;
  assert.deepEqual(lines.map(({ message }) => message), ["a turn exceeded its timeout and was aborted"]);
});

test("a turn's timeout starts with the turn, and waiting turns get heartbeats", async (t) => {
  clockMs = Date.now();
  t.mock.method(Date, "now", () => clockMs);
  const { session } = await startHost({ actors: [worker] });
  session.send(
    runOf("Worker", "busy", [[1n, "spin", 1_100]]),
    runOf("Worker", "waits", [[2n, "left", undefined, 3_000], [3n, "left", undefined, 3_000]]),
  );
  const alive = new Set((await session.next("alive")).turnIds);
  assert.deepEqual(alive, new Set([2n]));
  assert.deepEqual([reply(await session.next("result")), reply(await session.next("result"))], [3_000, 3_000]);
});

test("a blocking action's result is sent before the next action runs, and a timeout is logged", async (t) => {
  const node = await startNode();
  const program = fileURLToPath(new URL("support/spinning.js", import.meta.url));
  const host = spawn(process.execPath, [program, node.address], { stdio: ["ignore", "inherit", "pipe"] });
  t.after(() => host.kill("SIGKILL"));
  const closed = once(host, "close");
  let log = "";
  host.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
  const session = await node.session();
  await session.accept();
  session.send(runOf("Spinner", "a", [[1n, "spin", 100, 50]]), runOf("Spinner", "b", [[2n, "spin", 100, 50]]));
  const first = await Promise.race([session.next("result"), closed.then(() => assert.fail("the result waited for the next action"))]);
  host.kill("SIGKILL");
  await closed;
  assert.match(log, new RegExp(`exceeded its timeout.* actor=Spinner/${first.turnId === 1n ? "a" : "b"} action=spin attempt=1 `));
});

test("an action sends at most one heartbeat per second", async () => {
  const { session } = await startHost({ actors: [worker] });
  session.send(runOf("Worker", "w", [[1n, "beat"], [2n, "refuse"]]));
  assert.deepEqual((await session.next("alive")).turnIds, [1n]);
  const { turnId } = await session.next("result");
  assert.equal(turnId, 1n);
});

test("an actor can delete itself, and the next turn starts with a new state", async () => {
  const { session } = await startHost({ actors: [worker] });
  session.send(runOf("Worker", "w", [[1n, "add", 5], [2n, "leave"], [3n, "add", 1]]));
  assert.equal(reply(await session.next("result")), 5);
  const gone = await session.next("result");
  assert.deepEqual([reply(gone), gone.workflow?.delete], ["bye", true]);
  assert.equal(reply(await session.next("result")), 1);
});

test("unawaited work does not crash the host, but other unhandled errors do", async () => {
  const program = fileURLToPath(new URL("support/forgetful.js", import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [program], { timeout: 180_000 });
  const lines = stdout.trim().split("\n").sort();
  const late = ["buy", "expire", "help"].map((action) => `Shop/s ${action} TURN_ENDED`);
  assert.deepEqual(lines, [...late, "Shop/s mail no mail today", "bought"]);
  for (const own of ["own", "timer"]) {
    const ends = promisify(execFile)(process.execPath, [program, own], { timeout: 180_000 });
    await assert.rejects(ends, { code: 1, message: /Error: a mistake of its own/ });
  }
});
