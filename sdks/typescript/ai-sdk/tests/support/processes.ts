/** A node that requires API keys and a host, which a test can kill and start again. */
import type { ChildProcess } from "node:child_process";
import { execFile, fork, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { promisify } from "node:util";

import { ModelCall, Queue } from "./model.js";

const PROGRAM = process.env["CALLBOARD"] ?? "callboard";
const ADMIN = "the-key-of-the-admin-of-this-test";

export class Processes {
  address = "127.0.0.1:0";
  readonly calls = new Queue<ModelCall>();
  /** The requests that the tools have made. */
  readonly requests = new Queue<string>();
  readonly #origin: string;
  readonly #data = mkdtempSync(join(tmpdir(), "callboard-ai-sdk-"));
  readonly #running: { node?: ChildProcess; host?: ChildProcess } = {};

  constructor(origin: string) {
    this.#origin = origin;
    process.once("exit", () => this.#running.node?.kill("SIGKILL"));
  }

  async startNode(): Promise<void> {
    const access = { CALLBOARD__ACCESS__REQUIRED: "true", CALLBOARD__ACCESS__ADMIN_KEY: ADMIN };
    const env = { ...process.env, ...access, CALLBOARD__LISTEN__CORS_ORIGINS: this.#origin, CALLBOARD__LOG__FILTER: "error" };
    const words = `-q -o jsonl serve --listen ${this.address} --admin 127.0.0.1:0 --peer-listen 127.0.0.1:0 --data`.split(" ");
    const node = spawn(PROGRAM, [...words, this.#data], { env, stdio: ["ignore", "pipe", "inherit"] });
    this.#running.node = node;
    const { value: line } = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
    this.address = (JSON.parse(line as string) as { address: string }).address;
  }

  async startHost(): Promise<void> {
    const env = { ...process.env, CALLBOARD_SERVER: this.address, CALLBOARD_TOKEN: ADMIN };
    const host = fork(new URL("host.js", import.meta.url), { env, stdio: ["ignore", "pipe", "inherit", "ipc"] });
    this.#running.host = host;
    createInterface(host.stdout as Readable).on("line", (line) => this.requests.push(line));
    await new Promise((resolve, reject) => {
      host.on("message", (prompt: ModelCall["prompt"] | "ready") =>
        prompt === "ready" ? resolve(undefined) : this.calls.push(new ModelCall(prompt, (part) => host.send(part))),
      );
      host.once("exit", () => reject(new Error("The host has exited.")));
    });
  }

  async kill(...names: ("node" | "host")[]): Promise<void> {
    await Promise.all(names.map((name) => this.#running[name]).map(async (child) => child?.kill("SIGKILL") && once(child, "exit")));
  }

  /** Runs a command as the administrator, and returns its output. */
  async callboard(...words: string[]): Promise<string> {
    const { stdout } = await promisify(execFile)(PROGRAM, ["--server", this.address, "--token", ADMIN, "-q", "-o", "name", ...words]);
    return stdout.trim();
  }

  async stop(): Promise<void> {
    await this.kill("host", "node");
    rmSync(this.#data, { recursive: true });
  }
}
