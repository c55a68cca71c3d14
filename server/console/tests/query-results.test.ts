// The presentation of a query's result: columns, links, charts, the plan and marks.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { defineActor } from "@callboard/sdk";
import type { Locator, Page } from "playwright-core";

import { Stock } from "./actors.js";
import { ask, button, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { folder, Node, siteOf, until } from "./harness.js";

const plainType = (type: string, indexes = {}) =>
  defineActor({ type, initial: (): object => ({}), indexes, actions: { set: (ctx, fields: object) => void Object.assign(ctx.state, fields) } });
const Ticket = plainType("Ticket", { byStatus: "status, hours", byRequester: "requester", byAssignee: "assignee" });

const MARKUP = "<img src=x onerror=alert(1)>";
/** Berlin's clocks change on 28 March. The 30th has no tickets. */
const DAYS = ["2027-03-26", "2027-03-27", "2027-03-28", "2027-03-29", "2027-03-31"];
const tickets = Array.from({ length: 120 }, (_, at) => ({
  type: "Ticket",
  key: `t${String(at + 1).padStart(3, "0")}`,
  tags: { region: "eu" },
  state: {
    title: `Printer ${at + 1} jams`,
    status: at < 60 ? "open" : at < 100 ? "waiting" : "closed",
    hours: at % 4,
    requester: `user${at % 40}`,
    assignee: at % 2 ? null : "ada",
    watchers: ["ada", "max"],
    place: { room: at, wing: "east" },
    openedAt: `${DAYS[Math.floor(Math.sqrt(at % 24))]}T12:00:00Z`,
  },
}));
const others: object[] = [
  { type: "Agent", key: "ada", state: { name: "Ada" } },
  { type: "Agent", key: "max", state: { name: "Max" } },
  { type: "Odd", key: "wide", state: Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`field${at}`, at])) },
  { type: "Odd", key: "list", state: [1, 2] },
  { type: "Odd", key: MARKUP, state: { [MARKUP]: MARKUP, key: "ada", constructor: "x", _id: 7 } },
  { type: "Cost", key: "a", state: { team: MARKUP, cents: 30 } },
  { type: "Cost", key: "b", state: { team: "sales", cents: -10 } },
];

const node = await Node.start();
const site = await siteOf(node);
await node.host([Ticket, plainType("Agent"), plainType("Odd"), plainType("Cost"), Stock]);
const file = join(folder(), "actors.jsonl");
writeFileSync(file, [...tickets, ...others].map((it) => JSON.stringify(it)).join("\n"));
await node.cli("import", file);
await node.cli("indexes", "list", "--wait");

const results = (page: Page): Locator => panel(page, "Results");
const chart = (page: Page): Locator => panel(page, "Chart");
const texts = async (found: Locator): Promise<string[]> => (await found.allTextContents()).map((text) => text.trim());

/** Waits until a scrolling box shows a label for content that is out of view. */
const labelled = (box: Locator, label: RegExp): Promise<boolean> =>
  until(`the box says ${label}`, async () => label.test(await box.evaluate((it) => getComputedStyle(it, "::after").content)));

async function pictures(page: Page, name: string): Promise<void> {
  await picture(page, name);
  await page.emulateMedia({ colorScheme: "dark" });
  await picture(page, `${name}-dark`);
  await page.setViewportSize({ width: 375, height: 700 });
  await picture(page, `${name}-phone`);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
}

story("SELECT * has a column for each field of the state, and links to the actor", async (page) => {
  await ask(page, site, { sql: "SELECT * FROM Ticket" });
  await counts(rows(results(page)), 100);
  const [names, cells] = [await texts(results(page).locator("th")), await texts(rows(results(page)).first().locator("td"))];
  assert.deepEqual(Object.fromEntries(names.map((name, at) => [name, cells[at]])), {
    Row: "1",
    _key: "t001",
    title: "Printer 1 jams",
    status: "open",
    hours: "0",
    requester: "user0",
    assignee: "ada",
    watchers: '["ada", "max"]',
    place: '{room: 0, wing: "east"}',
    openedAt: "2027-03-26T12:00:00Z",
    "_tags.region": "eu",
  });
  await sees(panel(page, "Plan"), "Reads actors by key, without an index.");
  await pictures(page, "queries-columns");
  await results(page).getByRole("link", { name: "t002" }).click();
  await sees(panel(page, "State"), "Printer 2 jams");
});

story("states with many fields, without fields or with markup are shown as text", async (page) => {
  await ask(page, site, { sql: "SELECT * FROM Odd" });
  await counts(rows(results(page)), 3);
  const names = await texts(results(page).locator("th"));
  assert.deepEqual(names.slice(0, 7).sort(), [MARKUP, "Row", "_key", "_state", "_state._id", "constructor", "key"]);
  assert.equal(names.length, 31);
  await sees(results(page), "Select a row to see 16 more fields.");
  await labelled(results(page).locator(".rows"), /more columns/);
  assert.deepEqual(await texts(results(page).getByRole("link")), [MARKUP, "list", "wide"]);
  assert.equal(await page.locator("img").count(), 0);
  await button(page, "Show row 3").click();
  await sees(panel(page, "Row"), '"field39": 39');
});

