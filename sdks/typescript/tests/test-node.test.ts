/** Tests the kit that starts a real node. The README's samples cover queries, projections and timers. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { ActorError, Code, connect, defineActor, jsonAction, silentLogger, to } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";

import { setVariables } from "./support/variables.js";

const first = defineActor({
  type: "Account",
  initial: () => ({ cents: 0 }),
  actions: { add: (ctx, cents: number) => (ctx.state.cents += cents) },
});

test("a deploy keeps the states, and a stored actor gets the added fields", async (t) => {
  const second = defineActor({
    type: "Account",
    initial: () => ({ cents: 0, limit: 10, byDay: {} as Record<string, number> }),
    fillMissing: true,
    actions: { add: (ctx, cents: number) => (ctx.state.byDay["monday"] = ctx.state.cents += Math.min(cents, ctx.state.limit)) },
  });
  const node = await TestNode.start({ actors: [first] });
  t.after(() => node.stop());
  await node.client.ref(first, "a").add(5);
  await node.deploy([second]);
  assert.deepEqual((await node.client.getState(second, "a")).state, { cents: 5, limit: 10, byDay: {} });
  assert.equal(await node.client.ref(second, "a").add(50), 15);
});

test("now and the deadline follow the test clock", async (t) => {
  const dayMs = 86_400_000;
  const watch = defineActor({
    type: "Watch",
    actions: { read: (ctx) => ({ now: ctx.now().getTime(), deadline: ctx.deadline.getTime() }) },
  });
  const node = await TestNode.start({ actors: [watch] });
  t.after(() => node.stop());
  await node.advance(dayMs);
  const before = Date.now();
  const { now, deadline } = await node.client.ref(watch, "w").read();
  assert.ok(before <= now - dayMs && now - dayMs <= Date.now(), `${now - before} ms ahead`);
  assert.ok(deadline > now);
});

test("the variables that point to another cluster are ignored", async (t) => {
  setVariables(t, {
    CALLBOARD_SERVER: "https://127.0.0.1:1",
    CALLBOARD_CA: "missing.pem",
    CALLBOARD_TOKEN: "other",
    CALLBOARD_HOST_TYPES: "Other",
    CALLBOARD__STORE__URL: "postgres://127.0.0.1:1/other",
  });
  const node = await TestNode.start({ actors: [first] });
  t.after(() => node.stop());
  assert.equal(await node.client.ref(first, "a").add(5), 5);
});

test("a missing program is reported with the two ways to provide it", async (t) => {
  setVariables(t, { CALLBOARD: "no-such-callboard" });
  await assert.rejects(TestNode.start(), /"no-such-callboard".*on the PATH, or set CALLBOARD/);
});

test("the node's refusal to advance is reported, and stop ends the node", async (t) => {
  const node = await TestNode.start({ actors: [first] });
  t.after(() => node.stop());
  await assert.rejects(node.advance("900000h"), /Cannot advance the clock: .*at most/);
  await node.stop();
  const client = connect(node.connection);
  t.after(() => client.close());
  await assert.rejects(client.ref(first, "a").add(1, { timeout: "200ms" }));
});

test("a number in an error's metadata arrives as text, and an endless delay fails only its turn", async (t) => {
  const self = { type: "Shop", actions: { buy: jsonAction<void, void>("buy") } };
  const shop = defineActor({
    type: "Shop",
    actions: {
      buy() {
        throw new ActorError(Code.FAILED_PRECONDITION, "SOLD_OUT", "Sold out.", { metadata: { left: 3 as never } });
      },
      later: (ctx, delay: number) => ctx.setTimer("buy", to(self, "s").buy(), { delay }),
    },
  });
  const node = await TestNode.start({ actors: [shop], logger: silentLogger });
  t.after(() => node.stop());
  const ref = node.client.ref(shop, "s");
  await assert.rejects(ref.buy(), (error: ActorError) => error.reason === "SOLD_OUT" && error.metadata["left"] === "3");
  for (const delay of [Number.MAX_SAFE_INTEGER, Number.MAX_VALUE]) {
    await assert.rejects(ref.later(delay), /duration|delay/);
  }
});
