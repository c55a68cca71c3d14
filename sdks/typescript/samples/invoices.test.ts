import assert from "node:assert/strict";
import { test } from "node:test";

import { TestNode } from "@callboard/sdk/testing";

import { debt, invoice } from "./invoices.js";
import { lot } from "./lot.js";

test("an invoice is found by a query, and reaches its projection", async (t) => {
  const node = await TestNode.start({ actors: [invoice, debt] });
  t.after(() => node.stop());

  await node.client.ref(invoice, "i1").update({ customer: "ada", due: 40 });
  const { rows } = await node.client.query(invoice, "unpaid", { least: 0 });
  assert.equal(rows[0]?.key, "i1");

  await node.settle();
  assert.deepEqual((await node.client.getState(debt, "ada")).state, { total: 40 });
});

test("a lot closes 30 seconds after the last bid", async (t) => {
  const node = await TestNode.start({ actors: [lot] });
  t.after(() => node.stop());

  await node.client.ref(lot, "l1").bid(5);
  await node.advance("30s");
  assert.deepEqual((await node.client.getState(lot, "l1")).state, { highest: 5, open: false });
});
