// The Queries page, and the log on an actor's page.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { defineActor } from "@callboard/sdk";
import type { Locator, Page } from "playwright-core";

import { ask, button, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { folder, Node, proxy, until } from "./harness.js";

const Lot = defineActor({
  type: "Lot",
  initial: () => ({ price: 0, seller: "ann" }),
  indexes: { byPrice: "price" },
  queries: { cheap: "SELECT _key, price WHERE price <= :most ORDER BY price" },
  actions: {
    bid(ctx, prices: number[]) {
      for (const price of prices) {
        ctx.state.price = price;
        ctx.appendLog({ price });
      }
    },
  },
});
const Seller = defineActor({
  type: "Seller",
  initial: () => ({ changes: 0 }),
  sources: [{ type: "Lot", action: "onLot", key: "seller" }],
  actions: {
    onLot(ctx) {
      ctx.state.changes += 1;
    },
  },
});

const EXACT = "9007199254740993.25";
const data = folder();
let node = await Node.start({}, data);
const site = await proxy(() => node);
const stopLots = await node.host([Lot]);
const lots = Array.from({ length: 120 }, (_, at) => JSON.stringify({ type: "Lot", key: `l${at + 1}`, state: { price: at + 1, seller: "ann" } }));
const odd = `{"type":"Lot","key":"odd","state":{"price":${EXACT},"title":"<b>\\u202e\\"],:","labels":[[],{"a":1}]}}`;
const file = join(folder(), "lots.jsonl");
writeFileSync(file, [...lots, odd].join("\n"));
await node.cli("import", file);
await node.cli("indexes", "list", "--wait");

const bid = (key: string, ...prices: number[]): Promise<string> => node.cli("invoke", `Lot/${key}`, "bid", "-d", JSON.stringify(prices));
const box = (page: Page, name: string): Locator => page.getByRole("textbox", { name, exact: true });
const results = (page: Page): Locator => panel(page, "Results");

story("a declared query is opened, run and paged with the keyboard", async (page) => {
  await open(page, site, "queries");
  await rows(panel(page, "Indexes"), /byPrice\s*price\s*ready/).waitFor();
  await button(page, "cheap").press("Enter");
  assert.deepEqual(JSON.parse(await box(page, "Parameters").inputValue()), { most: "" });
  await box(page, "Parameters").fill('{"most": 110}');
  await page.keyboard.press("Control+Enter");
  await counts(rows(results(page)), 100);
  await sees(panel(page, "Plan"), "index byPrice (price)");
  await button(results(page), "Next page").press("Enter");
  await counts(rows(results(page)), 10);
  assert.deepEqual(await rows(results(page)).first().locator("td").allTextContents(), ["1", "l101", "101"]);
  await picture(page, "queries-results");
  await page.setViewportSize({ width: 375, height: 700 });
  await picture(page, "queries-results-phone");
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
});

story("parameters and results keep their digits, and are shown as text", async (page) => {
  await ask(page, site, { sql: "SELECT title, price, labels FROM Lot WHERE price = :price", parameters: `{"price": ${EXACT}}` });
  await button(page, "Show row 1").click();
  assert.deepEqual(await results(page).locator("td").allTextContents(), ["1", '<b>\\u202e"],:', EXACT, "[[], {a: 1}]"]);
  await sees(panel(page, "Row"), EXACT);
  await box(page, "Parameters").fill("[1]");
  await button(page, "Run").click();
  await sees(panel(page, "Parameters"), "must be a JSON object");
});

story("a syntax error is marked, and a missing index offers a scan", async (page) => {
  await ask(page, site, { sql: "SELECT COUNT(*) FROM Lot\nWHERE seller != '😀' AND ) = 'ann'" });
  assert.equal(await results(page).locator("mark").textContent(), ")");
  await picture(page, "queries-error");
  await button(page, "Go to the error").click();
  await page.keyboard.type("seller");
  await page.getByRole("combobox", { name: "Type" }).selectOption("Lot");
  await button(page, "Run").click();
  await sees(results(page), "INDEX_REQUIRED");
  await button(page, "Allow scan and run").click();
  await rows(results(page), "120").waitFor();
});

story("an actor's log shows new entries, and pages to older ones", async (page) => {
  await open(page, site, "actor", { type: "Lot", key: "l120" });
  const log = panel(page, "Log");
  await sees(log, "No entries.");
  await bid("l120", ...Array.from({ length: 52 }, (_, at) => 201 + at));
  await sees(rows(log).first(), '{"price":252}');
  await bid("l120", 252);
  await button(log, "Show entry 53").waitFor();
  await button(log, "Next page").click();
  await counts(rows(log), 3);
  await button(log, "Show entry 1").click();
  await sees(panel(page, "Log entry"), '"price": 201');
  await picture(page, "actor-log");
});

story("a projection without a host shows its lag", async (page) => {
  const stop = await node.host([Seller]);
  await open(page, site, "queries");
  await rows(panel(page, "Projections"), /Seller\s*Lot\s*onLot.*up to date/).waitFor();
  await stop();
  await bid("l119", 500);
  await rows(panel(page, "Projections"), /onLot\s*1\s*[\d.]+ m?s.*catching up/).waitFor();
  await picture(page, "queries-lag");
});

story("a live query follows changes, also after a restart of the node", async (page) => {
  const shows = (keys: string): Promise<boolean> =>
    until(`the rows are ${keys}`, async () => (await results(page).locator("td.mono").allTextContents()).join() === keys);
  await ask(page, site, { sql: "SELECT _key FROM Lot WHERE price <= 6 ORDER BY price" });
  await page.getByLabel("Live").check();
  await sees(results(page), "6 rows, live");
  await bid("l2", 4.5);
  await shows("l1,l3,l4,l2,l5,l6");
  await stopLots();
  await node.kill();
  await results(page).getByRole("alert").waitFor();
  node = await Node.start({}, data);
  await node.cli("actors", "delete", "Lot/l3");
  await shows("l1,l4,l2,l5,l6");
});
