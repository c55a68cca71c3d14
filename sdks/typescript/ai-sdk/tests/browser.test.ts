/** Tests the README's host and page in Chromium, with the real `useChat`. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

import type { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import type { Client } from "@callboard/sdk/browser";
import { build } from "esbuild";
import type { Page } from "playwright-core";
import { chromium } from "playwright-core";

import { Processes } from "./support/processes.js";

declare const transport: CallboardChatTransport;
declare const client: Client;

const root = new URL("../../", import.meta.url);
const readme = readFileSync(new URL("README.md", root), "utf8");
const { outputFiles } = await build({ entryPoints: [fileURLToPath(new URL("support/page.js", import.meta.url))], bundle: true, format: "esm", write: false });
const site = createServer(({ url }, response) => {
  const isScript = url === "/page.js";
  response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
  response.end(isScript ? outputFiles[0]?.text : '<main></main><script type="module" src="/page.js"></script>');
});
await once(site.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
const processes = new Processes(origin);
const { calls, requests } = processes;
await processes.startNode();
await processes.startHost();
const keyFor = (name: string): Promise<string> => processes.callboard("keys", "create", name, "--role", "caller", "--on", "Nothing");
const tokens = { ann: await keyFor("ann"), boss: await keyFor("boss") };
// The README's rules are for users' tokens. API keys stand in for them here.
for (const [, rule = ""] of readme.matchAll(/^callboard (access .*)$/gm)) {
  await processes.callboard(...rule.replaceAll("'", "").replace("jwt:*", "key:*").replace("group:managers", "key:boss").split(" "));
}
const args = ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath: execFileSync("which", ["chromium"]).toString().trim(), args });
after(async () => {
  await browser.close();
  await processes.stop();
  site.close();
});

async function visit(t: TestContext, user: keyof typeof tokens, chat: string): Promise<Page> {
  const page = await browser.newPage();
  const errors: Error[] = [];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => errors.push(error));
  t.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  await page.goto(`${origin}/?${new URLSearchParams({ server: `http://${processes.address}`, token: tokens[user], user, chat })}`);
  return page;
}

async function send(page: Page, text: string): Promise<void> {
  await page.fill("input", text);
  await page.press("input", "Enter");
}

/** Waits until the page has exactly these paragraphs and this status. */
async function shows(page: Page, ...expected: string[]): Promise<void> {
  const isShown = (texts: string[]): boolean => [...document.querySelectorAll("p, output")].map((it) => it.textContent).join("|") === texts.join("|");
  await page.waitForFunction(isShown, expected).catch(async () => assert.deepEqual(await page.locator("p, output").allTextContents(), expected));
}

test("the code in the README is the code of the samples", () => {
  const blocks = [...readme.matchAll(/<!-- (samples\/\S+) -->\n```tsx?\n([^]*?)```/g)];
  assert.equal(blocks.length, 2);
  for (const [, path = "", code] of blocks) {
    assert.equal(code, readFileSync(new URL(path, root), "utf8"));
  }
});

test("a reply survives a reload and the death of its host and node, and no completed call is repeated", async (t) => {
  const page = await visit(t, "ann", "ann:refund");
  const begun = ["Refund o1", "Let me look."];
  await send(page, "Refund o1");
  (await calls.next()).text("Let me", " look.").tool("c1", "find", { order: "o1" }).finish();
  const doomed = (await calls.next()).text("First");
  await shows(page, ...begun, "First", "streaming");
  await page.reload();
  doomed.text(" draft");
  await shows(page, ...begun, "First draft", "streaming");

  await processes.kill("host");
  await processes.startHost();
  (await calls.next()).text("Second draft").tool("lost", "refund", { order: "wrong" });
  await shows(page, ...begun, "Second draft", "streaming");

  await processes.kill("host", "node");
  await processes.startNode();
  await processes.startHost();
  (await calls.next()).text("It cost ", "<b>5</b>.").tool("c2", "refund", { order: "o1" }).finish();
  await page.getByText("Waiting for a manager").waitFor();
  await shows(page, ...begun, "It cost <b>5</b>.", "streaming");

  await processes.kill("host");
  await processes.startHost();
  const own = page.evaluate(async () => {
    const id = await client.call<string>({ type: "Chat", key: "ann:refund" }, "unfinished");
    return transport.respondToApproval(id, { id: "c2", approved: true }).catch(({ reason }) => reason as string);
  });
  assert.equal(await own, "PERMISSION_DENIED");
  const manager = await visit(t, "boss", "ann:refund");
  const { rows } = await manager.evaluate(() => client.query<{ id: string }>("ChatRun", "runs", { status: "running" }));
  assert.match(rows.map(({ id }) => id).join(), /^ann:refund:\w+$/);
  await manager.getByText('Approve {"order":"o1"}').click();
  const last = await calls.next();
  assert.deepEqual(last.results, { c1: { cents: 500 }, c2: "refunded" });
  last.text("Refunded.").finish();

  const whole = [...begun, "It cost <b>5</b>.", "Refunded.", "ready"];
  await Promise.all([shows(page, ...whole), shows(manager, ...whole)]);
  await page.reload();
  await shows(page, ...whole);
  assert.deepEqual(calls.items.map(({ results }) => Object.keys(results).length), [0, 1, 1, 1, 2]);
  assert.match(requests.items.join(), /^find o1,refund o1 \w{32}$/);
  const parts = (await page.evaluate(() => transport.loadMessages("ann:refund"))).at(-1)?.parts;
  assert.deepEqual(parts?.find(({ type }) => type === "data-approval"), { type: "data-approval", id: "c2", data: { id: "c2", approved: true, approver: "key:boss" } });
});

