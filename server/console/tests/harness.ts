// Starts nodes, hosts and a proxy for a test file. They listen on free ports and stop when the file's tests finish.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, request as forward } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream";
import { after } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

import { type AnyActor, type Client, connect, serve, silentLogger } from "@callboard/sdk";

export const TIMEOUT_MS = 180_000;

const endings: (() => unknown)[] = [];
/** Registers a cleanup to run after the file's tests, in reverse order of registration. */
export const atEnd = (ending: () => unknown): number => endings.unshift(ending);
after(async () => {
  for (const ending of endings) await ending();
});

/** Runs a program and returns its stdout. */
export const run = async (program: string, ...words: string[]): Promise<string> => (await promisify(execFile)(program, words)).stdout;

export function folder(): string {
  const made = mkdtempSync(join(tmpdir(), "callboard-console-"));
  atEnd(() => rmSync(made, { recursive: true, force: true }));
  return made;
}

/** Polls `ask` until it returns a truthy value. */
export async function until<T>(what: string, ask: () => T | Promise<T>): Promise<T> {
  for (const end = Date.now() + TIMEOUT_MS; Date.now() < end; await pause(100)) {
    const answer = await ask();
    if (answer) return answer;
  }
  throw new Error(`timed out waiting until ${what}`);
}

/** Starts a long-running program and waits for its first line of output. */
async function started(program: string, words: string[], signal?: NodeJS.Signals): Promise<[line: string, end: () => Promise<void>]> {
  const child: ChildProcess = spawn(program, words, { stdio: ["pipe", "pipe", "pipe"] });
  let log = "";
  child.stderr?.on("data", (more) => (log = `${log}${more}`.slice(-20_000)));
  const exited = once(child, "exit");
  const stop = (): unknown => (signal ? child.kill(signal) : child.stdin?.end());
  const end = async (): Promise<void> => void (stop(), await exited);
  atEnd(end);
  // Also stop the program on exit, because `after` hooks do not run if a file fails before its first test.
  process.on("exit", stop);
  const failed = exited.then(() => Promise.reject(new Error(`${program} has ended:\n${log}`)));
  return [(await Promise.race([once(createInterface(child.stdout!), "line"), failed]))[0], end];
}

export class Node {
  /** True once the node is killed. Another program may then reuse its port. */
  killed = false;

  private constructor(
    readonly address: string,
    readonly token: string | undefined,
    private readonly end: () => Promise<void>,
  ) {}

  static async start(settings: Record<string, string> = {}, data = folder()): Promise<Node> {
    const any = "127.0.0.1:0";
    // Use a long ping interval. The hosts run in this process, and cannot reply to pings while the process is busy
    // loading the TypeScript compiler.
    const usual = { "node.workers": "1", "node.host_ping_ms": String(TIMEOUT_MS) };
    const sets = Object.entries({ ...usual, ...settings }).flatMap(([name, value]) => ["--set", `${name}=${value}`]);
    const words = ["-o", "jsonl", "serve", "--listen", any, "--admin", any, "--peer-listen", any, "--data", data, ...sets];
    const [line, end] = await started("callboard", words, "SIGKILL");
    return new Node(JSON.parse(line).address, settings["access.admin_key"], end);
  }

  kill(): Promise<void> {
    this.killed = true;
    return this.end();
  }

  get url(): string {
    return `http://${this.address}`;
  }

  cli(...words: string[]): Promise<string> {
    const token = this.token ? ["--token", this.token] : [];
    return run("callboard", "--server", this.address, "--timeout", `${TIMEOUT_MS}ms`, ...token, ...words);
  }

  client(system?: string): Client {
    const client = connect({ server: this.url, token: this.token, system, timeout: TIMEOUT_MS });
    atEnd(() => client.close());
    return client;
  }

  async host(actors: AnyActor[], options: Partial<Parameters<typeof serve>[0]> = {}): Promise<() => Promise<void>> {
    const quiet = { handleSignals: false, logger: silentLogger, drainTimeout: 100 };
    const host = await serve({ server: this.url, token: this.token, actors, ...quiet, ...options });
    const stop = (): Promise<void> => host.stop();
    atEnd(stop);
    return stop;
  }
}

/** A node as reported by `cluster status`. */
export interface Member {
  peerAddress: string;
  role: string;
  shardsOwned: number;
  shardsLeaving: number;
}

export const membersOf = async (node: Node): Promise<Member[]> => JSON.parse(await node.cli("-o", "json", "cluster", "status")).nodes;

/** Starts a three-node cluster on PostgreSQL. */
export async function cluster(more: Record<string, string> = {}): Promise<Node[]> {
  const [store] = await started("../../tests/scripts/postgres.sh", ["run"]);
  // Use long timeouts, so that a busy machine causes no lost leases or elections.
  const longTimeouts = { "cluster.lease_ms": "20000", "cluster.lease_margin_ms": "1000", "cluster.election_min_ms": "3000", "cluster.election_max_ms": "6000" };
  const settings = { "store.url": store, "cluster.secret": "the secret of the console's tests, long enough", ...longTimeouts, ...more };
  const first = await Node.start({ ...settings, "cluster.bootstrap_expect": "1" });
  const joining = { ...settings, "cluster.peers": (await membersOf(first))[0].peerAddress };
  const nodes = [first, await Node.start(joining), await Node.start(joining)];
  await until("all nodes vote", async () => (await membersOf(first)).filter(({ role }) => role !== "learner").length === 3);
  return nodes;
}

/** If true, serves dist/ from disk, because during development the binary embeds an older build. */
const FROM_DISK = !!process.env.CALLBOARD_CONSOLE_FROM_DISK;
const FILES: Record<string, [name: string, type: string]> = {
  "/console/": ["index.html", "text/html"],
  "/console/app.js": ["app.js", "text/javascript"],
  "/console/app.css": ["app.css", "text/css"],
};

/**
 * Starts a proxy that serves only the node, under a path prefix. Like nginx, it sets the Host header to the node's
 * address.
 */
export async function proxy(node: () => Node, prefix = ""): Promise<string> {
  const server = createServer((request, response) => {
    if (!request.url?.startsWith(`${prefix}/`)) return void response.writeHead(404).end();
    const path = request.url.slice(prefix.length);
    const file = FROM_DISK && FILES[path];
    if (file) return void response.writeHead(200, { "content-type": file[1] }).end(readFileSync(`dist/${file[0]}`));
    if (node().killed) return void response.writeHead(502).end();
    const headers = { ...request.headers, host: node().address };
    const onward = forward(node().url + path, { method: request.method, headers, agent: false }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders();
      pipeline(answer, response, () => {});
    });
    onward.on("error", () => (response.headersSent ? response.destroy() : response.writeHead(502).end()));
    response.on("close", () => onward.destroy());
    request.pipe(onward);
  });
  // Never close idle connections, because a browser may send a request just as one is closed.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  atEnd(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${prefix}`;
}

/** Returns the base URL at which the browser reaches the node. */
export const siteOf = async (node: Node): Promise<string> => (FROM_DISK ? proxy(() => node) : node.url);
