// Tests the console on a node with authentication, behind a proxy with a path prefix.
import assert from "node:assert/strict";

import { to } from "@callboard/sdk";
import type { Page } from "playwright-core";

import { Cart, Mailer } from "./actors.js";
import { button, open, panel, picture, rows, sees, story } from "./browser.js";
import { folder, Node, proxy, until } from "./harness.js";

const ADMIN = "the-key-of-the-admin-of-the-console-tests";
const settings = { "access.required": "true", "access.admin_key": ADMIN };
const data = folder();
let node = await Node.start(settings, data);
const site = await proxy(() => node, "/ops/callboard");
const stopHost = await node.host([Cart, Mailer]);
await node.client().ref(Cart, "ann").add({ item: "tea", count: 2 });
await node.client().schedules.create({ call: to(Mailer, "m").digest(), cron: "0 3 * * *" }, { name: "nightly" });

const keyOf = async (line: string): Promise<string> => (await node.cli("-q", "-o", "name", "keys", "create", ...line.split(" "))).trim();

async function signIn(page: Page, key: string): Promise<void> {
  await page.getByLabel("API key or token").fill(key);
  await button(page, "Sign in").click();
}

story("a viewer signs in, sees denials inline, and is signed out when the key is revoked", async (page) => {
  const key = await keyOf("vera --role viewer");
  await page.goto(`${site}/`);
  await signIn(page, "cb_wrong");
  await sees(page.getByRole("alert"), "UNAUTHENTICATED");
  await picture(page, "sign-in");
  await signIn(page, key);
  await rows(panel(page, "Busiest types"), "Cart").waitFor();
  assert.equal(page.url(), `${site}/console/`);

  await open(page, site, "actor", { type: "Cart", key: "ann" });
  await page.reload();
  await sees(panel(page, "State"), '"tea": 2');
  assert.deepEqual(await page.evaluate(() => [Object.values(sessionStorage), localStorage.length, document.cookie]), [[key], 0, ""]);
  await button(page, "Deactivate").click();
  await sees(page.getByRole("alert"), "PERMISSION_DENIED");
  await picture(page, "refused");

  await open(page, site, "channels", { channel: "orders" });
  await sees(panel(page, "Messages"), "PERMISSION_DENIED");
  await open(page, site, "schedules");
  await sees(panel(page, "Calendar"), "requires the role scheduler");

  await node.cli("-q", "keys", "revoke", "vera");
  await page.getByLabel("API key or token").waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /nightly/);
});

story("data that a key may not view is not reported as absent or healthy", async (page) => {
  await open(page, site, "overview");
  await signIn(page, await keyOf("cora --role caller --on Cart"));
  for (const name of ["Nodes", "Types", "Failures", "Dead letters"]) await sees(panel(page, "Alerts"), `${name} were not checked`);
  assert.doesNotMatch(await panel(page, "Alerts").innerText(), /No alerts/);
  await open(page, site, "actors");
  await sees(panel(page, "Actors"), "Choose a type.");
  await page.getByRole("button", { name: /^Sign out/ }).click();

  await signIn(page, await keyOf("vic --role viewer --on Cart"));
  await open(page, site, "hosts");
  await sees(panel(page, "Hosts"), "Only items that you may view are included.");
  await open(page, site, "dead-letters");
  await button(page, "Drop all matching").click();
  await button(page, "Drop all").click();
  await sees(page.getByRole("group", { name: "Result" }), "PERMISSION_DENIED");
});

story("a caller can only call, and its key is in no snippet", async (page) => {
  const key = await keyOf("carl --role caller --on Cart");
  await open(page, site, "actor", { type: "Cart", key: "ann" });
  await signIn(page, key);
  await sees(panel(page, "State"), "PERMISSION_DENIED");
  await open(page, site, "playground", { type: "Cart", key: "carl", action: "add" });
  await page.getByRole("textbox", { name: "Argument" }).fill('{"item": "jam", "count": 3}');
  await button(page, "Run").click();
  await sees(panel(page, "Reply"), '"jam": 3');
  await sees(panel(page, "The same call"), `'${site}/v1/default/Cart/carl/add' \\\n  -H "authorization: Bearer $CALLBOARD_TOKEN"`);
  assert.ok(!(await page.content()).includes(key));
  await page.getByRole("button", { name: /^Sign out/ }).click();
  await page.getByLabel("API key or token").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});

declare global {
  /** The signal of each request that the page has made. */
  var requests: AbortSignal[];
}

story("a hidden tab stops polling and tracing, and resumes when it becomes visible", async (page) => {
  await page.clock.install();
  await page.addInitScript(() => {
    const real = fetch;
    globalThis.requests = [];
    globalThis.fetch = (url, options) => (requests.push(options!.signal!), real(url, options));
  });
  // Headless Chromium never hides a tab, so simulate it.
  const hide = (hidden: boolean) =>
    page.evaluate(async (value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  const live = panel(page, "Live trace").getByText("live", { exact: true });
  await open(page, site, "traces", { type: "Cart" });
  await signIn(page, ADMIN);
  await live.waitFor();
  await hide(true);
  await live.waitFor({ state: "detached" });
  await until("all requests have ended", () => page.evaluate(() => requests.every(({ aborted }) => aborted)));
  const made = await page.evaluate(() => requests.length);
  await page.clock.fastForward(24 * 3_600_000);
  await page.clock.runFor(60_000);
  assert.equal(await page.evaluate(() => requests.length), made);
  await hide(false);
  await live.waitFor();
  await node.client().ref(Cart, "back").add({ item: "tea", count: 1 });
  await rows(panel(page, "Live trace"), "back").waitFor();
});

story("the console recovers after its node restarts", async (page) => {
  await open(page, site, "traces", { type: "Cart" });
  await signIn(page, ADMIN);
  const live = panel(page, "Live trace").getByText("live", { exact: true });
  await live.waitFor();
  await stopHost();
  await node.kill();
  await sees(page, "Reconnecting");
  await live.waitFor({ state: "detached" });
  await picture(page, "node-away");
  node = await Node.start(settings, data);
  await sees(page, /^Connected/);
  await live.waitFor();
  await node.host([Cart]);
  await node.client().ref(Cart, "again").add({ item: "tea", count: 1 });
  await rows(panel(page, "Live trace"), "again").waitFor();
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "Mailer has no host");
});
