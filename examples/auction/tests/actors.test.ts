/** Tests the actors with the test kit, using virtual time and no node. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { TestKit } from "@callboard/sdk/testing";

import { Lot } from "../src/lot.js";
import { Wallet } from "../src/wallet.js";

async function openLot() {
  const kit = TestKit.of(Lot, "vase");
  kit.stub(Wallet, { hold: () => undefined });
  await kit.open({ title: "A vase", durationMs: 300_000, extensionMs: 30_000 });
  return kit;
}

test("only a late bid extends the lot", async () => {
  const kit = await openLot();
  const { closesAtMs } = kit.state;
  await kit.bid({ amount: 10 }, { principal: "jwt:ann" });
  assert.equal(kit.state.closesAtMs, closesAtMs);
  await kit.clock.advance("290s");
  await kit.bid({ amount: 20 }, { principal: "jwt:bob" });
  await kit.clock.advance("29s");
  assert.equal(kit.state.status, "open");
  await kit.clock.advance("2s");
  assert.equal(kit.state.status, "closed");
});

test("an API key is not a bidder", async () => {
  const kit = await openLot();
  await assert.rejects(kit.bid({ amount: 10 }, { principal: "key:ann" }), { reason: "NOT_A_USER" });
});

test("a late release leaves the user's newer bid reserved", async () => {
  const kit = TestKit.of(Wallet, "ann");
  const fromLot = { caller: { type: "Lot", key: "vase" } };
  await kit.hold({ lot: "vase", amount: 600 }, fromLot);
  await kit.hold({ lot: "vase", amount: 800 }, fromLot);
  await kit.release({ lot: "vase", amount: 600 }, fromLot);
  await assert.rejects(kit.hold({ lot: "clock", amount: 201 }, fromLot), { reason: "INSUFFICIENT_FUNDS" });
});
