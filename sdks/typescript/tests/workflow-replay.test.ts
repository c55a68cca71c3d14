/** Tests JavaScript's values, errors, timers and races on a node that replays after every operation. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { setImmediate, setTimeout as pause } from "node:timers/promises";

import { create } from "@bufbuild/protobuf";
import { DurationSchema, Int64ValueSchema } from "@bufbuild/protobuf/wkt";
import { z } from "zod";

import type { Workflow } from "@callboard/sdk";
import { ActorError, Code, defineWorkflow, silentLogger } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";

import { until } from "./support/real-node.js";

type Body = (wf: Workflow) => Promise<unknown>;

const bodies: Body[] = [];
const any = defineWorkflow({ name: "Any", run: (wf, index: number) => (bodies[index] as Body)(wf) });
const rental = defineWorkflow({
  name: "Rental",
  signals: { extend: DurationSchema },
  status: DurationSchema,
  async run(wf, seconds: number) {
    wf.setStatus({ seconds: BigInt(seconds) + (await wf.signal("extend")).seconds });
    await wf.scope("last").signal("extend");
  },
});
const Order = z.object({ id: z.string().default(() => randomUUID()), at: z.number().default(() => Date.now()), count: z.number().default(1) });
const shop = defineWorkflow({ name: "Shop", input: Order, signals: { placed: Order }, run: async (wf) => void (await wf.signal("placed")) });
const node = await TestNode.start({ workflows: [any, rental, shop], alwaysReplay: true, logger: silentLogger });
after(() => node.stop());

async function start(body: Body) {
  const index = bodies.push(body) - 1;
  const run = node.client.workflow(any, String(index));
  await run.start(index);
  const waitsFor = (name: string) => until(() => run.status(), ({ waiting }) => waiting.some((wait) => wait.name === name));
  const warnings = async () => ((await run.status()).warnings ?? []).map(({ reason }) => reason);
  return Object.assign(run, { waitsFor, warnings });
}

test("a default that a replay would generate again gets a warning", async () => {
  const stable = { id: "a", at: 1 };
  const cases = [[{ at: 1 }, stable, "the field id of the input"], [stable, { id: "a" }, 'the field at of the signal "placed"'], [stable, stable]] as const;
  for (const [input, value, ...expected] of cases) {
    const run = node.client.workflow(shop, randomUUID());
    await run.start(input);
    await run.signal("placed", value);
    await run.result();
    assert.deepEqual(((await run.status()).warnings ?? []).map(({ message }) => message.split(" gets ")[0]), expected);
  }
});

test("a replay and an undo receive dates, maps and messages", async () => {
  const value = [new Uint8Array([1]).buffer, new Float32Array([NaN, 2]), new Date(5), new Map([[1n, new Set([Buffer.from("a")])]]), undefined, { a: undefined }, { $: ["Date", 1] }, [create(Int64ValueSchema, { value: 7n })]];
  const seen: unknown[] = [];
  const run = await start(async (wf) => {
    seen.push(await wf.step("all", () => value, { undo: (result) => seen.push(result) }));
    assert.deepEqual(await wf.step("lookalike", () => ({ $js: 1 })), { $js: 1 });
    assert.equal((await wf.step("match", () => /(?<digit>\d)/.exec("a1")))?.groups?.["digit"], "1");
    assert.deepEqual(await wf.step("rows", () => Object.assign([1], { parse() {} })), [1]);
    assert.equal(await wf.step("none", () => undefined as never, { result: DurationSchema }), undefined);
    throw new ActorError(Code.ABORTED, "DONE", "Done.");
  });
  await assert.rejects(run.result(), { reason: "DONE" });
  assert.ok(seen.length > 2);
  seen.forEach((each) => assert.deepEqual(each, value));
});

test("other arguments block a run, but another order of a set does not", async () => {
  const items = [1, 2];
  let executions = 0;
  const run = await start(async (wf) => {
    assert.equal(await wf.step("same", (_, set) => set.size, { args: [new Set(items.reverse())] }), 2);
    await wf.step("drifting", (_, count) => count + 1, { args: [executions++] });
    await wf.now("end");
  });
  await assert.rejects(run.result(), { reason: "RUN_BLOCKED", message: /drifting/ });
});

test("an error keeps its class and fields, and still fails the run", async () => {
  const run = await start(async (wf) => {
    // A replay has never seen an instance of this class, as in a new process.
    class Down extends RangeError {
      code = "down";
      since = new Date(5);
      describe(): string {
        return `${this.code} since ${this.since.getTime()}`;
      }
    }
    const error: unknown = await wf.step("connect", () => Promise.reject(new Down("refused")), { retry: { attempts: 1 } }).catch((thrown) => thrown);
    assert.equal(Object(error).own.code, "down");
    assert.equal(error instanceof Down && error.describe(), "down since 5");
    assert.deepEqual([ActorError, RangeError, TypeError].map((type) => error instanceof type), [true, true, false]);
    await wf.now("replayed");
    throw error;
  });
  await assert.rejects(run.result(), { reason: "ACTION_ERROR", code: Code.INTERNAL });
});

test("a checkpoint reaches the next attempt", async () => {
  const run = await start((wf) =>
    wf.step("copy", ({ attempt, checkpoint, heartbeat }) => {
      if (attempt > 1) return checkpoint;
      assert.throws(() => heartbeat("x".repeat(16_384)), RangeError);
      [1, 2].forEach(heartbeat);
      throw new Error("interrupted");
    }, { retry: { pause: 1 } }),
  );
  assert.equal(await run.result(), 2);
});

const FOREIGN_WAITS: [string, () => Promise<unknown>][] = [
  ["setTimeout", () => new Promise((resolve) => setTimeout(resolve, 50))],
  ["setTimeout", () => pause(3_000)],
  ["AbortSignal.timeout", () => new Promise((resolve) => AbortSignal.timeout(50).addEventListener("abort", resolve))],
  ["fetch", () => fetch(String(node.connection.server)).catch(() => {})],
];
for (const [name, wait] of FOREIGN_WAITS) {
  test(`${name} blocks a run if it wins a race`, async () => {
    const run = await start((wf) => Promise.race([wf.signal("never"), wait()]).then(() => wf.step("effect", () => assert.fail())));
    await assert.rejects(run.result(), { reason: "RUN_BLOCKED", message: new RegExp(`${name} at workflow-replay.test.[jt]s:\\d+`) });
    await run.cancel();
  });
}

test("a timer blocks a run if it wins against an async function", async () => {
  const run = await start((wf) => Promise.race([(async () => await wf.signal("never"))(), pause(50)]));
  await assert.rejects(run.result(), { reason: "RUN_BLOCKED", message: /setTimeout at/ });
  await run.cancel();
});

const DELAYS: Record<string, (wf: Workflow) => Promise<unknown>> = {
  "a timer": () => new Promise((resolve) => setTimeout(resolve, 700)),
  "a race of timers": () => pause(5).then(() => {
    const loser = new AbortController();
    return Promise.race([pause(5), pause(60_000, undefined, { signal: loser.signal })]).finally(() => loser.abort());
  }),
  "a timer that wins wf.race": (wf) => wf.race("race", { never: (wf) => wf.signal("never"), nap: () => pause(50) }),
};
/** A module's variable, because a step that changes a local variable gets a warning of its own. */
const recorded: string[] = [];
const record = (effect: string): number => recorded.push(effect);
for (const [name, delay] of Object.entries(DELAYS)) {
  test(`${name} in a parallel branch only warns`, async () => {
    recorded.length = 0;
    const run = await start(async (wf) => {
      await Promise.all([wf.signal("first"), delay(wf).then(() => wf.step("late", () => record("late"))).then(() => wf.signal("second"))]);
      return wf.step("last", () => record("last"));
    });
    await run.waitsFor("second");
    await run.signal("first");
    await run.signal("second");
    assert.deepEqual([await run.result(), await run.warnings()], [2, ["FOREIGN_WAIT"]]);
  });
}

