// The call history and resumable streams on an actor's page.
import assert from "node:assert/strict";

import { ActorError, Code, defineActor, defineStream } from "@callboard/sdk";
import type { Page } from "playwright-core";

import { button, choose, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { Node, siteOf, until } from "./harness.js";

const NASTY = "<img src=x onerror=alert(1)> \u202egpj.exe";
const SHOWN = "<img src=x onerror=alert(1)> \\u202egpj.exe";

const world = { hasSeenDraft: false };
const Replies = defineStream<unknown>({ type: "Reply" });
const Account = defineActor({
  type: "Account",
  callHistory: { payloads: true },
  actions: {
    echo: (_ctx, value: unknown) => value,
    refuse(_ctx, message: string): void {
      throw new ActorError(Code.ABORTED, "REFUSED", message);
    },
  },
});
const Poet = defineActor({
  type: "Poet",
  perAction: { redraft: { retry: { attempts: 2, pause: 10 } } },
  actions: {
    pay: (ctx, key: string) => ctx.ref(Account, key).echo("from a poet"),
    async write(ctx, { key, values, end }: { key: string; values: unknown[]; end: boolean }) {
      const out = await ctx.writeStream(Replies, key, { end });
      for (const value of values) await out.write(value);
    },
    async redraft(ctx, key: string) {
      const out = await ctx.writeStream(Replies, key);
      await out.write(ctx.attempt === 1 ? "a draft" : "the final text");
      await out.close();
      if (ctx.attempt === 1) {
        await until("the page has shown the draft", () => world.hasSeenDraft);
        throw new Error("the model is down");
      }
    },
  },
});

const node = await Node.start({ "access.required": "true", "access.admin_key": "the-key-of-the-admin-of-the-console-tests" });
const site = await siteOf(node);
const stopHost = await node.host([Account, Poet], { streams: [Replies] });
const client = node.client();
const viewer = (await node.cli("-q", "-o", "name", "keys", "create", "vera", "--role", "viewer")).trim();
const teller = (await node.cli("-q", "-o", "name", "keys", "create", "teller", "--role", "caller")).trim();

/** Opens a page as a viewer, who may not call any action. */
async function view(page: Page, path: string, params: Record<string, string>): Promise<void> {
  await open(page, site, path, params);
  await page.getByLabel("API key or token").fill(viewer);
  await button(page, "Sign in").click();
}

async function hasNoMarkup(page: Page): Promise<void> {
  assert.equal(await page.locator("img").count(), 0);
  assert.doesNotMatch(`${await page.locator("body").textContent()}`, /\u202e/);
}

story("the call history shows callers, and payloads and errors as text", async (page) => {
  const headers = { authorization: `Bearer ${teller}`, "idempotency-key": "<b>order-17" };
  await fetch(`${node.url}/v1/default/Account/a/echo`, { method: "POST", headers, body: "9007199254740993" });
  await client.ref(Account, "a").echo(NASTY);
  await view(page, "actor", { type: "Account", key: "a" });
  const history = panel(page, "Call history");
  await choose(rows(history, /key:teller.*<b>order-17/s).getByRole("button"));
  await sees(panel(page, "Argument"), "9007199254740993");
  await choose(rows(history).first().getByRole("button"));
  for (const name of ["Argument", "Reply"]) await sees(panel(page, name), SHOWN);
  await assert.rejects(client.ref(Account, "a").refuse(NASTY));
  await choose(rows(history, `REFUSED: ${SHOWN}`).getByRole("button"));
  await sees(panel(page, "Recorded call"), SHOWN);
  await counts(panel(page, "Reply"), 0);
  await hasNoMarkup(page);
  await client.ref(Poet, "a/b").pay("a");
  await sees(history, "Poet/a/b");
  await picture(page, "call-history");

  const answered = page.waitForResponse((response) => !!response.request().postDataBuffer()?.includes("$calls"));
  await choose(history.getByRole("link", { name: "Poet/a/b" }));
  await answered;
  await sees(panel(page, "Log"), "No entries.");
  await counts(history, 0);
});

story("older calls are on the next page", async (page) => {
  await Promise.all(Array.from({ length: 53 }, (_, at) => client.ref(Account, "busy").echo(at)));
  await view(page, "actor", { type: "Account", key: "busy" });
  const history = panel(page, "Call history");
  await counts(rows(history), 50);
  await button(history, "Next page").click();
  await counts(rows(history), 3);
  await choose(rows(history).last().getByRole("button"));
  await sees(panel(page, "Argument"), /^0$/);
});

story("a stream's page follows its status, and shows its tokens as text", async (page) => {
  const stream = panel(page, "Stream");
  await view(page, "actor", { type: "Reply", key: "r" });
  await sees(stream, "No text.");
  await client.ref(Poet, "p").write({ key: "r", values: [NASTY.slice(0, 3), { tool: "search" }, NASTY.slice(3)], end: false });
  for (const text of [/^open$/, SHOWN]) await sees(stream, text);
  await client.ref(Poet, "p").write({ key: "r", values: [" The end."], end: true });
  await sees(stream, /^ended$/);
  await until("the text is complete", async () => (await stream.locator("pre").textContent()) === `${SHOWN} The end.`);
  await hasNoMarkup(page);
  await sees(panel(page, "Pending"), "expiry");
  await counts(button(panel(page, "Pending"), "Cancel"), 0);
  await picture(page, "stream");
  await node.cli("actors", "delete", "Reply/r");
  await sees(stream, "No text.");
});

story("a new attempt replaces the text of a stream", async (page) => {
  await node.cli("invoke", "Poet/p", "redraft", "-d", '"draft"', "--async");
  await view(page, "actor", { type: "Reply", key: "draft" });
  await sees(panel(page, "Stream"), /^a draft$/);
  world.hasSeenDraft = true;
  await sees(panel(page, "Stream"), /^the final text$/);
});

story("a stream type offers only its public actions, and needs no host", async (page) => {
  await view(page, "playground", { type: "Reply" });
  const options = page.getByLabel("Action").locator("option");
  await counts(options, 2);
  assert.deepEqual(await options.allTextContents(), ["read", "stop"]);
  await open(page, site, "type", { type: "Reply" });
  await sees(panel(page, "Definition"), /^stream$/);
  await sees(panel(page, "Actions"), "stop");
  await counts(rows(panel(page, "Actions"), "$stream"), 0);
  await stopHost();
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "Poet has no host");
  await counts(page.getByText("Reply has no host"), 0);
});
