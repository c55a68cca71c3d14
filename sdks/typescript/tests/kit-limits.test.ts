/**
 * The test kit enforces the limits and timeouts of a node.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import type { ActionSettings, Ctx } from "@callboard/sdk";
import { defineActor, jsonAction, to } from "@callboard/sdk";
import type { KitCallOptions } from "@callboard/sdk/testing";
import { TestKit } from "@callboard/sdk/testing";

type Body = (ctx: Ctx<{ text: string }>) => unknown;

const other = { type: "Other", actions: { hit: jsonAction("hit"), remove: jsonAction("$delete") } };
const MANY = Object.fromEntries(Array.from({ length: 65 }, (_, index) => [`m${index}`, ""]));
const times = <T>(count: number, make: () => T): T[] => Array.from({ length: count }, make);

/** A kit for an actor whose action `go` changes the state and then runs `body`. */
function kitOf(body: Body, key = "k", go: ActionSettings = {}) {
  const subject = defineActor({
    type: "Subject",
    initial: () => ({ text: "" }),
    perAction: { go },
    actions: {
      async go(ctx, _argument?: string) {
        ctx.state.text = "ran";
        const result = await body(ctx);
        return typeof result === "string" ? result : undefined;
      },
      async *stream() {
        yield "x".repeat(2 ** 20);
      },
    },
  });
  const kit = TestKit.of(subject, key);
  kit.stub(other, { hit: () => undefined });
  return kit;
}

test("a call over a limit is refused", async () => {
  const cases: [string, string, KitCallOptions, string][] = [
    ["k", "x".repeat(2 ** 20), {}, "PAYLOAD_TOO_LARGE"],
    ["k", "", { metadata: MANY }, "METADATA_TOO_LARGE"],
    ["k", "", { metadata: { a: "x".repeat(8192) } }, "METADATA_TOO_LARGE"],
    ["k", "", { idempotencyKey: "é".repeat(65) }, "INVALID_ARGUMENT"],
    ["é".repeat(257), "", {}, "INVALID_ACTOR_KEY"],
  ];
  for (const [key, argument, options, reason] of cases) {
    await assert.rejects(kitOf(() => undefined, key).go(argument, options), { reason });
  }
  const kit = kitOf((ctx) => void (ctx.tags["a"] = "x".repeat(4091)), "k".repeat(512));
  await kit.go("x".repeat(2 ** 20 - 2), { metadata: { a: "x".repeat(8191) }, idempotencyKey: "i".repeat(128) });
});

test("a turn over a limit is discarded", async () => {
  const cases: [Body, string][] = [
    [() => "x".repeat(2 ** 20), "PAYLOAD_TOO_LARGE"],
    [(ctx) => void (ctx.state.text = "x".repeat(2 ** 21)), "STATE_TOO_LARGE"],
    [(ctx) => void (ctx.tags["a"] = "x".repeat(4092)), "STATE_TOO_LARGE"],
    [(ctx) => times(5, () => ctx.broadcast("news", "x".repeat(1e6))), "PAYLOAD_TOO_LARGE"],
    [(ctx) => Object.keys(MANY).forEach((name) => ctx.setReplyMetadata(name, "")), "METADATA_TOO_LARGE"],
    [(ctx) => times(1025, () => ctx.tell(to(other, "o").hit())), "INVALID_HOST_ANSWER"],
    [(ctx) => ctx.tell(to(other, "k".repeat(513)).hit()), "INVALID_HOST_ANSWER"],
    [(ctx) => ctx.tell(to(other, "o").remove()), "INVALID_HOST_ANSWER"],
    [(ctx) => ctx.tell(to(other, "o").hit(), { delay: 4e12 }), "INVALID_HOST_ANSWER"],
    [(ctx) => ctx.broadcast("c".repeat(129), 1), "INVALID_HOST_ANSWER"],
    [(ctx) => ctx.broadcast("news", 1, { metadata: MANY }), "INVALID_HOST_ANSWER"],
    [(ctx) => Promise.all(times(1025, () => ctx.ref(other, "o").hit())), "INVALID_ARGUMENT"],
  ];
  for (const [body, reason] of cases) {
    const kit = kitOf(body);
    await assert.rejects(kit.go(), { reason }, String(body));
    assert.deepEqual([kit.state, kit.effects, kit.broadcasts], [{ text: "" }, [], []]);
  }
  await assert.rejects(kitOf(() => undefined).stream().next(), { reason: "PAYLOAD_TOO_LARGE" });
});

test("a turn over its timeout runs three times, by the real clock or the kit's", async () => {
  const block = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  const hang: Body = (ctx) => once(ctx.signal, "abort");
  for (const [wait, turnTimeout] of [[block, 20], [hang, 20], [hang, 8_000]] as const) {
    const attempts: number[] = [];
    const kit = kitOf((ctx) => attempts.push(ctx.attempt) && wait(ctx), "k", { turnTimeout });
    const call = () => assert.rejects(kit.go("", { idempotencyKey: "once" }), { reason: "TURN_CRASHED_HOST" });
    const refused = call();
    if (turnTimeout > 20) {
      await setImmediate();
      await kit.clock.advance("1m");
    }
    await refused;
    await call();
    assert.deepEqual([attempts, kit.state], [[1, 2, 3], { text: "" }]);
  }
});

test("a caller that times out first may retry", async () => {
  let hangs = true;
  const kit = kitOf((ctx) => hangs && once(ctx.signal, "abort"));
  await assert.rejects(kit.go("", { idempotencyKey: "k", timeout: 20 }), { reason: "DEADLINE_EXCEEDED", retry: "same-id" });
  hangs = false;
  await kit.go("", { idempotencyKey: "k" });
  assert.equal(kit.state.text, "ran");
});

test("a type that a node would refuse is refused", () => {
  assert.throws(() => kitOf(() => undefined, "k", { retry: { attempts: 1_001 } }), /attempts of go is 1001/);
  assert.throws(() => TestKit.of(defineActor({ type: "My cart", actions: {} })), /type name/);
});

test("a turn timeout of 0 means the default, as on a node", async () => {
  assert.equal(await kitOf(() => "done", "k", { turnTimeout: 0 }).go(), "done");
});