test("I/O without pending operations only warns", async () => {
  const run = await start((wf) => readFile(new URL(import.meta.url)).then(() => wf.step("effect", () => 1)));
  assert.equal(await run.result(), 1);
  assert.deepEqual((await run.status()).warnings?.map(({ reason }) => reason), ["FOREIGN_WAIT"]);
});

test("a race of timers in the background blocks no run", async () => {
  const run = await start(async (wf) => {
    const background = Promise.race([pause(5), pause(10)]);
    await wf.step("slow", () => background);
    return wf.step("next", () => 1);
  });
  assert.equal(await run.result(), 1);
});

test("a signal ends a loop that races the same promise against quick steps", async () => {
  const run = await start(async (wf) => {
    const stop = wf.signal("stop");
    await Promise.race([stop, wf.signal("go")]);
    await wf.signal("resume");
    for (let round = 0; round < 10; round += 1) {
      if (await Promise.race([stop, wf.step(`work-${round}`, () => false)])) return "stopped";
    }
    return "finished";
  });
  await run.signal("go");
  await run.waitsFor("resume");
  await run.signal("stop", true);
  await run.signal("resume");
  assert.equal(await run.result(), "stopped");
});

test("a branch that yields ends its reaction before the next outcome", async () => {
  const run = await start(async (wf) => {
    let events = "";
    await Promise.all(["a", "b"].map(async (name) => {
      await wf.step(name, () => pause(1));
      events += name;
      await setImmediate().then(() => setImmediate());
      events += name;
    }));
    return wf.step("copy", (_, text) => text, { args: [events] });
  });
  assert.match(String(await run.result()), /aabb|bbaa/);
  assert.deepEqual((await run.status()).warnings ?? [], []);
});

