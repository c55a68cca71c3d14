// Test helpers that start a node, run other programs, and poll for results.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

import { ActorError, Code, defineActor, serve, silentLogger } from "@callboard/sdk";

export type Environment = Readonly<Record<string, string>>;

const TIMEOUT_MS = 180_000;
const POLL_MS = 250;

/** The environment without variables that would point a program at the developer's own collector or cluster. */
export const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(OTEL|CALLBOARD)_/.test(name)));

/** Runs a program and returns its stdout. */
export async function run(program: string, words: readonly string[], env: Environment = {}): Promise<string> {
  return (await promisify(execFile)(program, words, { env: { ...inherited, ...env } })).stdout;
}

/** Arguments that make `setpriv` kill its program when this process exits for any reason. */
export const DIE_WITH_PARENT = ["--pdeathsig", "KILL"];

/** Retries `check` until it stops throwing. Scrapes and exports are periodic, so there is no event to wait for. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const end = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > end) {
        throw error;
      }
    }
    await setTimeout(POLL_MS);
  }
}

export interface Node {
  /** The gateway, as host:port. */
  readonly address: string;
  /** The address of the health and metrics endpoints, as host:port. */
  readonly adminAddress: string;
  /** Calls "Type/key/action" over HTTP. */
  send(path: string, argument: unknown, headers?: Environment): Promise<Response>;
  /** Like `send`, but asserts that the call succeeds and returns its reply. */
  call(path: string, argument: unknown, headers?: Environment): Promise<unknown>;
  /** The text of /metrics. */
  metrics(): Promise<string>;
  stop(): Promise<void>;
}

/** Without a `data` directory, the node is ephemeral, and takes no backups. */
export async function startNode(settings: Environment = {}, data?: string): Promise<Node> {
  const storage = data ? ["--data", data] : ["--ephemeral"];
  // The node exits when `cat` does, and `cat` exits when this process closes its stdin.
  const words = [..."-q -o jsonl dev --port 0 --admin-port 0".split(" "), ...storage, "--", "cat"];
  const node = spawn("callboard", words, { env: { ...inherited, ...settings }, stdio: ["pipe", "pipe", "inherit"] });
  const exit = once(node, "exit");
  const first = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
  assert.ok(!first.done, "the node starts");
  const { address, adminAddress } = JSON.parse(first.value) as { address: string; adminAddress: string };
  const send: Node["send"] = (path, argument, headers = {}) =>
    fetch(`http://${address}/v1/default/${path}`, {
      method: "POST",
      body: JSON.stringify(argument),
      // Disable keep-alive: a call would fail if the node closed an idle connection just as it was reused.
      headers: { "callboard-timeout": "3m", connection: "close", ...headers },
    });
  return {
    address,
    adminAddress,
    send,
    async call(...request) {
      const response = await send(...request);
      const body = await response.text();
      assert.ok(response.ok, `${request[0]}: ${body}`);
      return JSON.parse(body);
    },
    metrics: async () => (await fetch(`http://${adminAddress}/metrics`, { headers: { connection: "close" } })).text(),
    async stop() {
      node.stdin.end();
      assert.deepEqual(await exit, [0, null], "the node exits cleanly");
    },
  };
}

export const Counter = defineActor({
  type: "Counter",
  initial: () => ({ total: 0 }),
  actions: {
    add: (ctx, amount: number): number => (ctx.state.total += amount),
    crash(): void {
      throw new TypeError("a bug");
    },
    refuse(): void {
      throw new ActorError(Code.FAILED_PRECONDITION, "SOLD_OUT", "There is none left.");
    },
  },
});

/** Starts a host in this process. */
export function host(node: Node, actors: Parameters<typeof serve>[0]["actors"]): ReturnType<typeof serve> {
  return serve({ server: node.address, handleSignals: false, logger: silentLogger, actors });
}
