/** Tests the client's inspection APIs against a real node, and their paging and stream failures against a fake one. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import type { Client, ListOptions } from "@callboard/sdk";
import { ActorError, Code, defineActor } from "@callboard/sdk";
import type { ListActorsRequest } from "#sdk/gen/callboard/control/v1/control_pb";
import { ActorFilter, ActorOrder, ActorsService } from "#sdk/gen/callboard/control/v1/control_pb";
import { InsightService } from "#sdk/gen/callboard/control/v1/insight_pb";
import { scripted } from "./support/grpc-server.js";
import { all, realNode, until } from "./support/real-node.js";

const latch = new EventEmitter();

function readPrices(message: string, depth = 0): never {
  if (depth > 0) {
    readPrices(message, depth - 1);
  }
  throw new RangeError(message);
}

const shelf = defineActor({
  type: "Shelf",
  initial: () => ({ text: "" }),
  perAction: { hold: { turnTimeout: "10m" } },
  actions: {
    put(ctx, text: string) {
      ctx.state.text = text;
      ctx.tags["size"] = text.length > 5 ? "large" : "small";
      return text.length;
    },
    async hold() {
      const opened = once(latch, "open");
      latch.emit("held");
      await opened;
    },
    refuse() {
      throw new ActorError(Code.FAILED_PRECONDITION, "FULL", "No room.");
    },
    crash(_ctx, times: number) {
      try {
        readPrices("é\ud800".repeat(times), 3);
      } catch (cause) {
        throw new Error("no prices", { cause });
      }
    },
  },
});

const { client } = await realNode(shelf);
const keys = async (from: Client, options: ListOptions): Promise<string[]> =>
  (await all(from.actors.list(shelf, options))).map(({ actor }) => actor.key);

test("actors are listed by prefix, tag and size", async () => {
  for (const [key, text] of Object.entries({ "l-a": "middle", "l-b": "x", "l-c": "the largest one", other: "x" })) {
    await client.ref(shelf, key).put(text);
  }
  assert.deepEqual(await keys(client, { prefix: "l-" }), ["l-a", "l-b", "l-c"]);
  assert.deepEqual(await keys(client, { prefix: "l-", tags: { size: "large" } }), ["l-a", "l-c"]);
  assert.deepEqual(await keys(client, { prefix: "l-", largest: "state", limit: 2 }), ["l-c", "l-a"]);
  await assert.rejects(keys(client, { only: "idle" as "busy" }), /only must be one of busy, stuck, failing/);
  await assert.rejects(keys(client, { largest: "state", limit: 1_001 }), RangeError);
});

test("a type may be given by name, and an invalid type does not select all types", async () => {
  await client.ref(shelf, "named").put("x");
  assert.deepEqual((await all(client.actors.list("Shelf", { prefix: "named" }))).map(({ actor }) => actor.key), ["named"]);
  assert.equal((await client.actors.get("Shelf", "named")).revision, 1n);
  assert.deepEqual((await client.activity("Shelf")).types.map(({ type }) => type), ["Shelf"]);
  await assert.rejects(client.failures({ name: "Shelf" } as never), /actor type name or definition/);
});

test("a busy actor reports its running call, its host and its waiting calls", async () => {
  const held = once(latch, "held");
  const calls: Promise<unknown>[] = [client.ref(shelf, "busy").hold(undefined, { idempotencyKey: "first" })];
  await held;
  try {
    calls.push(client.ref(shelf, "busy").put("later", { idempotencyKey: "second" }));
    const info = await until(() => client.actors.get(shelf, "busy"), ({ mailbox }) => mailbox === 2);
    assert.deepEqual([info.condition, info.running?.action, info.running?.requestId], ["running", "hold", "first"]);
    assert.deepEqual(info.waiting.map(({ action, requestId }) => [action, requestId]), [["put", "second"]]);
    const { sessions } = await client.hosts();
    assert.deepEqual(sessions.map(({ host, types }) => [host, types]), [[info.running?.host, ["default/Shelf"]]]);
    assert.equal(sessions[0]?.host.version, "v7");
    assert.deepEqual(await keys(client, { only: "busy" }), ["busy"]);
    assert.deepEqual(await keys(client, { largest: "mailbox" }), ["busy"]);
  } finally {
    latch.emit("open");
    await Promise.all(calls);
  }
});

test("operators see the stack of a crash with its cause, however long its message is, and callers do not", async () => {
  const ref = client.ref(shelf, "failing");
  await assert.rejects(ref.refuse(), { reason: "FULL" });
  for (const times of [1, 50_000]) {
    await assert.rejects(ref.crash(times), (error: Error) => !`${error.message}${error.stack}`.includes("readPrices"));
  }
  const failures = await until(() => client.failures(shelf, { key: "failing" }), (found) => found.turns.length === 3);
  const turns = failures.turns.toSorted((a, b) => a.action.localeCompare(b.action));
  assert.deepEqual(turns.map(({ error }) => error?.reason), ["ACTION_ERROR", "ACTION_ERROR", "FULL"]);
  for (const { stackTrace } of turns.slice(0, 2)) {
    assert.match(stackTrace, /^Error: no prices\n {4}at .*crash[^]*\ncaused by RangeError: é\ufffd.*\n {4}at readPrices/);
  }
  assert.equal(turns[2]?.stackTrace, "");
  const { types, boundsMs } = await client.activity(shelf);
  const crash = types[0]?.actions.find(({ action }) => action === "crash");
  assert.deepEqual([crash?.host.count, crash?.failures], [2, { ACTION_ERROR: 2 }]);
  assert.ok(boundsMs.length > 0 && (crash?.host.totalMs ?? 0) > 0);
});

test("a trace returns matching turns with their values, up to its count", async () => {
  const options = { key: "traced", action: "put", values: true, valueBytes: 20, count: 2, lasts: "10m" } as const;
  const trace = await client.trace(shelf, options);
  await client.ref(shelf, "untraced").put("a");
  await assert.rejects(client.ref(shelf, "traced").refuse());
  await client.ref(shelf, "traced").put("b");
  await client.ref(shelf, "traced").put("c".repeat(30));
  const [first, second, ...more] = await all(trace);
  assert.deepEqual([first?.argument?.json, first?.reply?.json, first?.stateAfter?.json], ["b", 1, { text: "b" }]);
  assert.deepEqual([second?.argument?.cut, second?.argument?.bytes, more], [true, 32, []]);
});

test("closing or aborting a trace wakes its reader", async () => {
  const closed = await client.trace(shelf, { key: "quiet", lasts: "10m" });
  const waiting = all(closed);
  closed.close();
  assert.deepEqual(await waiting, []);
  const controller = new AbortController();
  const aborted = all(await client.trace(shelf, { key: "quiet", lasts: "10m", signal: controller.signal }));
  controller.abort();
  await assert.rejects(aborted, { reason: "CANCELLED" });
});

test("listing continues past empty pages, and sorts the largest states across all pages", async (t) => {
  const pages = [{ a: 5, b: 3 }, {}, { c: 9, d: 1 }];
  const asked: ListActorsRequest[] = [];
  const paged = await scripted(t, ActorsService.method.listActors, (call) => {
    const page = Number(call.request.pageToken);
    asked.push(call.request);
    const actors = Object.entries(pages[page] ?? {}).map(([key, size]) => ({ actor: { key }, stateBytes: BigInt(size as number) }));
    call.write({ actors, nextPageToken: page < 2 ? String(page + 1) : "", silentNodes: page === 1 ? [4n] : [] });
    call.end();
  });
  const silent: (readonly number[])[] = [];
  assert.deepEqual(await keys(paged, { only: "stuck", onSilent: (nodes) => silent.push(nodes) }), ["a", "b", "c", "d"]);
  assert.deepEqual(silent, [[4]]);
  assert.deepEqual(await keys(paged, { only: "failing", limit: 3 }), ["a", "b", "c"]);
  assert.deepEqual(await keys(paged, { largest: "state", limit: 2 }), ["c", "a"]);
  assert.deepEqual([asked[2]?.only, asked[5]?.only, asked[8]?.order], [ActorFilter.STUCK, ActorFilter.FAILING, ActorOrder.STATE]);
});

test("a trace is retried until it starts, and reports missing turns and a broken stream", async (t) => {
  let attempts = 0;
  const breaking = await scripted(t, InsightService.method.traceTurns, (call) => {
    if (++attempts === 2) {
      call.write({});
      call.write({ turns: [{ action: "put" }], dropped: 7n, silentNodes: [4n] });
    }
    call.emit("error", { code: status.UNAVAILABLE });
  });
  const trace = await breaking.trace(shelf);
  const seen: string[] = [];
  await assert.rejects(async () => {
    for await (const { action } of trace) {
      seen.push(action);
    }
  }, { reason: "CONNECTION_LOST" });
  assert.deepEqual([seen, trace.dropped, trace.silentNodes, attempts], [["put"], 7, [4], 2]);
});
