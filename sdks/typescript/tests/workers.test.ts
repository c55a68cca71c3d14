/** Tests hosts with several worker processes. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import type { HostHealth, ServeOptions } from "@callboard/sdk";
import { jsonAction, serve } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";
import { cgroupCores } from "#sdk/host/workers/count";
import { counter } from "../samples/counter.js";
import { startNode } from "./support/hosted.js";
import { devNode, until } from "./support/real-node.js";

const PROGRAM = fileURLToPath(new URL("support/with-workers.js", import.meta.url));
const job = {
  type: "Job",
  actions: {
    waitForFile: jsonAction<string, number>("waitForFile"),
    block: jsonAction<void, void>("block"),
    runProgram: jsonAction<void, void>("runProgram"),
  },
};

/** Runs Node.js in its own process group. */
function run(t: TestContext, server: string, args: readonly string[], env: NodeJS.ProcessEnv = {}) {
  const child = spawn(process.execPath, args, { detached: true, env: { ...process.env, CALLBOARD_SERVER: server, ...env } });
  const pid = child.pid as number;
  let log = "";
  let isRunning = true;
  child.stderr.on("data", (text) => (log += String(text)));
  // The workers inherit the pipes, so "close" also means that no worker is left.
  const closed = once(child, "close").finally(() => (isRunning = false));
  t.after(() => isRunning && process.kill(-pid, "SIGKILL"));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const line = async (): Promise<string | undefined> => (await lines.next()).value as string | undefined;
  const next = async <T>(): Promise<T> => JSON.parse((await line()) ?? assert.fail(log)) as T;
  const health = (): Promise<HostHealth> => (child.stdin.write("health\n"), next());
  return { child, pid, closed, line, next, health, log: () => log };
}

/** Starts a node, and a host with two workers. */
async function start(t: TestContext, options: ServeOptions = {}) {
  const { server, client } = await devNode();
  const host = run(t, server, [PROGRAM, JSON.stringify({ workers: 2, drainTimeout: "10m", ...options })]);
  assert.deepEqual(await host.next(), { connected: true, nodes: [server], workers: 2 });
  return { host, client };
}

function folder(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "callboard-workers-"));
  t.after(() => rmSync(path, { recursive: true }));
  return path;
}

test("the sample serves calls under a debugger, and runs the code after serve once", async (t) => {
  const { server, client } = await devNode();
  const sample = fileURLToPath(new URL("../samples/workers.js", import.meta.url));
  const host = run(t, server, ["--inspect=127.0.0.1:0", sample], { CALLBOARD_HOST_CONCURRENCY: "5" });
  assert.equal(await host.line(), "2 workers are connected");
  assert.equal(await client.ref(counter, "c").add(3), 3);
  assert.deepEqual((await client.hosts()).sessions.map(({ credits }) => credits).sort(), [2, 3]);
  host.child.kill("SIGTERM");
  assert.deepEqual(await host.closed, [0, null]);
  assert.equal(await host.line(), undefined);
  assert.equal(host.log().match(/Debugger listening/g)?.length, 1);
});

for (const [signal, target, exit] of [["SIGINT", "process group", [0, null]], ["SIGKILL", "supervisor", [null, "SIGKILL"]]] as const) {
  test(`after ${signal} to the ${target}, the workers finish their turns and exit`, async (t) => {
    const { host, client } = await start(t, { workers: 8, maxConcurrentTurns: 2 });
    const file = join(folder(t), "done");
    const calls = ["a", "b"].map((key) => client.ref(job, key).waitForFile(file));
    assert.equal(new Set([host.pid, await host.next(), await host.next()]).size, 3);
    process.kill(target === "supervisor" ? host.pid : -host.pid, signal);
    await until(() => client.hosts(), ({ sessions }) => sessions.every(({ draining }) => draining));
    writeFileSync(file, "");
    assert.deepEqual(await Promise.all(calls), [1, 1]);
    assert.deepEqual(await host.closed, exit);
  });
}

test("a worker that dies is replaced, and an action cannot start more workers", async (t) => {
  const { host, client } = await start(t);
  const file = join(folder(t), "done");
  const call = client.ref(job, "a").waitForFile(file);
  process.kill(await host.next<number>(), "SIGKILL");
  await host.next();
  writeFileSync(file, "");
  assert.equal(await call, 2);
  assert.match(await until(async () => host.log(), (log) => log.includes("died")), /a worker died; restarting it.*SIGKILL/);
  assert.equal((await until(host.health, ({ workers }) => workers === 2)).workers, 2);
  await assert.rejects(client.ref(job, "a").runProgram(), /a worker of another host started this process/);
});

