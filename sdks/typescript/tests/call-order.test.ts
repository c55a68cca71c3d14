/**
 * Tests the order of one client's calls to one actor: the queue in isolation, and against a real node with a small
 * mailbox.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import { ActorError, Code, connect, defineActor } from "@callboard/sdk";

import { CallOrder } from "#sdk/client/call-order";
import type { QueuedCall } from "#sdk/client/call-queue";
import { CallQueue, QUEUED_CALLS_MAX } from "#sdk/client/call-queue";
import { StreamTransport } from "#sdk/client/stream";
import { UnaryTransport } from "#sdk/client/unary";
import { realNode, until } from "./support/real-node.js";

/**
 * Creates a queue with one call per character. `sent` returns the calls that were sent since the last check. "b<a"
 * means that b was sent with a as its predecessor.
 */
function queueOf(ids: string) {
  let now = 0;
  let timer: { task: () => void; at: number } | undefined;
  const sends: string[] = [];
  const queue = new CallQueue({
    now: () => now,
    later(task, delayMs) {
      timer = { task, at: now + delayMs };
      return () => (timer = undefined);
    },
  });
  const add = (id: string): QueuedCall => queue.add(id, (after) => sends.push(after === "" ? id : `${id}<${after}`));
  const pass = (ms: number): void => {
    const end = now + ms;
    while (timer !== undefined && timer.at <= end) {
      now = timer.at;
      timer.task();
    }
    now = end;
  };
  const calls = [...ids].map(add) as [QueuedCall, QueuedCall, QueuedCall, QueuedCall];
  return { queue, calls, add, pass, sent: () => sends.splice(0).join(" "), hasTimer: () => timer !== undefined };
}

test("calls are pipelined, and each names the nearest unanswered one", () => {
  const { queue, calls, add, sent, hasTimer } = queueOf("abc");
  queue.answered(calls[2]);
  add("d");
  assert.deepEqual([sent(), hasTimer()], ["a b<a c<b d<b", false]);
});

test("after a refusal, calls are sent again in order with a growing window", () => {
  const { queue, calls: [a, b, c, d], add, pass, sent } = queueOf("abcd");
  sent();
  queue.refused(a, 100);
  [b, c, d].forEach((call) => queue.outOfOrder(call));
  add("e");
  pass(99);
  assert.equal(sent(), "");
  pass(1);
  assert.equal(sent(), "a");
  queue.answered(a);
  assert.equal(sent(), "b c<b");
  queue.answered(b);
  assert.equal(sent(), "d<c e<d");
});

test("a slow call does not hold back the calls behind it", () => {
  const { queue, calls, pass, sent } = queueOf("abcd");
  calls.forEach((call) => queue.refused(call, 1));
  sent();
  pass(200);
  assert.equal(sent(), "a b<a c<b d<c");
});

test("OUT_OF_ORDER waits for the predecessor's answer, and cannot spin without one", () => {
  const { queue, calls: [a, b], pass, sent } = queueOf("ab");
  let sends = 0;
  for (let ms = 0; ms < 5_000; ms += 1, pass(1)) {
    if (sent() !== "") {
      sends += 1;
      queue.outOfOrder(b);
    }
  }
  assert.ok(sends > 5 && sends < 15, `${sends} sends`);
  queue.answered(a);
  assert.equal(sent(), "b");
  queue.outOfOrder(b);
  assert.equal(sent(), "");
});

test("calls cancelled together are not sent and their successors proceed", () => {
  const { queue, calls: [a], add, pass, sent, hasTimer } = queueOf("a");
  queue.refused(a, 5_000);
  const [b, c] = [add("b"), add("c")];
  sent();
  [a, b, b].forEach((call) => queue.abandoned(call));
  pass(0);
  assert.equal(sent(), "c");
  queue.refused(c, 5_000);
  queue.abandoned(c);
  assert.deepEqual([queue.size, hasTimer()], [0, false]);
});

test("a repeated idempotency key is no predecessor", () => {
  assert.equal(queueOf("abac").sent(), "a b<a a<b c<b");
});

test("a full queue refuses a call, and only for its own actor", () => {
  const order = new CallOrder();
  const join = (key: string, id: number) =>
    order.join({ $typeName: "callboard.type.v1.ActorId", system: "", type: "T", key }, String(id), () => undefined);
  const places = Array.from({ length: QUEUED_CALLS_MAX }, (_, id) => join("a", id));
  assert.throws(() => join("a", -1), { reason: "TOO_MANY_CALLS" });
  join("b", -1);
  places[0]?.answered();
  join("a", -1);
});

const feed = defineActor({
  type: "Feed",
  mailboxLimit: 20,
  initial: () => ({ seen: [] as number[] }),
  actions: {
    event: (ctx, number: number) => void ctx.state.seen.push(number),
    take(ctx) {
      if (ctx.state.seen.length === 0) {
        throw new ActorError(Code.UNAVAILABLE, "EMPTY", "Nothing yet.", { tryAgain: true });
      }
      return ctx.state.seen.length;
    },
  },
});
const node = realNode(feed);

for (const [transport, { prototype }] of [["stream", StreamTransport], ["unary", UnaryTransport]] as const) {
  test(`asks and tells over the ${transport} transport keep their order when the mailbox is full`, async (t) => {
    const client = connect({ server: (await node).server, transport, timeout: "2m" });
    t.after(() => client.close());
    const attempts = t.mock.method(prototype, "attempt");
    const ref = client.ref(feed, transport);
    const numbers = Array.from({ length: 400 }, (_, number) => number);
    const call = (number: number): Promise<unknown> => {
      const options = { idempotencyKey: `event-${number}` };
      return number % 3 === 0 ? ref.event(number, options) : client.send(ref, feed.actions.event, number, options);
    };
    await Promise.all(numbers.flatMap((number) => (number % 50 === 0 ? [number, number] : [number])).map(call));
    const { state } = await until(() => client.getState(feed, transport), (found) => found.state?.seen.length === numbers.length);
    assert.deepEqual(state?.seen, numbers);
    const count = attempts.mock.callCount();
    assert.ok(count > 420 && count < 6 * numbers.length, `${count} attempts`);
  });
}

test("a call that its action asks to retry lets later calls go first", async (t) => {
  const ref = (await node).client.ref(feed, "empty");
  const attempts = t.mock.method(StreamTransport.prototype, "attempt");
  const taking = ref.take();
  await until(async () => attempts.mock.callCount(), (count) => count > 2);
  await ref.event(1, { timeout: "30s" });
  assert.equal(await taking, 1);
});

test("a call that cannot be encoded does not hold up later calls", async () => {
  const ref = (await node).client.ref(feed, "unsendable");
  // The timeout does not fit its field in the request.
  await assert.rejects(ref.event(1, { timeout: 2 ** 33 }), /uint32/);
  await ref.event(2, { timeout: "20s" });
});
