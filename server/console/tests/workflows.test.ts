// The list of runs, and the page of a run.
import assert from "node:assert/strict";

import { ActorError, Code, defineWorkflow, jsonValue } from "@callboard/sdk";
import type { Page } from "playwright-core";

import { button, choose, confirm, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { Node, siteOf } from "./harness.js";

const world = { hasStock: true, hasBug: false };
const Shipment = defineWorkflow({ name: "Shipment", run: (wf, _: string) => wf.sleep("pack", 500) });
const Order = defineWorkflow({
  name: "Order",
  signals: { approved: jsonValue<unknown>() },
  async run(wf) {
    if (world.hasBug) throw new Error("a typo");
    await wf.step("charge", ({ attempt }) => {
      if (attempt === 1) throw new Error("the bank is <b>\u202edown");
      if (!world.hasStock) throw new ActorError(Code.ABORTED, "SOLD_OUT", "No stock");
      return { receipt: "r-17" };
    });
    await wf.child("ship", Shipment, "by sea");
    return wf.signal("approved");
  },
});
const Sweep = defineWorkflow({
  name: "Sweep",
  signals: { again: jsonValue<void>() },
  async run(wf, batches: number): Promise<void> {
    for (let batch = 0; batch < batches; batch += 1) {
      await Promise.all(Array.from({ length: 100 }, (_, at) => wf.step(`item-${batch * 100 + at}`, () => at)));
    }
    await wf.signal("again");
    await wf.restart(0);
  },
});
const Upload = defineWorkflow({
  name: "Upload",
  async run(wf, _: null) {
    await wf.limit("slot", { key: "disk", concurrency: 1 });
    await wf.child("clean", Sweep, 0);
  },
});

const Transfer = defineWorkflow({
  name: "Transfer",
  async run(wf) {
    wf.setStatus({ stage: "reading" });
    await wf.step("read", (step) => {
      step.heartbeat({ row: 4711 });
      throw new Error("the disk is full");
    });
  },
});

const node = await Node.start();
const site = await siteOf(node);
const stopHost = await node.host([], { workflows: [Order, Shipment, Sweep, Upload, Transfer] });

async function start(page: Page, type: string, key: string, input = "null"): Promise<void> {
  await node.cli("invoke", `${type}/${key}`, "start", "-d", input);
  await open(page, site, "run", { type, key });
}

async function signal(page: Page, name: string, value = ""): Promise<void> {
  await page.getByLabel("Signal name").fill(name);
  await page.getByLabel("Signal value").fill(value);
  await button(page, "Send").click();
}

story("the list follows the runs of a status", async (page) => {
  await open(page, site, "workflows", { status: "running" });
  await sees(page, "No runs match.");
  await node.cli("invoke", "Order/a&b", "start");
  await counts(rows(panel(page, "Runs"), "a&b"), 1);
  await node.cli("invoke", "Order/a&b", "terminate");
  await sees(page, "No runs match.");
  await page.getByLabel("Status").selectOption("Any");
  await choose(page.getByRole("link", { name: "a&b" }));
  await sees(panel(page, "Run"), "the run was terminated");
  await open(page, site, "workflows", { status: "running" });
  await sees(page, "No runs match.");
  await page.getByLabel("Run id").fill("a&b");
  await page.getByRole("link", { name: "Open", exact: true }).click();
  await sees(panel(page, "Run"), "the run was terminated");
});

story("the timeline shows attempts, exact values and related runs, and follows a signal", async (page) => {
  await start(page, "Order", "o1", "9007199254740993");
  await sees(panel(page, "Waiting for"), "signal approved");
  const timeline = panel(page, "Timeline");
  await sees(timeline, "Duration");
  await choose(button(timeline, "run"));
  await sees(panel(page, "Operation"), "9007199254740993");
  await choose(button(timeline, "step charge"));
  for (const text of ["the bank is <b>\\u202edown", "workflows.test", "r-17"]) await sees(panel(page, "Operation"), text);
  await counts(rows(timeline, "charge").locator("i.fail"), 1);
  const [charge, ship] = await timeline.locator("i.host").evaluateAll((bars) => bars.slice(1).map((bar) => bar.getBoundingClientRect()));
  assert.ok(charge.width > 3 && ship.x >= charge.x + charge.width - 1, "the child's bar follows the step's");
  await picture(page, "run");
  await choose(timeline.getByRole("link"));
  await sees(timeline, "pack");
  await choose(page.getByRole("link", { name: "Order/o1" }));
  await signal(page, "approved", "{");
  await sees(page, "INVALID_ARGUMENT");
  await signal(page, "approved", '"by ann"');
  await sees(panel(page, "Run"), /Result.*by ann.*Input.*9007199254740993/s);
});

story("a waiting run links to its child, or to the limit with its holders", async (page) => {
  const peer = panel(page, "Waiting for").getByRole("link");
  await start(page, "Upload", "holder");
  await choose(peer.filter({ hasText: "child clean" }));
  await sees(panel(page, "Waiting for"), "signal again");
  await counts(peer, 0);
  await start(page, "Upload", "second");
  await choose(peer.filter({ hasText: "limit slot" }));
  await sees(panel(page, "State"), /"holder"/);
});

story("an operator retries, forks and cancels a run", async (page) => {
  world.hasStock = false;
  await start(page, "Order", "o2");
  await sees(panel(page, "Run"), /^failed$/);
  await sees(panel(page, "Run"), "SOLD_OUT");
  world.hasStock = true;
  await button(page, "Retry").click();
  await sees(page, "It repeats charge.");
  await sees(panel(page, "Waiting for"), "signal approved");
  await choose(button(page, "child ship"));
  await confirm(panel(page, "Operation"), "Fork before this");
  await sees(page, "Order/o2-fork");
  await sees(page, /The fork was created\. It repeats/);
  await confirm(panel(page, "Run"), "Cancel");
  await sees(panel(page, "Run"), /^cancelled$/);
});

story("a journal of 10,000 entries is paged and searched, and replaced by a restart", async (page) => {
  await start(page, "Sweep", "s1", "100");
  await sees(page, "10,001 of 10,001 entries");
  const shown = rows(panel(page, "Timeline"));
  await counts(shown, 100);
  await page.getByLabel("Order").selectOption("Newest first");
  await sees(shown.first(), "again");
  await page.getByLabel("Name or status").fill("item-7777");
  await counts(shown, 1);
  await page.getByLabel("Name or status").fill("");
  await signal(page, "again");
  await counts(shown, 2);
});

story("a failing run stands out, and shows its checkpoint and its custom status", async (page) => {
  await start(page, "Transfer", "i1");
  await sees(panel(page, "Run"), /Custom status.*reading.*Checkpoint of read.*4711/s);
  await open(page, site, "workflows", { type: "Transfer" });
  await sees(panel(page, "Runs"), "failing");
});

story("the page explains why a run does not continue", async (page) => {
  world.hasBug = true;
  await start(page, "Order", "o3");
  for (const text of ["EXCEPTION", "a typo", "workflows.test"]) await sees(panel(page, "Run"), text);
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "Runs of Order fail or are blocked");
  await page.goBack();
  await stopHost();
  await sees(page, "No host is connected.");
  await open(page, site, "run", { type: "Order", key: "unknown" });
  await sees(page, "There is no such run.");
});