story("the keys of lookups link to their actors, and the plan names each step", async (page) => {
  const sql = `SELECT _key, assignee, Agent.name, watchers, Watcher.name AS watcherNames
FROM Ticket JOIN Agent ON assignee JOIN Agent AS Watcher ON watchers[]
WHERE requester = 'user1' OR assignee = 'ada' ORDER BY title LIMIT 2`;
  await ask(page, site, { sql });
  await counts(rows(results(page)), 2);
  const targets = await rows(results(page)).first().getByRole("link").evaluateAll((links) => links.map((it) => it.getAttribute("href")));
  assert.deepEqual(targets, ["Ticket&key=t001", "Agent&key=ada", "Agent&key=ada", "Agent&key=max"].map((it) => `#/actor?type=${it}`));
  for (const step of ["index byRequester (requester)", "index byAssignee (assignee)", "Merges", "Sorts", "Looks up Agent actors"]) {
    await sees(panel(page, "Plan"), step);
  }
  assert.equal(await chart(page).count(), 0);
  await picture(page, "queries-plan");
});

story("categories are drawn as bars, with a series for each aggregate", async (page) => {
  await ask(page, site, { sql: "SELECT status, COUNT(*) AS tickets, SUM(hours) AS hours FROM Ticket GROUP BY status ORDER BY tickets DESC" });
  await sees(chart(page), "tickets, hours by status");
  assert.deepEqual(await texts(chart(page).locator("dt, .num")), ["open", "60", "90", "waiting", "40", "60", "closed", "20", "30"]);
  await sees(panel(page, "Plan"), "Reads no actors");
  assert.doesNotMatch(await chart(page).innerText(), /only part/);
  await pictures(page, "queries-categories");
  await page.getByLabel("Aggregate").selectOption("tickets");
  await counts(chart(page).locator("i"), 3);
  const widths = await chart(page).locator("i").evaluateAll((bars) => bars.map((it) => it.getBoundingClientRect().width));
  assert.deepEqual(widths.map((width) => Math.round((60 * width) / widths[0])), [60, 40, 20]);
});

story("a time axis has a gap for a missing day, and a series for each value of the second column", async (page) => {
  await ask(page, site, { sql: "SELECT status, DATE_TRUNC('day', openedAt, 'Europe/Berlin') AS day, COUNT(*) FROM Ticket GROUP BY status, day" });
  await chart(page).getByRole("img", { name: "count by day and status, from 2027-03-26 to 2027-03-31" }).waitFor();
  assert.deepEqual(await texts(chart(page).locator(".legend")), ["closed", "open", "waiting"]);
  const buckets = chart(page).locator("rect");
  assert.equal(await buckets.last().textContent(), "2027-03-31\nclosed: 8\nopen: 16\nwaiting: 16");
  const boxes = await buckets.evaluateAll((all) => all.map((it) => it.getBoundingClientRect().toJSON() as DOMRect));
  assert.deepEqual(boxes.map(({ x, width }) => Math.round((10 * (x - boxes[0].x)) / width) / 10), [0, 1, 2, 3, 5]);
  await pictures(page, "queries-time");
});

story("a chart says when it shows only part of the result", async (page) => {
  await ask(page, site, { sql: "SELECT title, COUNT(*) FROM Ticket GROUP BY title" });
  await sees(chart(page), "only part of the result. Other pages have more rows. It has the first 30 of 100 categories.");
  await picture(page, "queries-chart-part");
  await ask(page, site, { sql: "SELECT DATE_TRUNC('hour', openedAt) AS hour, title, COUNT(*) FROM Ticket GROUP BY hour, title", size: "1000" });
  await sees(chart(page), "only part of the result. It has the first 6 of 120 series.");
});

story("a live chart keeps its plan, shows markup as text, and marks an incomplete sum", async (page) => {
  await open(page, site, "queries");
  await page.getByLabel("Live").check();
  await ask(page, site, { sql: `SELECT team, SUM(cents) AS "${MARKUP}" FROM Cost GROUP BY team` });
  await sees(results(page), "2 rows, live");
  await sees(panel(page, "Plan"), "From a single run");
  assert.deepEqual(await texts(chart(page).locator(".legend, dt, .num")), [MARKUP, MARKUP, "30", "sales", "-10"]);
  assert.equal(await page.locator("img").count(), 0);
  await node.cli("invoke", "Cost/c", "set", "-d", '{"team": "sales", "cents": "many"}');
  await sees(page, "leaves out a value that is not a number");
  await results(page).getByText("incomplete", { exact: true }).waitFor();
  await picture(page, "queries-incomplete");
  await node.cli("invoke", "Cost/c", "set", "-d", '{"cents": 25}');
  await chart(page).getByText("15", { exact: true }).waitFor();
  assert.doesNotMatch(await page.locator("main").innerText(), /incomplete/);
});

story("a query in a proto runs by its name, and is paged", async (page) => {
  for (const key of ["bolts", "nuts"]) await node.cli("invoke", `Stock/${key}`, "TakeIn", "-d", '{"pieces": 5}');
  await ask(page, site, { type: "Stock", query: "ListLevels", parameters: '{"pageSize": 1}' });
  await rows(results(page), /bolts\s*5/).waitFor();
  await button(results(page), "Next page").click();
  await rows(results(page), /nuts\s*5/).waitFor();
});

story("a list shows that it has more rows, below and on the next page", async (page) => {
  await ask(page, site, { sql: "SELECT _key FROM Ticket" });
  await sees(results(page), "100 rows and more");
  const box = results(page).locator(".rows");
  await labelled(box, /^"8\d more rows/);
  await box.evaluate((it) => it.scrollTo(0, it.scrollHeight));
  await labelled(box, /^none$/);
  await sees(box, "More rows are on the next page.");
  await button(results(page), "Next page").click();
  await counts(rows(results(page)), 20);
  assert.doesNotMatch(await results(page).innerText(), /next page|and more/);

  await open(page, site, "actors", { type: "Ticket" });
  await sees(panel(page, "Actors"), "More rows are on the next page.");
  await open(page, site, "actor", { type: "Odd", key: "wide" });
  await labelled(panel(page, "State").locator("pre"), /More/);
  await picture(page, "actor-long-state");
});
