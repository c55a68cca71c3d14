/** The supervisor's handle on one worker process, from its start to its exit. */
import type { ChildProcess } from "node:child_process";

import type { HostHealth } from "../connection-manager.js";
import type { Report, StopCommand } from "./messages.js";
import { reportedError } from "./messages.js";
import { forkWorker } from "./program.js";

/** How long a worker may take to call `serve`. After that it waits for a node without a limit, like any host. */
const START_TIMEOUT_MS = 300_000;

/** The events that a worker process reports to the supervisor. */
export interface WorkerEvents {
  /** A node has registered the worker's types for the first time. */
  ready(): void;
  /** The process has exited, or could not be started. */
  exited(cause: Error): void;
}

/** One worker process. */
export class WorkerProcess {
  /** The latest health that the worker reported; undefined until it calls `serve`. */
  health: HostHealth | undefined;
  /** When the worker was first connected, by `performance.now`. */
  readyAtMs: number | undefined;
  readonly #child: ChildProcess | undefined;
  readonly #events: WorkerEvents;
  readonly #startTimer: NodeJS.Timeout;
  #failure: Error | undefined;

  constructor(credits: number, events: WorkerEvents) {
    this.#events = events;
    this.#startTimer = setTimeout(() => {
      this.#failure = new Error(`it did not call serve within ${START_TIMEOUT_MS / 1_000} s`);
      this.kill();
    }, START_TIMEOUT_MS);
    try {
      this.#child = forkWorker(credits)
        .on("message", (message) => this.#receive(message as Report | null))
        .on("error", (error) => (this.#failure = error))
        // Unlike "exit", this event comes after the last message, and also after a failure to start.
        .on("close", (code, signal) => this.#exited(new Error(signal === null ? `it exited with code ${code}` : `it was killed by ${signal}`)));
    } catch (error) {
      queueMicrotask(() => this.#exited(error as Error));
    }
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Asks the worker to drain and exit. */
  stop(permanent: boolean): void {
    if (this.#child?.connected === true) {
      // Sending fails only if the worker is already exiting.
      this.#child.send({ callboard: "stop", permanent } satisfies StopCommand, () => undefined);
    }
  }

  kill(): void {
    this.#child?.kill("SIGKILL");
  }

  #receive(report: Report | null): void {
    // A worker that is ready may survive an uncaught exception, so only an earlier one explains its exit.
    if (report?.callboard === "failure" && this.readyAtMs === undefined) {
      this.#failure = reportedError(report);
    } else if (report?.callboard === "health") {
      clearTimeout(this.#startTimer);
      this.health = report.health;
      if (report.health.connected && this.readyAtMs === undefined) {
        this.readyAtMs = performance.now();
        this.#failure = undefined;
        this.#events.ready();
      }
    }
  }

  #exited(cause: Error): void {
    clearTimeout(this.#startTimer);
    this.#events.exited(this.#failure ?? cause);
  }
}
