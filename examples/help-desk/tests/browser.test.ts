/** Tests the page in Chromium, with a customer and an agent who see each other's changes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { connect } from "@callboard/sdk";
import { chromium, type Locator, type Page } from "playwright-core";

import { agents, storedTicket } from "../dev/samples.js";
import { startStack } from "../dev/stack.js";
import { Agent } from "../src/actors.js";

const DAY_MS = 86_400_000;
const MARKUP = "<img src=x onerror=alert(1)> in the Café";

const button = (within: Page | Locator, name: string): Locator => within.getByRole("button", { name, exact: true });
const tickets = (page: Page): Locator => page.getByRole("listitem");

/** Waits until the list has as many tickets as `titles`, and then compares them. */
async function lists(page: Page, titles: string[]): Promise<void> {
  await page.waitForFunction((count) => document.querySelectorAll("li").length === count, titles.length);
  assert.deepEqual(await tickets(page).locator("b").allTextContents(), titles);
}

test("a customer loads more and opens a ticket, which an agent finds and takes", async (context) => {
  const stack = await startStack(0);
  context.after(stack.stop);
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
    args: ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  context.after(() => browser.close());
  const errors: Error[] = [];
  async function signIn(name: string, timezoneId: string): Promise<Page> {
    const page = await browser.newPage({ timezoneId });
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => errors.push(error));
    await page.goto(stack.site.url);
    await page.getByLabel("Name").fill(name);
    await button(page, "Sign in").click();
    return page;
  }

  // Shortly before midnight in UTC, it is already the next day in Tokyo.
  const midnight = (Math.floor(Date.now() / DAY_MS) - 3) * DAY_MS;
  const date = (ms: number): string => new Date(ms).toISOString().slice(0, 10);
  const titles = Array.from({ length: 25 }, (_, at) => `Ticket ${at + 1}`);
  await stack.load([...agents, ...titles.map((title, at) => storedTicket(String(at), midnight - 1 - at, { requester: "ann", title }))]);
  const [ann, ada] = [await signIn("ann", "Asia/Tokyo"), await signIn("ada", "America/New_York")];
  await ann.getByRole("img", { name: `${date(midnight)}: 25` }).waitFor();
  await ada.getByRole("img", { name: `${date(midnight - DAY_MS)}: 25` }).waitFor();
  await ada.getByRole("img", { name: `${date(midnight)}: 0` }).waitFor();

  await lists(ann, titles.slice(0, 10));
  await button(ann, "Load more").click();
  await lists(ann, titles.slice(0, 20));
  await ann.getByLabel("Title").fill(MARKUP);
  await button(ann, "Open a ticket").click();
  await ann.getByText(MARKUP).waitFor();
  await ann.getByRole("img", { name: /: 1$/ }).waitFor();
  await button(ann, "Load more").click();
  await lists(ann, [MARKUP, ...titles]);
  assert.equal(await button(ann, "Load more").count(), 0);

  await ada.getByText("No tickets.").waitFor();
  await ada.getByLabel("Search", { exact: true }).fill("CAF");
  await lists(ada, [MARKUP]);
  await button(ada, "Take").click();
  await tickets(ann).getByText("assigned to Ada Okafor").waitFor();
  await ada.getByLabel("Search", { exact: true }).clear();
  await ada.getByRole("region", { name: "My tickets" }).getByText(MARKUP).waitFor();

  const agent = connect({ server: stack.site.node, token: await stack.site.tokenFor("ada") });
  await agent.ref(Agent, "ada").rename("Ada Berg").finally(() => agent.close());
  await tickets(ann).getByText("assigned to Ada Berg").waitFor();

  await button(tickets(ann).last(), "Close").click();
  await tickets(ann).first().getByText("closed").waitFor();
  await lists(ann, ["Ticket 25", MARKUP, ...titles.slice(0, 24)]);
  assert.deepEqual([errors, await ann.locator("img").count()], [[], 0]);
});
