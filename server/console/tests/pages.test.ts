// Tests every page on a three-node cluster that runs the test shop.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";

import { to } from "@callboard/sdk";
import type { Page } from "playwright-core";

import { Cart, Mailer, Payment, shop, Stock, world } from "./actors.js";
import { button, choose, confirm, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { cluster, membersOf, siteOf, until } from "./harness.js";

const [first, , third] = await cluster();
const site = await siteOf(first);
await first.host(shop, { version: "1.4.0" });
await third.host([Cart], { version: "1.4.0" });
const client = third.client();

// Wait for rebalancing first: a shard's calls move with it, but its statistics stay on the old node.
await until("the shards are spread", async () => {
  // Rebalancing is rejected during an election.
  await first.cli("cluster", "rebalance").catch(console.error);
  return (await membersOf(first)).every(({ shardsOwned, shardsLeaving }) => shardsOwned >= 80 && !shardsLeaving);
});

const failing = () => assert.rejects(client.ref(Payment, "order-17").charge({ cents: 1_250, currency: "CHF" }), /cents/);
const cart = (key: string) => client.ref(Cart, key);
await Promise.all(Array.from({ length: 60 }, (_, at) => cart(`guest-${100 + at}`).add({ item: "tea", count: 1 })));
for (const [item, count] of [["tea", 2], ["scones", 6], ["jam", 1], ["tea", 3]] as const) await cart("ann").add({ item, count });
await client.ref(Stock.def, "tea").takeIn({ pieces: 40, supplier: "Assam Estates" });
await failing();
await cart("ann").remind(["ann@example.com", "bob@example.com", "cy@example.com"]);
await client.send(client.ref(Payment, "order-9"), Payment.actions.settle, undefined);
await client.send(client.ref(Payment, "order-9"), Payment.actions.charge, { cents: 5, currency: "EUR" });
await client.schedules.create({ call: to(Mailer, "daily").digest(), cron: "0 3 1 1 *" }, { name: "new-year" });
await client.schedules.create({ call: to(Mailer, "news").digest(), cron: "0 */3 * * *", timeZone: "Europe/Berlin" }, { name: "digest" });
await client.schedules.create({ call: to(Cart, "standing").order(), every: "45m" }, { name: "standing-order" });

/** Runs `body` while calling `again` five times a second. */
async function during(again: (round: number) => Promise<unknown>, body: () => Promise<unknown>): Promise<void> {
  let going = true;
  const rounds = (async () => {
    for (let round = 0; going; round += 1) await Promise.allSettled([again(round), pause(200)]);
  })();
  await body().finally(() => ((going = false), rounds));
}

function shopping(round: number): Promise<unknown> {
  const guest = cart(`guest-${100 + (round % 7)}`);
  const restock = () => client.ref(Stock.def, "jam").takeIn({ pieces: 1, supplier: "Orchard" });
  return Promise.all([guest.add({ item: "jam", count: 1 }), round % 2 || guest.order(), round % 3 || restock()]);
}

/** Each page with a check of its expected content. */
const PAGES: [path: string, params: Record<string, string>, shows: (page: Page) => Promise<unknown>][] = [
  ["cluster", {}, async (page) => {
    await counts(rows(panel(page, "Nodes"), "up"), 3);
    await counts(rows(panel(page, "Nodes"), "leader"), 1);
    await counts(panel(page, "Shards").getByText("64 shards"), 4);
  }],
  ["types", {}, (page) => counts(rows(panel(page, "Types")), 4)],
  ["type", { type: "Payment" }, async (page) => {
    await sees(panel(page, "Newest failures"), "at feeOf");
    await rows(panel(page, "Actions"), /charge.*\d [µm]?s/).waitFor();
  }],
  ["actors", { type: "Cart" }, (page) => counts(rows(panel(page, "Actors")), 50)],
  ["actor", { type: "Cart", key: "ann" }, async (page) => {
    await sees(panel(page, "State"), '"scones": 6');
    await panel(page, "History").getByText("Revision 4", { exact: true }).click();
    await sees(panel(page, "History").locator(".removed"), '"tea": 2');
    await sees(panel(page, "History").locator(".added"), '"tea": 5');
  }],
  ["queries", { sql: "SELECT * FROM Cart WHERE _key = 'ann'" }, async (page) => {
    await button(page, "Run").click();
    await rows(panel(page, "Results"), "scones: 6").waitFor();
  }],
  ["traces", { type: "Cart", values: "yes" }, async (page) => {
    await rows(panel(page, "Live trace")).nth(7).waitFor();
    await button(page, "Pause").click();
    await choose(rows(panel(page, "Live trace"), "add").first().getByRole("button"));
    await sees(panel(page, "Turn").locator(".added"), '"jam"');
  }],
  ["schedules", {}, async (page) => {
    // The three-hourly schedule fires eight times a day, or once more or less when the clocks change.
    await panel(page, "Calendar").getByRole("img", { name: /^[789] in the next 24 hours/ }).waitFor();
    await panel(page, "Calendar").getByRole("img", { name: /^3[12] in the next 24 hours/ }).waitFor();
  }],
  ["channels", { channel: "orders" }, async (page) => {
    await choose(rows(panel(page, "Messages"), '"cart": "guest-').nth(2).getByRole("button"));
    await sees(panel(page, "Message"), '"items"');
  }],
  ["connectors", {}, (page) => sees(page, "No connectors.")],
  ["dead-letters", {}, async (page) => {
    await counts(rows(panel(page, "Dead letters")), 3);
    await rows(panel(page, "Dead letters"), "bob@").getByRole("button").first().click();
    await sees(panel(page, "Letter"), '"address": "bob@example.com"');
  }],
  ["hosts", {}, (page) => counts(rows(panel(page, "Hosts"), "1, 2, 3"), 2)],
  ["playground", { type: "Stock", key: "tea" }, async (page) => {
    await sees(panel(page, "The same call"), `/v1/default/Stock/tea/TakeIn' \\\n  -d '{"pieces": 0, "supplier": ""}'`);
    await page.getByRole("textbox", { name: "Argument" }).fill('{\n  "pieces": 12,\n  "supplier": "Ceylon & Sons"\n}');
    await button(page, "Run").click();
    await sees(panel(page, "Reply"), "Ceylon & Sons");
  }],
  ["overview", {}, async (page) => {
    await failing();
    for (const text of ["Payment.charge fails", "Payment is stuck", "There are dead letters", "3 of 3 nodes up"]) await sees(page, text);
    await sees(page.getByRole("group", { name: "Turns" }), /^[\d.]*[1-9][\d.]*$/);
  }],
];

story("every page shows the cluster, in light and dark and on a phone", async (page) => {
  for (const [path, params, shows] of PAGES) {
    await open(page, site, path, params);
    await during(shopping, () => shows(page));
    await picture(page, `${path}-light`);
    await page.emulateMedia({ colorScheme: "dark" });
    await picture(page, `${path}-dark`);
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 375, height: 700 });
    await picture(page, `${path}-phone`);
    // Poll, because charts adjust to the new width one animation frame later.
    await until(`${path} fits a phone`, () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    await page.setViewportSize({ width: 1280, height: 800 });
  }
});

