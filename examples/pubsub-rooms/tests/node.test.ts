/** Tests rooms, members and subscribers on a real node, which `npm test` starts. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

import { type Client, connect, type Host, serve, silentLogger } from "@callboard/sdk";

import { member, room } from "../src/rooms.js";

const DEADLINE_MS = 120_000;
const POLL_MS = 20;
const CHAT = new URL("../src/chat.js", import.meta.url).pathname;

const server = process.env.CALLBOARD_SERVER ?? "";
let host: Host;
let client: Client;

before(async () => {
  assert.ok(server, "run the tests by `npm test`, which starts a node for them");
  host = await serve({ actors: [room, member], handleSignals: false, logger: silentLogger });
  client = connect({ timeout: DEADLINE_MS });
});

after(async () => {
  client.close();
  await host.stop({ permanent: true });
});

test("members receive only their rooms' messages, in order and exactly once", async () => {
  for (const who of ["ann", "ben"]) {
    await client.ref(member, who).join("hall");
  }
  await client.ref(member, "ann").join("attic");
  for (let number = 1; number <= 5; number += 1) {
    for (const name of ["hall", "attic"]) {
      await client.ref(room, name).say({ from: "ann", text: `${name} ${number}` });
    }
  }
  const heard = async (who: string, name: string) =>
    (await client.ref(member, who).heard()).filter((message) => message.room === name).map(({ number }) => number);
  await until(async () => (await heard("ann", "attic")).length === 5 && (await heard("ben", "hall")).length === 5);
  await until(async () => (await heard("ann", "hall")).length === 5);
  assert.deepEqual(await heard("ann", "hall"), [1, 2, 3, 4, 5]);
  assert.deepEqual(await heard("ann", "attic"), [1, 2, 3, 4, 5]);
  assert.deepEqual(await heard("ben", "hall"), [1, 2, 3, 4, 5]);
  assert.deepEqual(await heard("ben", "attic"), []);
});

test("a subscriber that reconnects prints the messages it missed", { timeout: 3 * DEADLINE_MS }, async () => {
  const line = await cable();
  const listener = spawn(process.execPath, [CHAT, "listen", "cellar"], {
    env: { ...process.env, CALLBOARD_SERVER: line.address },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const printed = createInterface(listener.stdout)[Symbol.asyncIterator]();
  const next = async () => (await printed.next()).value as string;
  const say = (text: string) => client.ref(room, "cellar").say({ from: "eve", text });
  try {
    await once(createInterface(listener.stderr), "line");
    await say("before");
    assert.equal(await next(), "cellar #1 eve: before");
    line.cut();
    await say("meanwhile");
    await client.ref(room, "elsewhere").say({ from: "eve", text: "not for this listener" });
    await say("still away");
    line.restore();
    assert.equal(await next(), "cellar #2 eve: meanwhile");
    assert.equal(await next(), "cellar #3 eve: still away");
    await say("after");
    assert.equal(await next(), "cellar #4 eve: after");
  } finally {
    listener.kill();
    line.close();
  }
});

test("the README's commands print the documented output", { timeout: 3 * DEADLINE_MS }, async () => {
  const readme = await readFile(new URL("../../README.md", import.meta.url), "utf8");
  const commands = [...readme.matchAll(/^npm run --silent chat -- (.*?)(?: +# (.*))?$/gm)].filter(
    ([, command]) => !command?.startsWith("listen"),
  );
  assert.ok(commands.length >= 4);
  for (const [, command = "", expected = ""] of commands) {
    const print = async () => (await promisify(execFile)("sh", ["-c", `node ${CHAT} ${command}`])).stdout.trim();
    if (command.startsWith("heard")) {
      // The message may not have reached the members when `say` returns, so poll.
      await until(async () => (await print()) === expected);
    } else {
      assert.equal(await print(), expected, command);
    }
  }
});

/** Polls until `happened` returns true, or fails after the deadline. */
async function until(happened: () => Promise<boolean>): Promise<void> {
  const end = Date.now() + DEADLINE_MS;
  while (!(await happened())) {
    assert.ok(Date.now() < end, "timed out waiting for the condition");
    await pause(POLL_MS);
  }
}

/**
 * Starts a proxy to the node that can be disconnected and restored. It keeps listening while disconnected, so that no
 * other program can take its port.
 */
async function cable() {
  const [, host = "", port = ""] = /^(.*):(\d+)$/.exec(server) ?? [];
  const ends = new Set<Socket>();
  let whole = true;
  const proxy = createServer((near) => {
    if (!whole) {
      near.destroy();
      return;
    }
    const far = dial(Number(port), host);
    for (const [from, to] of [[near, far], [far, near]] as const) {
      ends.add(from);
      from.on("error", () => undefined).on("close", () => to.destroy()).pipe(to);
    }
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const cut = () => {
    whole = false;
    ends.forEach((end) => end.destroy());
    ends.clear();
  };
  return {
    address: `127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    cut,
    restore() {
      whole = true;
    },
    close() {
      cut();
      proxy.close();
    },
  };
}
