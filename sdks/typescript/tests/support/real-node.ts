/**
 * A real node, and the command line.
 */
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

/** Many times what anything here takes on a busy machine. */
const PATIENCE_MS = 120_000;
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

/** Starts the command line; it is ended when the tests are over. */
export function callboard(...args: string[]): ChildProcessByStdio<null, Readable, null> {
  const env = { ...process.env, OTEL_EXPORTER_OTLP_ENDPOINT: undefined };
  const child = spawn(binary(), ["-q", "-o", "jsonl", ...args], { env, stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(child, "exit");
  ends.push(() => (child.kill(), ended));
  return child;
}

/** A node with a host for these actors, and a client of it. */
export async function realNode(...actors: AnyActor[]): Promise<{ server: string; client: Client }> {
  const node = callboard("dev", "--ephemeral", "--port", "0", "--admin-port", "0");
  const first = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
  const { address: server } = JSON.parse(first.value as string) as { address: string };
  const host = await serve({ actors, server, logger: silentLogger, handleSignals: false, version: "v7" });
  const client = connect({ server, timeout: PATIENCE_MS });
  ends.push(() => (client.close(), host.stop()));
  return { server, client };
}

/** Asks until the answer is as wanted: a node counts a turn beside answering it, not before. */
export async function until<T>(ask: () => Promise<T>, wanted: (answer: T) => boolean): Promise<T> {
  for (const end = Date.now() + PATIENCE_MS; ; await setTimeout(POLL_MS)) {
    const answer = await ask();
    if (wanted(answer) || Date.now() > end) {
      return answer;
    }
  }
}

/** All that an iterator gives. */
export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) {
    found.push(item);
  }
  return found;
}