const README_PICTURE = process.env.CALLBOARD_CONSOLE_README_PICTURE;
if (README_PICTURE) {
  story("a screenshot of the overview is taken for the README", async (page) => {
    await open(page, site, "overview");
    // Generate load for about a minute, so that the charts have data for the screenshot.
    const rush = (round: number) => {
      const currency = (at: number) => (round > 180 && round < 240 && at === 0 ? "CHF" : "EUR");
      const charge = (_: unknown, at: number) => client.ref(Payment, `order-${100 + at}`).charge({ cents: 900, currency: currency(at) });
      return Promise.allSettled([shopping(round), ...Array.from({ length: 4 + 2.5 * Math.sin(round / 30) }, charge)]);
    };
    await during(rush, () => pause(70_000).then(() => page.screenshot({ path: README_PICTURE })));
  });
}

story("an error in a host is found in three steps from the overview", async (page) => {
  await failing();
  await page.goto(`${site}/`);
  await choose(panel(page, "Alerts").getByRole("link", { name: /Payment.charge fails.*reading 'cents'/ }));
  await sees(panel(page, "Newest failures"), /TypeError: Cannot read properties of undefined[^]*at feeOf \(.*actors\.[jt]s:\d+/);
  await sees(panel(page, "Newest failures"), /1\.4\.0 · .*typescript/);
  await choose(panel(page, "Newest failures").getByRole("link", { name: /^Payment\/order-/ }));
  await sees(panel(page, "Now"), /node \d, shard \d+/);
  await sees(panel(page, "Newest failures"), "at feeOf");
});

test("the same error is found in three steps on the command line", async () => {
  const top = () => first.cli("top", "--every", "1s", "--count", "1");
  await during(failing, () => until("top shows failures", async () => /Payment\s+charge\s+[\d.]+\s+[\d.]*[1-9]/.test(await top())));
  // Poll, because the output is empty if the actor's node does not respond in time.
  const told = await until("a failure is told", () => first.cli("failures", "Payment", "--limit", "1"));
  assert.match(told, /Payment\/order-17[^]*reading 'cents'[^]*at feeOf \(.*actors\.[jt]s:\d+/);
  assert.match(await first.cli("actors", "get", "Payment/order-17"), /order-17/);
});

story("a stuck actor shows its running and queued calls, and resumes after a cancellation", async (page) => {
  await open(page, site, "overview");
  await choose(page.getByRole("link", { name: /Payment is stuck/ }));
  await rows(panel(page, "Actors"), /order-9.*stuck.*settle/).getByRole("link").click();
  await sees(panel(page, "Now"), /1\.4\.0 · .*typescript/);
  await rows(panel(page, "Calls"), /charge\s*waiting/).waitFor();
  await picture(page, "actor-stuck");
  await confirm(rows(panel(page, "Calls"), /settle\s*running/), "Cancel");
  await sees(page, "The call was cancelled.");
  await sees(panel(page, "State"), '"cents": 30');
  await button(page, "Deactivate").click();
  await sees(panel(page, "Now"), "stored");
});

story("actors are paged, and found by key and by tag", async (page) => {
  await cart("zoe").add({ item: "marmalade", count: 1 });
  await open(page, site, "actors", { type: "Cart" });
  const listed = panel(page, "Actors");
  await rows(listed, "ann").waitFor();
  await button(listed, "Next page").click();
  await rows(listed, "zoe").waitFor();
  await page.getByLabel("Key begins with").fill("guest-15");
  await rows(listed, "zoe").waitFor({ state: "detached" });
  await counts(rows(listed), 10);
  await open(page, site, "actors", { type: "Cart", tag: "last=marmalade" });
  await rows(listed, "zoe").waitFor();
  await counts(rows(listed), 1);
  await open(page, site, "actor", { type: "Stock", key: "tea" });
  await sees(panel(page, "State"), /"suppliers": \[\s+"Assam Estates"/);
});

story("a call is traced with its trace id and its waterfall", async (page) => {
  const id = "4bf92f3577b34da6a3ce929d0e0e4736";
  await open(page, site, "traces", { type: "Cart", key: "traced" });
  const call = () => cart("traced").add({ item: "tea", count: 1 }, { metadata: { traceparent: `00-${id}-00f067aa0ba902b7-01` } });
  const trace = panel(page, "Live trace");
  const traced = async (): Promise<number> => {
    // A node that misses the start of a trace never joins it, so reload the page.
    if (await trace.getByText("No answer from node").count()) await page.reload();
    return rows(trace).count();
  };
  await during(call, () => until("a turn is traced", traced));
  await choose(rows(trace).last().getByRole("button"));
  await sees(panel(page, "Turn"), id);
  assert.match(await page.getByRole("group", { name: "Waterfall" }).innerText(), /wait.*\s+.*s\s+host\s+[1-9].*s\s+commit\s+[1-9].*s/);
});

story("a schedule is paused, triggered and resumed", async (page) => {
  await open(page, site, "schedules");
  const row = rows(panel(page, "Schedules"), "new-year");
  await button(row, "Pause").click();
  await sees(page, "Paused: new-year");
  await sees(row, "paused");
  assert.equal((await client.schedules.get("new-year")).paused, true);
  await button(row, "Trigger").click();
  await until("the mailer is called", async () => (await client.getState(Mailer, "daily")).state?.sent);
  await sees(page, "Triggered: new-year");
  await button(row, "Resume").click();
  await sees(row, /\d{4}-\d\d-\d\d|\d\d:\d\d/);
});

story("dead letters are retried and dropped", async (page) => {
  await open(page, site, "dead-letters");
  const letters = panel(page, "Dead letters");
  world.mailWorks = true;
  await button(rows(letters, "ann@"), "Retry").click();
  await until("the mail is sent", () => world.sent.length);
  await sees(page, "The dead letter was retried.");
  await rows(letters, "ann@").waitFor({ state: "detached" });
  await confirm(rows(letters, "bob@"), "Drop");
  await counts(rows(letters), 1);
  assert.deepEqual(world.sent, ["ann@example.com"]);
});

story("the keyboard reaches pages, their search and the other theme", async (page) => {
  await open(page, site, "overview");
  await panel(page, "Alerts").waitFor();
  // Retry the shortcut, because the page ignores it if more than five seconds pass between the two keys.
  await until("g t leads on", () => page.keyboard.type("gt").then(() => page.evaluate(() => location.hash === "#/types")));
  await page.locator("h1:focus", { hasText: "Types" }).waitFor();
  await page.keyboard.type("/stoc");
  await rows(panel(page, "Types"), "Stock").waitFor();
  await counts(rows(panel(page, "Types")), 1);
  await rows(panel(page, "Types")).getByRole("link").press("Enter");
  await page.locator("h1:focus", { hasText: "Stock" }).waitFor();
  const background = () => page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor);
  const light = await background();
  await button(page, "Switch theme").press("Enter");
  await page.reload();
  await panel(page, "Actions").waitFor();
  assert.notEqual(await background(), light);
});

story("the overview's layout does not shift when its data loads", async (page) => {
  let answer = (): void => {};
  const held = new Promise<void>((resolve) => (answer = resolve));
  await page.route(/InsightService|ClusterService|NodeService|DeadLettersService/, (request) => held.then(() => request.continue()).catch(() => {}));
  await open(page, site, "overview");
  await panel(page, "Alerts").waitFor();
  const places = () => page.locator(".panel, .tile").evaluateAll((all) => all.map((it) => JSON.stringify(it.getBoundingClientRect())));
  const before = await places();
  answer();
  await sees(page, "3 of 3 nodes up");
  await sees(page.getByRole("group", { name: "Turns" }), /^[\d.]+$/);
  assert.deepEqual(await places(), before);
});

story("the map follows the shards of a node that is drained", async (page) => {
  // Wait for the stream to open, because it reports only later events.
  await Promise.all([page.waitForResponse(/WatchClusterStatus/), open(page, site, "cluster")]);
  const map = page.getByRole("group", { name: "Shards of Cart" });
  await map.getByRole("img", { name: /^Node 2: \d+, / }).waitFor();
  await confirm(rows(panel(page, "Nodes"), "Node 2"), "Drain");
  await rows(panel(page, "Nodes"), "draining").waitFor();
  await map.getByRole("img", { name: "Node 2: none" }).waitFor();
  await sees(panel(page, "Events"), /shard|drain/);
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "Node 2 is draining");
});
