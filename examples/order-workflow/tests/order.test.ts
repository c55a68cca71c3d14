import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { test } from "node:test";

import { TestNode } from "@callboard/sdk/testing";

import type { Order } from "../src/order.js";
import { defineWorkflows } from "../src/order.js";
import { Mail, Payments } from "../src/services.js";
import { stock } from "../src/stock.js";

const FULL_STOCK = { available: 10, reserved: [] };

async function startShop(t: TestContext, { payments = new Payments(), mail = new Mail() } = {}) {
  const { order, notify } = defineWorkflows(payments, mail);
  const node = await TestNode.start({ actors: [stock], workflows: [order, notify], alwaysReplay: true });
  t.after(() => node.stop());
  await node.client.ref(stock, "lamp").add(10);
  return {
    node,
    mail,
    charges: () => [...payments.charges.values()],
    stock: async () => (await node.client.getState(stock, "lamp")).state,
    async place(id: string, changes: Partial<Order> = {}) {
      const run = node.client.workflow(order, id);
      await run.start({ customer: "ada", item: "lamp", quantity: 2, cents: 900, ...changes });
      await node.settle();
      return run;
    },
  };
}

test("a shipped order is charged, leaves the stock, and notifies the customer", async (t) => {
  const shop = await startShop(t);
  const run = await shop.place("o1");
  await shop.node.advance("2d");
  await run.signal("shipped", "P7");
  assert.deepEqual(await run.result(), { parcel: "P7", notified: true });
  assert.deepEqual(shop.charges(), [{ order: "o1", cents: 900, refunded: false }]);
  assert.deepEqual(await shop.stock(), { available: 8, reserved: [] });
  assert.deepEqual(shop.mail.sent, ["ada: Parcel P7 has shipped"]);
});

test("a late order and a cancelled order are refunded, and release their stock", async (t) => {
  const shop = await startShop(t);
  const late = await shop.place("o1");
  const cancelled = await shop.place("o2");
  await cancelled.cancel();
  await shop.node.advance("4d");
  await assert.rejects(late.result(), { reason: "NOT_SHIPPED" });
  await assert.rejects(cancelled.result(), { reason: "RUN_CANCELLED" });
  assert.deepEqual(shop.charges().map((it) => it.refunded), [true, true]);
  assert.deepEqual(await shop.stock(), FULL_STOCK);
});

test("a rejected order takes no money and no stock", async (t) => {
  const shop = await startShop(t);
  const orders = { INVALID_ORDER: { quantity: -1 }, OUT_OF_STOCK: { quantity: 11 }, CARD_DECLINED: { cents: 200_000 } };
  for (const [reason, changes] of Object.entries(orders)) {
    const run = await shop.place(reason, changes);
    await assert.rejects(run.result(), { reason });
  }
  assert.deepEqual(shop.charges(), []);
  assert.deepEqual(await shop.stock(), FULL_STOCK);
});

test("a charge whose replies are lost is made once, and refunded", async (t) => {
  let attempts = 0;
  class LostReplies extends Payments {
    override async charge(order: string, cents: number, idempotencyKey: string): Promise<void> {
      await super.charge(order, cents, idempotencyKey);
      attempts += 1;
      throw new Error("connection reset");
    }
  }
  const shop = await startShop(t, { payments: new LostReplies() });
  await shop.place("o1");
  await shop.node.advance("1h");
  assert.equal(attempts, 10);
  assert.deepEqual(shop.charges(), [{ order: "o1", cents: 900, refunded: true }]);
});

test("a failed notification does not fail a shipped order", async (t) => {
  class Outage extends Mail {
    override async send(): Promise<void> {
      throw new Error("the mail service is down");
    }
  }
  const shop = await startShop(t, { mail: new Outage() });
  const run = await shop.place("o1");
  await run.signal("shipped", "P7");
  await shop.node.advance("1h");
  assert.deepEqual(await run.result(), { parcel: "P7", notified: false });
});

test("a customer's third order waits for an earlier one, and other customers do not wait", async (t) => {
  const shop = await startShop(t);
  const first = await shop.place("o1");
  await shop.place("o2");
  await shop.place("o3");
  await shop.place("o4", { customer: "bob" });
  assert.deepEqual(shop.charges().map((it) => it.order), ["o1", "o2", "o4"]);
  await first.signal("shipped", "P7");
  await shop.node.settle();
  assert.deepEqual(shop.charges().map((it) => it.order), ["o1", "o2", "o4", "o3"]);
});