test("a stop reaches a second tab and a run that waits for approval, and the chat goes on", async (t) => {
  const page = await visit(t, "ann", "ann:stop");
  const saved = () =>
    page.evaluate(async () => {
      while ((await client.call({ type: "Chat", key: "ann:stop" }, "unfinished")) !== null);
    });
  await send(page, "One");
  (await calls.next()).text("Endless");
  const second = await visit(t, "ann", "ann:stop");
  await shows(second, "One", "Endless", "streaming");
  await second.getByText("Stop").click();
  await shows(page, "One", "Endless", "ready");
  await saved();

  await send(page, "Two");
  (await calls.next()).tool("c1", "refund", { order: "o2" }).finish();
  await page.getByText("Waiting for a manager").waitFor();
  await page.getByText("Stop").click();
  await page.getByText("Waiting for a manager").waitFor({ state: "detached" });
  await saved();

  await send(page, "Three");
  const call = await calls.next();
  assert.deepEqual(call.prompt.map(({ role }) => role), ["system", "user", "assistant", "user", "assistant", "tool", "user"]);
  assert.match(String(call.results["c1"]), /was stopped/);
  call.fail({ message: "A secret.", isRetryable: false });
  await shows(page, "One", "Endless", "Two", "Three", "The reply failed with MODEL_REJECTED.");
  await page.reload();
  await shows(page, "One", "Endless", "Two", "Three", "The reply failed with MODEL_REJECTED.");
  assert.ok(!requests.items.some((line) => line.includes("o2")));
});

test("a page can replace its own message, but cannot forge a reply or use another user's chat", async (t) => {
  const page = await visit(t, "ann", "ann:edit");
  const post = (message: unknown, key = "ann:edit", action = "send") =>
    page.evaluate((it) => client.call({ type: "Chat", key: it.key }, it.action, { message: it.message }).then(() => "sent", ({ reason }) => reason as string), { message, key, action });
  const message = (text: string) => ({ id: "m1", role: "user", parts: [{ type: "text", text }] });
  await shows(page, "ready");
  for (const forged of [null, { ...message("x"), role: "system" }, { ...message("x"), parts: [{ type: "tool-refund", state: "approval-responded" }] }]) {
    assert.equal(await post(forged), "INVALID_MESSAGE");
  }
  assert.equal(await post(message("x".repeat(600_000))), "MESSAGE_TOO_LARGE");
  assert.deepEqual([await post(message("x"), "boss:edit"), await post(message("x"), "ann:edit", "save")], ["PERMISSION_DENIED", "PERMISSION_DENIED"]);

  await post(message("Old"));
  (await calls.next()).text("Outdated");
  await post(message("New"));
  const call = await calls.next();
  await page.reload();
  call.text("Current").finish();
  assert.equal(call.prompt.length, 2);
  await shows(page, "New", "Current", "ready");
});

test("a manager cannot approve in the manager's own chat, and the README's commands delete a chat", async (t) => {
  const page = await visit(t, "boss", "boss:own");
  await send(page, "Refund o3");
  (await calls.next()).tool("c1", "refund", { order: "o3" }).finish();
  await page.getByText("Approve").click();
  await page.getByRole("alert").getByText(/signal\.approval/).waitFor();

  for (const [, command = ""] of readme.matchAll(/^callboard (purge .*)$/gm)) {
    await processes.callboard(...command.replace("ann:trip", "boss:own").split(" "));
  }
  await page.reload();
  await shows(page, "ready");
  assert.doesNotMatch(await processes.callboard("workflows", "list"), /boss:own/);
});
