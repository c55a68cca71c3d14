/** Tests how a host process shuts down. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { startNode } from "./support/hosted.js";

test("after SIGTERM a host stays connected until the web server beside it has finished", async (t) => {
  const node = await startNode();
  const program = fileURLToPath(new URL("support/beside-web.js", import.meta.url));
  const child = fork(program, { env: { ...process.env, CALLBOARD_SERVER: node.address } });
  t.after(() => child.kill("SIGKILL"));
  // The process may exit before its response is read.
  const exit = once(child, "exit");
  const session = await node.session();
  await session.accept();
  const [port] = (await once(child, "message")) as [number];
  const page = fetch(`http://127.0.0.1:${port}/`, { headers: { connection: "close" } });
  await once(child, "message");
  child.kill("SIGTERM");
  assert.deepEqual(await once(child, "message"), ["closing", undefined]);
  child.send("finish");
  assert.equal(await (await page).text(), "connected: true");
  await session.next("drain");
  session.send({ case: "drained", value: {} });
  await session.closed;
  session.end();
  assert.deepEqual(await exit, [0, null]);
});

test("a process logs a warning if it exits while a web server is still open", async (t) => {
  const node = await startNode();
  const program = fileURLToPath(new URL("support/beside-web.js", import.meta.url));
  const child = fork(program, ["100"], { env: { ...process.env, CALLBOARD_SERVER: node.address }, silent: true });
  t.after(() => child.kill("SIGKILL"));
  let log = "";
  child.stderr?.on("data", (text) => (log += String(text)));
  const session = await node.session();
  await session.accept();
  const [port] = (await once(child, "message")) as [number];
  const page = assert.rejects(fetch(`http://127.0.0.1:${port}/`));
  await once(child, "message");
  child.kill("SIGTERM");
  assert.deepEqual(await once(child, "close"), [0, null]);
  await page;
  assert.match(log, /shutdown timed out; exiting/);
});
