/** Tests how the test kit retries one-way calls whose action fails. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { ActorError, Code, defineActor, jsonAction, to } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

const self = { type: "Mailer", actions: { send: jsonAction<string>("send"), note: jsonAction<string>("note") } };

/** The times of the attempts so far, in seconds after the start of the test. */
let tries: number[] = [];
let fail: () => void = () => undefined;

const mailer = defineActor({
  type: "Mailer",
  turnTimeout: "5s",
  outcomes: "1h",
  initial: () => ({ sent: [] as string[] }),
  perAction: {
    send: { retry: { attempts: 4, pause: "10s", maxPause: "15s", reasons: ["FULL"] }, turnTimeout: "1m" },
  },
  actions: {
    order(ctx, text: string) {
      ctx.tell(to(self, "m").send(text));
    },
    orderNote(ctx, text: string) {
      ctx.tell(to(self, "m").note(text));
    },
    send(ctx, text: string) {
      tries.push(ctx.now().getTime() / 1_000);
      ctx.state.sent.push(text);
      fail();
      return ctx.deadline.getTime() - ctx.now().getTime();
    },
    note(ctx, text: string) {
      tries.push(ctx.now().getTime() / 1_000);
      ctx.state.sent.push(text);
      fail();
    },
  },
});

function staged(error: () => Error, times: number) {
  tries = [];
  let left = times;
  fail = () => {
    if (left > 0) {
      left -= 1;
      throw error();
    }
  };
  return TestKit.of(mailer, "m", { now: new Date(0) });
}

const crash = () => new TypeError("fetch failed");
const refusal = (reason: string, tryAgain: boolean | "40s" = false) => () =>
  new ActorError(Code.UNAVAILABLE, reason, "No.", { tryAgain });

test("a one-way call whose action crashes is retried with growing pauses, and applied once", async () => {
  const kit = staged(crash, 3);
  await kit.order("hello");
  assert.equal(await kit.deliver(), 1);
  await kit.clock.advance("1h");
  assert.deepEqual(tries, [0, 10, 25, 40]);
  assert.deepEqual(kit.state.sent, ["hello"]);
  assert.deepEqual(kit.deadLetters, []);
});

test("a one-way call becomes a dead letter after its attempts, ten by default", async () => {
  const kit = staged(crash, Infinity);
  await kit.order("hello");
  await kit.clock.advance("1h");
  const [letter, ...others] = kit.deadLetters;
  assert.deepEqual(others, []);
  assert.deepEqual([letter?.action, letter?.argument, letter?.attempts, letter?.error.reason], ["send", "hello", 4, "ACTION_ERROR"]);
  tries = [];
  kit.clear();
  await kit.orderNote("bye");
  await kit.clock.advance("1h");
  assert.equal(tries.length, 10);
  assert.equal(kit.deadLetters[0]?.attempts, 10);
});

test("an ActorError is final unless it asks for a retry", async () => {
  for (const [error, expected] of [
    [refusal("NO_ADDRESS"), [0]],
    [refusal("FULL"), [0, 10]],
    [refusal("NO_ADDRESS", true), [0, 10]],
    [refusal("NO_ADDRESS", "40s"), [0, 40]],
  ] as const) {
    const kit = staged(error, 1);
    await kit.order("hello");
    await kit.clock.advance("1h");
    assert.deepEqual(tries, expected);
    assert.deepEqual(kit.deadLetters, []);
  }
});

test("a repeated key returns the stored error, but reruns a call that asked for a retry", async () => {
  const kit = staged(refusal("NO_ADDRESS"), 1);
  await assert.rejects(kit.send("a", { idempotencyKey: "k" }), { reason: "NO_ADDRESS" });
  await assert.rejects(kit.send("a", { idempotencyKey: "k" }), { reason: "NO_ADDRESS" });
  const again = staged(refusal("LATER", true), 1);
  await assert.rejects(again.send("a", { idempotencyKey: "k" }), { reason: "LATER", retry: "safe" });
  assert.equal(await again.send("a", { idempotencyKey: "k" }), 60_000, "the action has its own time limit");
});

test("a key counts as new when its outcome is forgotten", async () => {
  const kit = staged(crash, 0);
  await kit.note("a", { idempotencyKey: "k" });
  await kit.clock.advance("59m");
  await kit.note("a", { idempotencyKey: "k" });
  assert.equal(kit.state.sent.length, 1);
  await kit.clock.advance("1m");
  await kit.note("a", { idempotencyKey: "k" });
  assert.equal(kit.state.sent.length, 2);
});

test("a failing timer is recorded once, with its failure count", async () => {
  const shop = defineActor({
    type: "Shop",
    initial: () => ({}),
    idleTimeout: "1h",
    timers: { clean: "1m", look: "1m" },
    actions: {
      open() {},
      clean() {
        throw new Error("no broom");
      },
      look() {
        throw new ActorError(Code.NOT_FOUND, "NOTHING", "There is nothing to do.");
      },
    },
  });
  const kit = TestKit.of(shop, "s");
  await kit.open();
  await kit.clock.advance("30s");
  assert.deepEqual([...kit.deadLetters], []);
  await kit.clock.advance("5m");
  assert.deepEqual(kit.deadLetters.map(({ action, attempts }) => [action, attempts]), [["clean", 5]]);
  assert.match(kit.deadLetters[0]?.error.message ?? "", /no broom/);
});
