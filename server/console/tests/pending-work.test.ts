// The actor page, pending calls, internal actions, and dead letters in bulk.
import assert from "node:assert/strict";

import { defineActor } from "@callboard/sdk";

import { Cart, Kiosk, Lot, Mailer, Note, world } from "./actors.js";
import { button, confirm, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { Node, siteOf, until } from "./harness.js";

const node = await Node.start();
const site = await siteOf(node);
await node.host([Cart, Kiosk, Lot, Mailer, Note]);
const client = node.client();

async function deadLetters(): Promise<number> {
  let count = 0;
  for await (const _ of client.deadLetters.list()) count += 1;
  return count;
}

story("an actor's state and failures come first, and empty panels take one line", async (page) => {
  await client.ref(Lot, "vase").start();
  await assert.rejects(client.ref(Lot, "vase").crash());
  await open(page, site, "actor", { type: "Lot", key: "vase" });
  await sees(panel(page, "State"), '"open": true');
  await sees(panel(page, "Newest failures"), "boom");
  await sees(panel(page, "Calls"), "The mailbox is empty.");
  await sees(panel(page, "Log"), "No entries.");
  await sees(panel(page, "History"), "No revisions are kept.");
  assert.deepEqual(await page.locator("main h2").allTextContents(), ["State", "Now", "Newest failures", "Calls", "Pending", "Log", "History"]);
  for (const name of ["Calls", "History"]) assert.ok((await panel(page, name).boundingBox())!.height < 60, name);
  await picture(page, "actor-pending");
});

story("a named timer and a delayed tell are listed and cancelled", async (page) => {
  await client.ref(Lot, "clock").start();
  await open(page, site, "actor", { type: "Lot", key: "clock" });
  const pending = panel(page, "Pending");
  await rows(pending, /tell.*Mailer\/seller\s*digest/).waitFor();
  await confirm(rows(pending, /timer deadline\s*Lot\/clock\s*close/), "Cancel");
  await sees(page, "The call was cancelled.");
  await counts(rows(pending), 1);
  const described = await node.cli("-o", "json", "actors", "get", "Lot/clock");
  assert.deepEqual([described.includes("deadline"), described.includes("digest")], [false, true]);
  await confirm(rows(pending, "digest"), "Cancel");
  await sees(pending, "No named timers or undelivered tells.");
  await picture(page, "actor-quiet");
});

story("an internal action is marked, and the playground does not offer it", async (page) => {
  await open(page, site, "type", { type: "Lot" });
  await rows(panel(page, "Actions"), /internal\s*close/).waitFor();
  await counts(rows(panel(page, "Actions"), "internal"), 1);
  await open(page, site, "playground", { type: "Lot", key: "vase" });
  const options = page.getByRole("combobox", { name: "Action" }).locator("option");
  await counts(options, 3);
  assert.deepEqual((await options.allTextContents()).sort(), ["bid", "crash", "start"]);
  await open(page, site, "playground", { type: "Lot", key: "vase", action: "close" });
  await sees(page, "This action is internal");
  assert.equal(await button(page, "Run").isDisabled(), true);
});

story("the playground shows a JSON action's schema, and starts from a sample of it", async (page) => {
  await open(page, site, "playground", { type: "Kiosk", key: "k" });
  await sees(panel(page, "Argument schema"), '"minimum": 1');
  assert.deepEqual(JSON.parse(await page.getByRole("textbox", { name: "Argument" }).inputValue()), { item: "", count: 1, size: "small" });
  await picture(page, "playground-schema");
});

story("dead letters raise an alert, and are retried and dropped by filter", async (page) => {
  // More dead letters than the node handles in one batch.
  const MAILS = 120;
  const addresses = Array.from({ length: MAILS / 2 }, (_, at) => `${at}@example.com`);
  for (const key of ["ann", "bob"]) await client.ref(Cart, key).remind(addresses);
  for (const key of ["a", "b", "c"]) await client.ref(Note, key).crashLater("torn");
  await until("all are dead letters", async () => (await deadLetters()) === MAILS + 3);
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "There are dead letters");

  const letters = panel(page, "Dead letters");
  const confirmation = page.getByRole("group", { name: "Confirmation" });
  const result = page.getByRole("group", { name: "Result" });
  await open(page, site, "dead-letters", { hours: "-24" });
  await sees(letters, "No dead letter matches the filter.");
  await page.getByLabel("Failed at").selectOption("In the last hour");
  await counts(rows(letters), 25);
  await button(page, "Drop all matching").click();
  await sees(confirmation, "cannot be recovered");
  // Changing the filter must close the confirmation.
  await page.getByLabel("To type").selectOption("Mailer");
  await confirmation.waitFor({ state: "detached" });

  world.mailWorks = true;
  await button(page, "Retry all matching").click();
  await sees(confirmation, /to type "Mailer", failed since/);
  await picture(page, "dead-letters-confirmation");
  assert.equal(await deadLetters(), MAILS + 3);
  await button(confirmation, "Retry all").click();
  await sees(result, `${MAILS} letters delivered again, 0 failed.`);
  await until("all mails are sent", () => world.sent.length === MAILS);
  assert.equal(await deadLetters(), 3);

  await open(page, site, "dead-letters", { action: "crash" });
  await counts(rows(letters), 3);
  await button(page, "Drop all matching").click();
  await button(confirmation, "Drop all").click();
  await sees(result, "3 letters dropped, 0 failed.");
  assert.equal(await deadLetters(), 0);
});

story("dead letters that cannot be retried are counted, explained and kept", async (page) => {
  const stop = await node.host([Note], { system: "gone" });
  const gone = node.client("gone");
  await gone.ref(Note, "n").crashLater("torn");
  await open(page, site, "dead-letters", { system: "gone" });
  await counts(rows(panel(page, "Dead letters")), 1);
  await stop();
  // A new version of the type no longer has the letter's action.
  await node.host([defineActor({ type: "Note", initial: () => ({}), actions: { write() {} } })], { system: "gone" });
  await button(page, "Retry all matching").click();
  await sees(page.getByRole("group", { name: "Confirmation" }), "No filter is set.");
  await button(page, "Retry all").click();
  const result = page.getByRole("group", { name: "Result" });
  await sees(result, "0 letters delivered again, 1 failed.");
  await sees(result.getByRole("listitem"), "UNKNOWN_ACTION");
  await counts(rows(panel(page, "Dead letters")), 1);
  await picture(page, "dead-letters-result");
});
