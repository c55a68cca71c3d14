/** Tests the context's time against the test clock of a real node. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { defineActor } from "@callboard/sdk";

import { advance, realNode } from "./support/real-node.js";

const DAY_MS = 86_400_000;

test("now and the deadline follow the test clock", async () => {
  const watch = defineActor({
    type: "Watch",
    initial: () => 0,
    actions: { read: (ctx) => ({ now: ctx.now().getTime(), deadline: ctx.deadline.getTime() }) },
  });
  const node = await realNode(watch);
  await advance(node, DAY_MS);
  const before = Date.now();
  const { now, deadline } = await node.client.ref(watch, "w").read();
  assert.ok(before <= now - DAY_MS && now - DAY_MS <= Date.now(), `${now - before} ms ahead`);
  assert.ok(deadline > now);
});
