/** Starts a real node and runs the CLI. */
import type { ChildProcessByStdio } from "node:child_process";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import type { AnyActor, Client } from "@callboard/sdk";
import { connect, serve, silentLogger } from "@callboard/sdk";

/** A generous timeout, even for a busy machine. */
const TIMEOUT_MS = 120_000;
const POLL_MS = 20;

const ends: (() => unknown)[] = [];
after(async () => {
  for (const end of ends.reverse()) {
    await end();
  }
});

function binary(): string {
  const root = fileURLToPath(new URL("../../../../../", import.meta.url));
  if (process.env["CALLBOARD"] === undefined) {
    execFileSync("cargo", ["build", "--quiet", "--locked", "--bin", "callboard"], { cwd: root, stdio: "inherit" });
    process.env["CALLBOARD"] = join(resolve(root, process.env["CARGO_TARGET_DIR"] ?? "target"), "debug", "callboard");
  }
  return process.env["CALLBOARD"];
}

/** Runs the CLI. The process is stopped after the tests. */
export function callboard(...args: string[]): ChildProcessByStdio<null, Readable, null> {
  const env = { ...process.env, OTEL_EXPORTER_OTLP_ENDPOINT: undefined };
  const child = spawn(binary(), ["-q", "-o", "jsonl", ...args], { env, stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(child, "exit");
  ends.push(() => (child.kill(), ended));
  return child;
}

/** The addresses of a node, and a client. */
export interface RealNode {
  readonly server: string;
  readonly admin: string;
  readonly client: Client;
}

/** Starts a node with further arguments for `callboard dev`. */
export async function devNode(...args: string[]): Promise<RealNode> {
  const node = callboard("dev", "--ephemeral", "--port", "0", "--admin-port", "0", ...args);
  const first = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
  const { address: server, adminAddress: admin } = JSON.parse(first.value as string) as { address: string; adminAddress: string };
  const client = connect({ server, timeout: TIMEOUT_MS });
  ends.push(() => client.close());
  return { server, admin, client };
}

/** Starts a node and a host for these actors. */
export async function realNode(...actors: AnyActor[]): Promise<RealNode> {
  const node = await devNode();
  const host = await serve({ actors, server: node.server, logger: silentLogger, handleSignals: false, version: "v7" });
  ends.push(() => (node.client.close(), host.stop()));
  return node;
}

/** Advances a node's test clock, and waits for the work that becomes due. */
export async function advance({ admin }: RealNode, ms: number): Promise<void> {
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ ms }) };
  const response = await fetch(`http://${admin}/clock/advance`, request);
  if (!response.ok) {
    throw new Error(await response.text());
  }
}

/** Polls until the result is as wanted. A node may update its turn statistics after it has replied. */
export async function until<T>(ask: () => Promise<T>, wanted: (answer: T) => boolean): Promise<T> {
  for (const end = Date.now() + TIMEOUT_MS; ; await setTimeout(POLL_MS)) {
    const answer = await ask();
    if (wanted(answer) || Date.now() > end) {
      return answer;
    }
  }
}

/** Collects all items of an async iterable. */
export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) {
    found.push(item);
  }
  return found;
}