/** Each function loses a race with a wait for `stop`, and returns the code that later reads that signal. */
const LOST_RACES: Record<string, (wf: Workflow) => Promise<() => unknown>> = {
  "a new wait": async (wf) => {
    await Promise.race([wf.signal("stop"), wf.now("won")]);
    return async () => (await wf.scope("next").signal("stop", { timeout: 0 }))?.value;
  },
  "a new wait, also if the race ended at once": async (wf) => {
    const expired = wf.now("won");
    await expired;
    await Promise.race([wf.signal("stop"), expired]);
    return async () => (await wf.scope("next").signal("stop", { timeout: 0 }))?.value;
  },
  "a new wait, also if a callback labels the loser": async (wf) => {
    await Promise.race([wf.signal("stop").then((value) => ({ kind: "stop", value })), wf.now("won")]);
    return async () => (await wf.scope("next").signal("stop", { timeout: 0 }))?.value;
  },
  "the same promise": async (wf) => {
    const stop = wf.signal("stop");
    await Promise.any([stop, wf.now("won")]);
    return () => stop;
  },
  "a callback with an effect": async (wf) => {
    let received: unknown;
    await Promise.race([wf.signal("stop").then((value) => (received = value)), wf.now("won")]);
    return () => received;
  },
};
for (const [reader, lose] of Object.entries(LOST_RACES)) {
  test(`after a lost race, a signal reaches ${reader}`, async () => {
    const run = await start((wf) => lose(wf).then((read) => wf.signal("go").then(read)));
    await run.waitsFor("go");
    await run.signal("stop", 7);
    await run.signal("go");
    assert.equal(await run.result(), 7);
  });
}

/** Each function leaves a wait for `stop` that cannot be paused at once. */
const ACTIVE_LOSERS: Record<string, Body> = {
  "has lost twice": async (wf) => {
    const stop = wf.signal("stop");
    await Promise.race([stop, wf.step("one", () => 1)]);
    await Promise.race([stop, wf.step("two", () => 2)]);
  },
  "has lost inside an async function": (wf) => Promise.race([(async () => await wf.signal("stop"))(), wf.step("one", () => 1)]),
  "has lost with a callback": (wf) => Promise.race([wf.signal("stop").then((value) => String(value)), wf.step("one", () => 1)]),
};
for (const [name, lose] of Object.entries(ACTIVE_LOSERS)) {
  test(`a wait that ${name} leaves a signal to a later wait`, async () => {
    const run = await start((wf) => lose(wf).then(() => wf.scope("next").signal("stop")));
    await run.waitsFor("next/stop");
    await run.signal("stop", 1);
    await run.signal("stop", 2).catch((error) => assert.equal(error.reason, "RUN_FINISHED"));
    assert.equal(await run.result(), 1);
  });

  test(`a wait that ${name} is reported if it takes a signal between two rounds`, async () => {
    const run = await start((wf) => lose(wf).then(() => wf.signal("go")).then(() => wf.scope("next").signal("stop", { timeout: 0 })));
    await run.waitsFor("go");
    await run.signal("stop");
    await run.signal("go");
    await run.result();
    assert.deepEqual(await run.warnings(), ["OVERLAPPING_WAITS"]);
  });
}

const RESTARTING_LOSERS: Record<string, Body> = {
  "has lost against a sleep": (wf) => Promise.race([wf.signal("stop"), wf.sleep("nap", 1)]),
  ...ACTIVE_LOSERS,
};
for (const [name, lose] of Object.entries(RESTARTING_LOSERS)) {
  test(`a wait that ${name} leaves a signal to the round after a restart, or is reported`, async () => {
    let finish = (): void => {};
    const signalled = new Promise<void>((resolve) => (finish = resolve));
    const next = bodies.push(async (wf) => (await wf.signal("stop", { timeout: 0 })) !== undefined) - 1;
    const run = await start((wf) => lose(wf).then(() => wf.step("slow", () => signalled)).then(() => wf.restart(next)));
    await run.waitsFor("slow");
    await run.signal("stop");
    finish();
    const hasReceived = await run.result();
    assert.deepEqual(await run.warnings(), hasReceived ? [] : ["OVERLAPPING_WAITS"]);
  });
}

test("a poll of a paused wait is reported", async () => {
  const run = await start(async (wf) => {
    const stop = wf.signal("stop");
    await Promise.race([stop, wf.now("won")]);
    return Promise.race([stop, "not yet"]);
  });
  assert.deepEqual([await run.result(), await run.warnings()], ["not yet", ["OVERLAPPING_WAITS"]]);
});

test("two intended waits receive their signals in order", async () => {
  const run = await start((wf) => Promise.all([wf.signal("vote"), wf.step("work", () => 1).then(() => wf.scope("next").signal("vote"))]));
  await run.waitsFor("next/vote");
  await run.signal("vote", 1);
  await run.signal("vote", 2);
  assert.deepEqual([await run.result(), await run.warnings()], [[1, 2], ["OVERLAPPING_WAITS"]]);
});

test("a caller starts a run with a signal, and watches its status", async () => {
  const run = node.client.workflow(rental, "a");
  assert.equal((await run.signalWithStart("extend", { seconds: 2n }, 1)).created, true);
  const updates = run.watch();
  while ((await updates.next()).value?.customStatus?.seconds !== 3n) {}
  assert.equal((await run.customStatus())?.seconds, 3n);
  assert.equal((await run.signalWithStart("extend", {}, 9)).created, false);
  assert.equal((await updates.next()).value?.status, "completed");
  assert.equal((await updates.next()).done, true);
});
