/** Starts everything on loopback: the site, a node that requires tokens, its access rules, and the host. */
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { serve } from "@callboard/sdk";

import { Agent, Ticket } from "../src/actors.js";
import { AUDIENCE, type Site, startSite } from "./site.js";

export interface Stack {
  site: Site;
  adminKey: string;
  /** Stores actors as they are, in the format of `callboard export`. */
  load(actors: object[]): Promise<void>;
  stop(): Promise<void>;
}

type OnStop = (cleanup: () => unknown) => void;

/** Starts a node and returns its URL once it is listening. */
async function startNode(folder: string, site: string, adminKey: string, onStop: OnStop): Promise<string> {
  const keyFile = join(folder, "admin.key");
  await writeFile(keyFile, adminKey, { mode: 0o600 });
  const options = [
    ...["--listen", "--admin", "--peer-listen"].map((flag) => [flag, "127.0.0.1:0"]),
    ["--data", join(folder, "data")],
    ["--admin-key-file", keyFile],
    ["--set", `access.jwt_issuer=${site}`],
    ["--set", `access.jwt_audience=${AUDIENCE}`],
    ["--set", `listen.cors_origins=${site}`],
    ["--set", "log.filter=warn"],
  ];
  const node = spawn("callboard", ["-q", "-o", "jsonl", "serve", ...options.flat()], { stdio: ["ignore", "pipe", "inherit"] });
  await once(node, "spawn");
  const exited = once(node, "exit");
  onStop(() => (node.kill(), exited));
  for await (const line of createInterface(node.stdout)) {
    return `http://${JSON.parse(line).address}`;
  }
  throw new Error("The node exited before it listened; see its log above.");
}

export async function startStack(sitePort: number): Promise<Stack> {
  const cleanups: (() => unknown)[] = [];
  const onStop: OnStop = (cleanup) => cleanups.push(cleanup);
  async function stop(): Promise<void> {
    while (cleanups.length > 0) {
      await cleanups.pop()?.();
    }
  }

  try {
    const site = await startSite(sitePort);
    onStop(site.close);
    const adminKey = randomBytes(32).toString("hex");
    const folder = await mkdtemp(join(tmpdir(), "callboard-help-desk-"));
    onStop(() => rm(folder, { recursive: true, force: true }));
    site.node = await startNode(folder, site.url, adminKey, onStop);

    // Unset CALLBOARD_CONTEXT, so that the developer's connection profile cannot send these commands to another node.
    const env = { ...process.env, CALLBOARD_CONTEXT: undefined, CALLBOARD_SERVER: site.node, CALLBOARD_TOKEN: adminKey };
    const asAdmin = async (program: string, ...args: string[]): Promise<string> =>
      (await promisify(execFile)(program, args, { env })).stdout.trim();
    await asAdmin("sh", fileURLToPath(new URL("../../rules.sh", import.meta.url)));

    const token = await asAdmin("callboard", "-o", "name", "keys", "create", "host", "--role", "host");
    const host = await serve({ server: site.node, token, actors: [Ticket, Agent], handleSignals: false });
    onStop(() => host.stop());
    await asAdmin("callboard", "indexes", "list", "--wait");

    async function load(actors: object[]): Promise<void> {
      const file = join(folder, "actors.jsonl");
      await writeFile(file, actors.map((actor) => JSON.stringify(actor)).join("\n"));
      await asAdmin("callboard", "import", file);
    }
    return { site, adminKey, load, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
