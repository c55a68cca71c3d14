// Checks that the console reports missing data after restarts, failed refreshes and the loss of nodes.
import assert from "node:assert/strict";

import { defineActor, jsonAction } from "@callboard/sdk";

import { Cart, Lot } from "./actors.js";
import { open, panel, picture, rows, sees, story } from "./browser.js";
import { cluster, folder, membersOf, Node, proxy, siteOf, until } from "./harness.js";

const data = folder();
let node = await Node.start({}, data);
const site = await proxy(() => node);
const stopHost = await node.host([Lot]);
const lot = (key: string) => node.client().ref(Lot, key);

story("a declared error raises no alert, and a crash does", async (page) => {
  await assert.rejects(lot("a").bid(), /too low/);
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "No alerts.");
  await assert.rejects(lot("a").crash());
  await sees(panel(page, "Alerts"), "Lot.crash fails");
  assert.doesNotMatch(await panel(page, "Alerts").innerText(), /bid|No alerts/);
});

story("an invalid argument raises a warning, and is not called a failure", async (page) => {
  const argument = { "~standard": { version: 1 as const, validate: () => ({ issues: [{ message: "never valid" }] }) } };
  await node.host([defineActor({ type: "Form", schemas: { actions: { send: { argument } } }, actions: { send() {} } })], { system: "forms" });
  const call = node.client().invoke({ system: "forms", type: "Form", key: "f" }, jsonAction("send"), undefined);
  await assert.rejects(call, /never valid/);
  await open(page, site, "overview", { system: "forms" });
  await sees(panel(page, "Alerts").locator("a.warn"), "Form.send refused an argument");
  assert.doesNotMatch(await panel(page, "Alerts").innerText(), /fails/);
});

story("data that could not be refreshed is marked, even while other requests succeed", async (page) => {
  await node.host([Cart], { system: "quiet" });
  await open(page, site, "overview", { system: "quiet" });
  const clear = panel(page, "Alerts").getByText("No alerts.");
  const stale = page.getByText(/Not up to date.*\d\d:\d\d/);
  await clear.waitFor();
  await page.route(/ListFailures/, (request) => request.abort());
  await stale.waitFor();
  assert.equal(await clear.count(), 0);
  await picture(page, "stale");
  await page.unroute(/ListFailures/);
  await clear.waitFor();
  assert.equal(await stale.count(), 0);

  await page.route(/ListFailures/, (request) => request.abort());
  await stale.waitFor();
  await open(page, site, "hosts", { system: "quiet" });
  await stale.waitFor({ state: "detached" });
});

story("an unanswered check is shown instead of a healthy status", async (page) => {
  await page.route(/ListDeadLetters/, (request) => request.abort());
  await open(page, site, "overview", { system: "quiet" });
  await sees(panel(page, "Alerts"), "Dead letters were not checked. NO_ANSWER");
  await rows(panel(page, "Busiest types"), "Cart").waitFor();
  assert.doesNotMatch(await panel(page, "Alerts").innerText(), /No alerts/);
});

story("an empty failure list explains that a restart clears it", async (page) => {
  await assert.rejects(lot("b").crash());
  await stopHost();
  await node.kill();
  node = await Node.start({}, data);
  await open(page, site, "actor", { type: "Lot", key: "b" });
  await sees(panel(page, "Newest failures"), /^No recent failures.*until they restart/);
});

story("a node that stops answering is not shown as up, and its actors not as idle", async (page) => {
  // A long lease leaves time to look at the node before it is declared down.
  const [first, second, third] = await cluster({ "cluster.lease_ms": "60000", "cluster.lease_margin_ms": "3000", "cluster.renewal_ms": "1000" });
  const clusterSite = await siteOf(first);
  await first.host([Cart]);
  await until("the third node owns shards", async () => {
    await first.cli("cluster", "rebalance").catch(console.error);
    return (await membersOf(first)).every(({ shardsOwned, shardsLeaving }) => shardsOwned >= 20 && !shardsLeaving);
  });
  const client = first.client();
  await Promise.all(Array.from({ length: 40 }, (_, at) => client.ref(Cart, `c${at}`).add({ item: "tea", count: 1 })));
  await third.kill();

  await open(page, clusterSite, "actors", { type: "Cart" });
  await rows(panel(page, "Actors"), "unknown").first().waitFor();
  await open(page, clusterSite, "type", { type: "Cart" });
  await sees(page.locator(".notice"), "No answer from node 3");
  await open(page, clusterSite, "overview");
  await sees(panel(page, "Alerts"), "Node 3 is unresponsive");
  await sees(panel(page, "Alerts"), "2 of 3 nodes up");
  await open(page, clusterSite, "cluster");
  await rows(panel(page, "Nodes"), /Node 3\s*unresponsive/).waitFor();
  await picture(page, "node-unresponsive");

  await second.kill();
  await sees(page, "Node states are not confirmed");
  await rows(panel(page, "Nodes"), /Node 2\s*unconfirmed/).waitFor();
  await picture(page, "no-leader");
});
