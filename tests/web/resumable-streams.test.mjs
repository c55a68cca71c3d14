// Tests followStream, stopStream and useStream in Chromium.
import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, test } from "node:test";

import { ActorError, Code, defineStream, defineWorkflow, serve, silentLogger } from "@callboard/sdk";
import { chromium } from "playwright-core";

import { run } from "./fixture.mjs";
import { ADMIN, startSecureNode } from "./secure-node.mjs";

const site = createServer(({ url }, response) => {
  const isScript = url === "/sdk.js";
  response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
  response.end(isScript ? readFileSync("build/stream-page.js") : "<main></main>");
});
await once(site.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${site.address().port}`;
const node = await startSecureNode(origin);
await node.callboard("access allow jwt:* caller Reply/{subject}:*");

/** Each attempt of a step hands its writer to the test, which also decides how the attempt ends. */
const attempts = new EventEmitter();
const replies = defineStream({ type: "Reply" });
const writing = defineWorkflow({
  name: "Writing",
  async run(wf, { parts, error }) {
    const body = (name) => async (step) => {
      const out = await step.writeStream(replies, wf.id);
      await new Promise((finish, fail) => attempts.emit(`${wf.id} ${name}`, { out, finish, fail }));
    };
    await Promise.all(parts.map((name) => wf.step(name, body(name), { retry: { pause: 10 } })));
    await wf.endStream("end", replies, wf.id, { error });
  },
});
const host = await serve({ server: node.url, token: ADMIN, workflows: [writing], streams: [replies], handleSignals: false, logger: silentLogger });
const args = ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath: (await run("which", "chromium")).trim(), args });
after(async () => {
  await Promise.all([browser.close(), host.stop()]);
  site.close();
});

/** Starts a run. Returns, for each part, a function that waits for its next attempt. */
async function startWriting(id, parts, error) {
  const queues = parts.map((name) => on(attempts, `${id} ${name}`));
  await node.post(`default/Writing/${id}/start`, { parts, error });
  return queues.map((queue) => async () => (await queue.next()).value[0]);
}

async function visit(context, user, id) {
  const page = await browser.newPage();
  const errors = [];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => errors.push(error));
  context.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  await page.goto(origin);
  const prepare = async ([id, options]) => {
    const sdk = await import("/sdk.js");
    window.client = sdk.connect(options);
    sdk.show(client, id);
  };
  await page.evaluate(prepare, [id, { server: node.url, token: node.tokenFor(user) }]);
  return page;
}

const shows = (page, text) => page.getByText(text, { exact: true }).waitFor();

test("a page waits for a stream, keeps parallel parts apart, and drops the text of a failed attempt", async (context) => {
  const page = await visit(context, "ann", "ann:parts");
  await shows(page, "| 0 | absent");
  const [nextLeft, nextRight] = await startWriting("ann:parts", ["left", "right"]);
  const [left, right] = [await nextLeft(), await nextRight()];
  await left.out.write("a");
  await shows(page, "a | 1 | open");
  await Promise.all([right.out.write("<b>"), right.out.write({ not: "text" })]);
  await shows(page, "a<b> | 3 | open");
  await left.out.write("c");
  await shows(page, "ac<b> | 4 | open");
  left.fail(new ActorError(Code.UNAVAILABLE, "BUSY", "Later.", { tryAgain: true }));
  const again = await nextLeft();
  await shows(page, "<b> | 2 | open");
  await again.out.write("d");
  [again, right].forEach(({ finish }) => finish());
  await shows(page, "<b>d | 3 | ended");
  await shows(await visit(context, "ann", "ann:parts"), "<b>d | 3 | ended");
  await shows(await visit(context, "bob", "ann:parts"), "| 0 | PERMISSION_DENIED");
});

test("a stop reaches the writer and a reader that began at a later position", async (context) => {
  const page = await visit(context, "cy", "cy:stop");
  const { out, finish } = await (await startWriting("cy:stop", ["only"]))[0]();
  const aborted = once(out.signal, "abort");
  await out.write("one");
  await page.evaluate(async () => {
    const stream = { type: "Reply", key: "cy:stop" };
    const after = await new Promise((resolve) => client.followStream(stream, ({ text, position }) => text === "one" && resolve(position)));
    window.rest = new Promise((resolve) => client.followStream(stream, ({ done, text, status }) => done && resolve([text, status]), { after }));
  });
  await out.write("two");
  await page.getByText("onetwo | 2 | open").click();
  await Promise.all([aborted, shows(page, "onetwo | 2 | stopped")]);
  assert.deepEqual(await page.evaluate(() => window.rest), ["two", "stopped"]);
  finish();
});

test("after a crash of the node, a step continues to write, and a page has each value once and sees the writer's error", async (context) => {
  const page = await visit(context, "dee", "dee:crash");
  const [nextKept, nextRunning] = await startWriting("dee:crash", ["kept", "running"], "No more paper");
  const [kept, running] = [await nextKept(), await nextRunning()];
  await kept.out.write("kept ");
  kept.finish();
  await shows(page, "kept | 1 | open");
  const waiting = async () => (await (await fetch(`${node.url}/v1/default/Writing/dee:crash/status`, { headers: { authorization: `Bearer ${ADMIN}` } })).json()).waiting;
  while ((await waiting()).length > 1);
  await running.out.write("before ");
  await shows(page, "kept before | 2 | open");
  await node.stop("SIGKILL");
  await node.start();
  await running.out.write("after");
  running.finish();
  await shows(page, "kept before after | 3 | No more paper");
});
