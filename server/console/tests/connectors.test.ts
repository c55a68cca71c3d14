// The connector pages, with callboard-connect and a NATS server. Each story continues from the one before.
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";

import type { Page } from "playwright-core";

import { Cart } from "./actors.js";
import { button, confirm, counts, open, panel, picture, rows, sees, story } from "./browser.js";
import { atEnd, folder, Node, siteOf, until } from "./harness.js";

const ADMIN = "the-key-of-the-admin-of-the-console-tests";
const NATS = process.env.NATS_SERVER ?? "nats-server";
const MARKUP = "<img src=x onerror=alert(1)>";
const node = await Node.start({ "access.required": "true", "access.admin_key": ADMIN });
const site = await siteOf(node);
await node.host([Cart]);

/** Starts a program, and waits until its log matches. Returns the process and the first group of the match. */
async function start(program: string, words: string[], ready: RegExp): Promise<[ChildProcess, string]> {
  const child = spawn(program, words, { env: { PATH: process.env.PATH, CALLBOARD_TOKEN: ADMIN }, stdio: ["ignore", "ignore", "pipe"] });
  let log = "";
  child.stderr.on("data", (more) => (log += more));
  atEnd(() => child.kill("SIGKILL"));
  process.on("exit", () => child.kill("SIGKILL"));
  return [child, await until(`${program} has started`, () => ready.exec(log)?.[1] ?? "")];
}

const [nats, port] = await start(NATS, ["-a", "127.0.0.1", "-p", "-1", "-js", "-sd", folder()], /client connections on \S+:(\d+)\n/);
const servers = `127.0.0.1:${port}`;
let connector: ChildProcess;

/** Sends a JetStream request or a message, and waits for the reply. */
async function publish(subject: string, payload: string, key = "ann"): Promise<void> {
  const socket = connect(Number(port), "127.0.0.1");
  const headers = `NATS/1.0\r\nevent-key: ${key}\r\n\r\n`;
  const sizes = `${Buffer.byteLength(headers)} ${Buffer.byteLength(headers + payload)}`;
  socket.write(`CONNECT {"headers":true}\r\nSUB reply 1\r\nHPUB ${subject} reply ${sizes}\r\n${headers}${payload}\r\n`);
  for await (const data of socket) if (String(data).includes("MSG reply")) break;
}

const order = (): Promise<void> => publish("orders", '{"item": "tea", "count": 1}');

async function signIn(page: Page, path: string, params = {}, key = ADMIN): Promise<void> {
  await open(page, site, path, params);
  await page.getByLabel("API key or token").fill(key);
  await button(page, "Sign in").click();
}

const shows = (page: Page, name: string, value: string): Promise<void> =>
  page.locator(".facts div").filter({ hasText: RegExp(`^${name}\\s*${value}$`) }).waitFor();

story("a cluster that never had connectors has an empty page and no alert", async (page) => {
  await signIn(page, "connectors");
  await sees(page, "No connectors.");
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "No alerts.");
});

story("a source shows its progress, and is paused, resumed and rewound", async (page) => {
  const any = "127.0.0.1:0";
  const words = ["--server", node.address, "--listen", any, "--admin-listen", any, "--allow-host", servers, "--name", "first"];
  [connector] = await start("callboard-connect", words, /(starting)/);
  await publish("$JS.API.STREAM.CREATE.orders", '{"name": "orders"}');
  await order();
  // A wrong clock in the browser must not make the status look stale.
  await page.clock.setSystemTime(Date.now() + 600_000);
  await signIn(page, "connectors");
  await sees(page, "Running processes: 1");
  const file = join(folder(), "connectors.yaml");
  const orders = { jetstream: { servers, stream: "orders" }, type: "Cart", action: "add" };
  writeFileSync(file, JSON.stringify({ sources: { orders }, sinks: { receipts: { nats: { servers, subject: "receipts" } } } }));
  await node.cli("connectors", "apply", file);
  await counts(rows(panel(page, "Connectors"), "running"), 2);
  await page.getByRole("link", { name: "orders" }).click();
  await shows(page, "Accepted", "1");
  await sees(panel(page, "Definition"), '"stream": "orders"');
  await rows(panel(page, "Partitions"), /running\s*first/).waitFor();
  await rows(panel(page, "Processes"), /first\s*running/).waitFor();

  await button(page, "Pause").click();
  await shows(page, "State", "paused");
  await order();
  await shows(page, "Lag", "1");
  await button(page, "Resume").click();
  await shows(page, "Accepted", "2");
  await page.getByLabel("Position").fill("yesterday");
  await confirm(page.locator("main"), "Seek");
  await sees(page.getByRole("alert"), "is not a position");
  await page.getByLabel("Position").fill("1");
  await page.getByLabel("Partition", { exact: true }).selectOption("0");
  await confirm(page.locator("main"), "Seek");
  await shows(page, "Accepted", "4");
});

story("a paused sink raises no alert", async (page) => {
  await node.cli("connectors", "pause", "receipts");
  await signIn(page, "overview");
  await sees(panel(page, "Alerts"), "No alerts.");
  await node.cli("connectors", "resume", "receipts");
});

story("a bad event leads to its dead letter, whose metadata stays text", async (page) => {
  await publish("orders", "{not json", `${MARKUP}\u202e`);
  await signIn(page, "connector", { key: "orders" });
  await shows(page, "Dead letters", "1");
  await sees(panel(page, "Status"), "Last error");
  await picture(page, "connector");
  await page.setViewportSize({ width: 375, height: 700 });
  await until("the page fits a phone", () => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await panel(page, "Status").getByRole("link", { name: "Dead letters" }).click();
  await rows(panel(page, "Dead letters"), "EVENT_NOT_DECODABLE").locator("button.row").click();
  await sees(panel(page, "Letter"), '"event-source": "orders"');
  await sees(panel(page, "Letter"), `${MARKUP}\\u202e`);
  assert.equal(await page.locator("main img").count(), 0);
});

story("a viewer needs a role in the connectors' system, and cannot change them", async (page) => {
  const key = (await node.cli("-q", "-o", "name", "keys", "create", "vera", "--role", "viewer")).trim();
  await signIn(page, "connector", { key: "orders" }, key);
  await sees(page.getByRole("alert"), "PERMISSION_DENIED");
  await node.cli("access", "allow", "key:vera", "viewer", "--system", "callboard.connect");
  await page.reload();
  await button(page, "Pause").click();
  await sees(page.getByRole("alert"), "PERMISSION_DENIED");
});

story("a failing connector is an alert that leads to its cause", async (page) => {
  nats.kill("SIGKILL");
  await signIn(page, "overview");
  await panel(page, "Alerts").getByRole("link", { name: "Connector orders is failing" }).press("Enter");
  await sees(panel(page, "Status"), "NATS");
  await open(page, site, "connectors");
  await counts(rows(panel(page, "Connectors"), "failing"), 2);
  await picture(page, "connectors");
});

story("after the last process dies, its figures are not shown", async (page) => {
  await signIn(page, "connector", { key: "orders" });
  await shows(page, "Accepted", "4");
  connector.kill("SIGKILL");
  await once(connector, "exit");
  await sees(page, "No connector process is running.");
  await shows(page, "Accepted", "–");
  await shows(page, "State", "stopped");
  await open(page, site, "overview");
  await sees(panel(page, "Alerts"), "No connector process is running");
});
