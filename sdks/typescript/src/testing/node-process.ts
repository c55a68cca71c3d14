/** Runs `callboard dev` as a child process with a test clock. */
import type { ChildProcessByStdio } from "node:child_process";
import { spawn } from "node:child_process";
import { request } from "node:http";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";

import { variable } from "../environment.js";

/** The node stops when `cat` exits, and `cat` exits when its input closes. The node thus cannot outlive the tests. */
const ARGUMENTS = ["dev", "--ephemeral", "--port", "0", "--admin-port", "0", "--output", "jsonl", "-q", "--", "cat"];
const START_TIMEOUT_MS = 60_000;
const STOP_TIMEOUT_MS = 10_000;

type Child = ChildProcessByStdio<Writable, Readable, null>;

/** A node without persistent data. */
export class NodeProcess {
  /** The host:port for clients and hosts. */
  readonly address: string;
  readonly #adminAddress: string;
  readonly #child: Child;
  readonly #exited: Promise<unknown>;

  private constructor(child: Child, exited: Promise<unknown>, ready: { address: string; adminAddress: string }) {
    this.#child = child;
    this.#exited = exited;
    this.address = ready.address;
    this.#adminAddress = ready.adminAddress;
  }

  /** Starts the program in the variable CALLBOARD, or else `callboard` on the PATH. */
  static async start(alwaysReplay = false): Promise<NodeProcess> {
    const program = variable("CALLBOARD") ?? "callboard";
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CALLBOARD_")));
    if (alwaysReplay) {
      env["CALLBOARD__WORKFLOWS__ALWAYS_REPLAY"] = "true";
    }
    const child = spawn(program, ARGUMENTS, { env, stdio: ["pipe", "pipe", "inherit"] });
    const exited = new Promise<string>((resolve) => {
      child.on("error", (error) => resolve(`${error.message}. Put callboard on the PATH, or set CALLBOARD to its path`));
      child.on("exit", (code, signal) => resolve(`it exited with ${signal ?? `code ${code}`}`));
    });
    // Closing the input fails if the node has already exited.
    child.stdin.on("error", () => undefined);
    const timer = setTimeout(() => child.kill("SIGKILL"), START_TIMEOUT_MS);
    try {
      for await (const line of createInterface(child.stdout)) {
        return new NodeProcess(child, exited, JSON.parse(line) as { address: string; adminAddress: string });
      }
      throw new Error(`Cannot start a node with "${program}": ${await exited}.`);
    } catch (error) {
      child.stdin.end();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Advances the test clock, and waits for the work that becomes due. */
  advance(ms: number): Promise<void> {
    // Tests often replace `fetch` and the global agent, so use neither.
    const options = { method: "POST", headers: { "content-type": "application/json" }, agent: false };
    return new Promise((resolve, reject) => {
      const sent = request(`http://${this.#adminAddress}/clock/advance`, options, (response) => {
        text(response)
          .then((body) => {
            if (response.statusCode !== 200) {
              throw new Error(`Cannot advance the clock: ${(JSON.parse(body) as { message: string }).message}`);
            }
          })
          .then(resolve, reject);
      });
      sent.on("error", reject).end(JSON.stringify({ ms }));
    });
  }

  /** Stops the node, which deletes its data. */
  async stop(): Promise<void> {
    this.#child.stdin.end();
    const timer = setTimeout(() => this.#child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await this.#exited;
    clearTimeout(timer);
  }
}
