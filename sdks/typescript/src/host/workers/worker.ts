/** Runs the host of a worker process, which reports its health, and drains when the supervisor asks or dies. */
import { Worker as Thread } from "node:worker_threads";

import { handleUnawaitedErrors } from "../../turn/unawaited-errors.js";
import type { ConnectionManagerConfig } from "../connection-manager.js";
import { ConnectionManager } from "../connection-manager.js";
import { StrictLimit } from "../strict-limit.js";
import type { Assignment, Report, StopCommand } from "./messages.js";
import { ASSIGNMENT_VARIABLE, EXIT_GRACE_MS, failureReport } from "./messages.js";

const WATCHDOG_POLL_MS = 1_000;

/** A worker's link to its supervisor. */
class SupervisorLink {
  readonly #assignment: Assignment;
  #connections: ConnectionManager | undefined;
  #stopping = false;

  constructor(assignment: Assignment) {
    this.#assignment = assignment;
    // Ctrl-C and systemd signal the whole process group. The supervisor decides when to drain, because the last requests
    // of its web server still need the workers.
    process.on("SIGINT", () => undefined).on("SIGTERM", () => undefined);
    process.on("disconnect", () => this.#stop(false));
    process.on("message", (message) => {
      const command = message as StopCommand | null;
      if (command?.callboard === "stop") {
        this.#stop(command.permanent);
      }
    });
    process.on("uncaughtExceptionMonitor", (error) => void report(failureReport(error)));
    // Let a program that ends without calling `serve` exit.
    process.channel?.unref?.();
    if (!process.connected) {
      this.#stop(false);
    }
  }

  /** Runs the host, and then exits. The promise never settles, so the code after `serve` does not run. */
  async serve(config: ConnectionManagerConfig): Promise<never> {
    if (this.#connections !== undefined) {
      // Only the supervisor runs further hosts.
      return new Promise(() => undefined);
    }
    try {
      await this.#run(config);
    } catch (error) {
      if (!this.#stopping) {
        await report(failureReport(error));
        process.exit(1);
      }
    }
    process.exit(0);
  }

  async #run(config: ConnectionManagerConfig): Promise<void> {
    const { credits, supervisorPid } = this.#assignment;
    // Defer, so that the connection has recorded why it was lost.
    const changed = (): void => queueMicrotask(() => void report({ callboard: "health", health: connections.health() }));
    const connections = new ConnectionManager({ ...config, credits, strictLimit: new StrictLimit(credits), changed });
    this.#connections = connections;
    handleUnawaitedErrors(config.logger);
    startWatchdog(supervisorPid, config);
    await connections.ready;
    await connections.closed;
  }

  #stop(permanent: boolean): void {
    if (this.#connections === undefined) {
      process.exit(0);
    }
    this.#stopping = true;
    void this.#connections.stop(permanent);
  }
}

/** Sends a message. Errors are ignored, because the event "disconnect" handles the loss of the supervisor. */
function report(message: Report): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, resolve));
}

/** Kills this process if it outlives its supervisor by the drain timeout. An action cannot block this thread. */
function startWatchdog(supervisorPid: number, { drainMs, logger }: ConnectionManagerConfig): void {
  const code = `
    let leftMs = ${drainMs + EXIT_GRACE_MS};
    setInterval(() => {
      if (process.ppid !== ${supervisorPid} && (leftMs -= ${WATCHDOG_POLL_MS}) < 0) process.kill(process.pid, "SIGKILL");
    }, ${WATCHDOG_POLL_MS});`;
  if (process.ppid === supervisorPid) {
    new Thread(code, { eval: true, execArgv: [], env: {} })
      .on("error", (error) => logger.log("warn", "the watchdog thread of a worker failed", { error }))
      .unref();
  }
}

function claimAssignment(): SupervisorLink | undefined {
  const text = process.send === undefined ? undefined : process.env[ASSIGNMENT_VARIABLE];
  if (text === undefined) {
    return undefined;
  }
  const assignment = JSON.parse(text) as Assignment;
  const { supervisorPid, program, workerPid = process.pid } = assignment;
  // The program identifies a worker whose supervisor has already died.
  if (workerPid !== process.pid || (supervisorPid !== process.ppid && program !== process.argv[1])) {
    return undefined;
  }
  process.env[ASSIGNMENT_VARIABLE] = JSON.stringify({ ...assignment, workerPid });
  return new SupervisorLink(assignment);
}

/** Defined if this process is a worker. It is created on import, to also report errors from the code before `serve`. */
export const supervisorLink = claimAssignment();
