import assert from "node:assert/strict";
import { test } from "node:test";

import { TestNode } from "@callboard/sdk/testing";

import { crm } from "./crm.js";
import { onboard } from "./onboard.js";
import { wallet } from "./wallet.js";

test("an approved account is credited once, and finishes its trial", async (t) => {
  const node = await TestNode.start({ actors: [wallet], workflows: [onboard] });
  t.after(() => node.stop());

  const run = node.client.workflow(onboard, "ada");
  await run.start({ email: "ada" });
  await run.signal("approved");
  await node.advance("29d");
  assert.deepEqual((await run.status()).waiting.map(({ name }) => name), ["trial"]);
  await node.advance("2d");
  assert.equal(await run.result(), "account-ada");
  assert.deepEqual((await node.client.getState(wallet, "account-ada")).state, { cents: 10 });
});

test("an account that nobody approves is deleted", async (t) => {
  const node = await TestNode.start({ actors: [wallet], workflows: [onboard] });
  t.after(() => node.stop());

  const run = node.client.workflow(onboard, "bob");
  await run.start({ email: "bob" });
  await node.advance("6d");
  assert.ok(crm.emails.has("bob"));
  await node.advance("2d");
  await assert.rejects(run.result(), { reason: "NOT_APPROVED" });
  assert.ok(!crm.emails.has("bob"));
});
