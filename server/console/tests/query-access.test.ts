// The Queries page on a node with authentication: running a query as another user, and callers who are not viewers.
import assert from "node:assert/strict";

import { defineActor } from "@callboard/sdk";
import type { Locator, Page } from "playwright-core";

import { ask, button, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { Node, siteOf, until } from "./harness.js";

const Ticket = defineActor({
  type: "Ticket",
  initial: () => ({ requester: "", org: "" }),
  indexes: { byRequester: "requester", byOrg: "org" },
  queries: { mine: "SELECT _key WHERE requester = :subject", ofOrg: "SELECT _key WHERE org = :claim.org" },
  actions: { set: (ctx, fields: object) => void Object.assign(ctx.state, fields) },
});

const ADMIN = "the-key-of-the-admin-of-the-console-tests";
const node = await Node.start({ "access.required": "true", "access.admin_key": ADMIN });
const site = await siteOf(node);
await node.host([Ticket]);
const client = node.client();
const set = (key: string, requester: string, org: string): Promise<void> => client.ref(Ticket, key).set({ requester, org });
await Promise.all([set("1", "zoë", "acme"), set("2", "bob", "acme"), set("3", "cora", "globex")]);
await node.cli("access", "allow", "jwt:*", "caller", "Ticket", "--action", "mine");
await node.cli("access", "allow", "group:support", "caller", "Ticket", "--action", "ofOrg");
await node.cli("indexes", "list", "--wait");

const keyOf = async (line: string): Promise<string> => (await node.cli("-q", "-o", "name", "keys", "create", ...line.split(" "))).trim();
const results = (page: Page): Locator => panel(page, "Results");
const shows = (page: Page, keys: string): Promise<boolean> =>
  until(`the rows are ${keys}`, async () => (await results(page).locator("td.mono").allTextContents()).join() === keys);

async function signIn(page: Page, key: string): Promise<void> {
  await open(page, site, "queries");
  await page.getByLabel("API key or token").fill(key);
  await button(page, "Sign in").click();
  await button(page, "Run").waitFor();
}

story("an admin runs a query as another user, which the page marks until it is turned off", async (page) => {
  await signIn(page, ADMIN);
  await button(page, "mine").click();
  await page.getByLabel("Run as (admins only)").fill("jwt:zoë");
  await page.keyboard.press("Enter");
  await sees(page.getByRole("status", { name: "Run as" }), "Queries run as jwt:zoë");
  await button(page, "Run").click();
  await shows(page, "1");
  await sees(results(page), "as jwt:zoë");
  await sees(panel(page, "Plan"), "byRequester");
  await picture(page, "queries-run-as");
  await page.getByLabel("Live").check();
  await sees(results(page), "1 row, live");
  await set("4", "zoë", "initech");
  await shows(page, "1,4");

  await button(page, "Run as myself").click();
  await counts(results(page), 0);
  assert.equal(await page.getByRole("status", { name: "Run as" }).count(), 0);
  await button(page, "Run").click();
  await sees(results(page), 'the caller "admin-key" has no such value');
});

story("the other user's groups and claims apply, and so do their denials", async (page) => {
  await signIn(page, ADMIN);
  const query = { type: "Ticket", query: "ofOrg", as: "jwt:bob", claims: '{"org": "acme"}' };
  await ask(page, site, query);
  await sees(results(page), "PERMISSION_DENIED");
  await ask(page, site, { ...query, groups: "sales, support" });
  await shows(page, "1,2");
  await ask(page, site, { ...query, claims: "acme" });
  await sees(page.getByRole("alert"), "The claims must be a JSON object.");

  await page.getByLabel("Claims").clear();
  await page.getByRole("textbox", { name: "Query", exact: true }).fill("SELECT _key");
  await button(page, "Run").click();
  await sees(results(page), "To see what an end user gets, run a declared query.");
});

story("a viewer cannot run a query as another user", async (page) => {
  await signIn(page, await keyOf("vera --role viewer"));
  await ask(page, site, { type: "Ticket", query: "mine", as: "jwt:bob" });
  await sees(results(page), "PERMISSION_DENIED");
  assert.equal(await rows(results(page)).count(), 0);
});

story("a caller who is not a viewer gets the rows of a declared query, without a plan", async (page) => {
  await signIn(page, await keyOf("cora --role caller --on Ticket"));
  await ask(page, site, { type: "Ticket", query: "mine" });
  await shows(page, "3");
  await page.getByLabel("Live").check();
  await sees(results(page), "1 row, live");
  assert.equal(await panel(page, "Plan").count(), 0);
  await picture(page, "queries-caller");
});
