/**
 * Listing, retrying and dropping dead letters by a filter, on a real node.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import { defineActor, to } from "@callboard/sdk";

import { all, realNode, until } from "./support/real-node.js";

let isBroken = true;

const sink = defineActor({
  type: "Sink",
  initial: () => ({ taken: 0 }),
  perAction: { take: { retry: { attempts: 1 } }, spoil: { retry: { attempts: 1 } } },
  actions: {
    take(ctx) {
      assert.ok(!isBroken);
      ctx.state.taken += 1;
    },
    spoil: () => assert.fail(),
  },
});

const source = defineActor({
  type: "Source",
  actions: {
    flood(ctx, count: number) {
      for (let number = 0; number < count; number += 1) {
        ctx.tell(to(sink, "s").take());
        ctx.tell(to(sink, "s").spoil());
      }
    },
  },
});

test("dead letters are listed, retried and dropped by a filter, over several batches", async () => {
  const { client } = await realNode(sink, source);
  const letters = client.deadLetters;
  await client.ref(source, "s").flood(110);
  await until(() => all(letters.list()), (found) => found.length === 220);
  assert.equal((await all(letters.list({ action: "take", targetType: "Sink", diedSince: new Date(1), timeout: "1m" }))).length, 110);
  await assert.rejects(letters.dropAll({ acton: "spoil" } as never), /Unknown field "acton"/);
  for (const filter of [{ diedBefore: new Date(0) }, { sourceType: "Other" }, { reason: "OTHER" }, { channel: "other" }]) {
    assert.equal((await letters.dropAll(filter)).dropped, 0);
  }
  assert.deepEqual(await letters.dropAll({ action: "spoil" }), { dropped: 110, failures: [] });
  isBroken = false;
  assert.deepEqual(await letters.retryAll({}), { retried: 110, failures: [] });
  const { state } = await until(() => client.getState(sink, "s"), (found) => found.state?.taken === 110);
  assert.deepEqual([state, await all(letters.list())], [{ taken: 110 }, []]);
});