for (const [when, signals, drainTimeout, exit] of [
  ["after the drain timeout", ["SIGTERM"], "100ms", [0, null]],
  ["on a second signal", ["SIGTERM", "SIGINT"], "10m", [130, null]],
  ["even without its supervisor", ["SIGKILL"], "100ms", [null, "SIGKILL"]],
] as const) {
  test(`a blocked worker is killed ${when}`, { timeout: 120_000 }, async (t) => {
    const { host, client } = await start(t, { drainTimeout });
    client.ref(job, "a").block().catch(() => undefined);
    await host.next();
    host.child.kill(signals[0]);
    if (signals.length === 2) {
      await until(host.health, ({ connected }) => !connected);
      host.child.kill(signals[1]);
    }
    assert.deepEqual(await host.closed, exit);
  });
}

test("health follows the workers' sessions, and stop passes on that it is permanent", async (t) => {
  const node = await startNode();
  const host = run(t, node.address, [PROGRAM], { CALLBOARD_HOST_WORKERS: "2" });
  const accept = async () => {
    const session = await node.session();
    await session.accept();
    return session;
  };
  const [first, second] = [await accept(), await accept()];
  await host.next();
  first.end();
  assert.deepEqual(await until(host.health, ({ workers }) => workers === 1), { connected: true, nodes: [node.address], workers: 1 });
  second.end();
  assert.match((await until(host.health, ({ connected }) => !connected)).reason ?? "", /the node closed the session/);
  const sessions = [await accept(), await accept()];
  await until(host.health, ({ workers }) => workers === 2);
  host.child.stdin.end("stop\n");
  for (const session of sessions) {
    assert.equal((await session.next("drain")).permanent, true);
    session.end();
  }
  assert.deepEqual(await host.closed, [0, null]);
});

test("a program that cannot have workers fails with the cause", async (t) => {
  const { server } = await devNode();
  for (const [args, cause] of [
    [[PROGRAM, "{}", "listen first"], /A worker failed to start: listen EADDRINUSE.*belongs after it/],
    [[PROGRAM, "{}", "serve first"], /has already called serve/],
    [[PROGRAM, '{"system":"not a name"}'], /CallboardError: .*not a name/],
    [["-e", `import(${JSON.stringify(PROGRAM)})`], /not started from a file/],
  ] as const) {
    const host = run(t, server, args, { CALLBOARD_HOST_WORKERS: "2" });
    assert.deepEqual(await host.closed, [1, null]);
    assert.match(host.log(), cause);
  }
  await assert.rejects(serve({ server, actors: [counter], workers: 2 }), /is a test runner/);
});

test("an invalid number of workers names its setting, and a test node ignores the variable", async (t) => {
  const { server } = await devNode();
  for (const workers of [0, 1.5, 257, "2" as never]) {
    await assert.rejects(serve({ server, actors: [counter], workers }), /^TypeError: workers must be a whole number from 1 to 256/);
  }
  process.env["CALLBOARD_HOST_WORKERS"] = "many";
  t.after(() => delete process.env["CALLBOARD_HOST_WORKERS"]);
  await assert.rejects(serve({ server, actors: [counter] }), /CALLBOARD_HOST_WORKERS must be .* not "many"/);
  await (await TestNode.start({ actors: [counter] })).stop();
});

test("auto respects the lowest CPU quota in both cgroup versions", (t) => {
  const coresWith = (cgroup: string, files: Record<string, string>): number => {
    const root = folder(t);
    for (const [name, text] of Object.entries({ ...files, "../../../proc/self/cgroup": cgroup })) {
      const path = join(root, "sys/fs/cgroup", name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, `${text}\n`);
    }
    return cgroupCores(root);
  };
  assert.equal(coresWith("0::/", { "cpu.max": "max 100000" }), Infinity);
  assert.equal(coresWith("0::/pod/app", { "pod/cpu.max": "250000 100000", "pod/app/cpu.max": "800000 100000" }), 3);
  assert.equal(coresWith("4:cpu,cpuacct:/docker/1", { "cpu,cpuacct/cpu.cfs_quota_us": "50000", "cpu,cpuacct/cpu.cfs_period_us": "100000" }), 1);
});
