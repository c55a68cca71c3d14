/** Runs a host as several worker processes, with one health check and one drain. */
import { isCallboardError } from "../../errors.js";
import type { Logger } from "../../logger.js";
import { Backoff } from "../../wire/backoff.js";
import type { ConnectionManagerConfig, HostHealth } from "../connection-manager.js";
import { EXIT_GRACE_MS } from "./messages.js";
import { WorkerProcess } from "./worker-process.js";

const RESTART_BASE_MS = 200;
const RESTART_MAX_MS = 10_000;
/** A worker that ran for this long is restarted with the shortest delay again. */
const STABLE_MS = 30_000;

/** Starts, restarts and stops the workers. It runs no turns itself. */
export class Supervisor {
  /** Resolves when all workers have registered the types. If a worker fails first, it rejects once all have exited. */
  readonly ready: Promise<void>;
  /** Resolves when the host was stopped and the last worker has exited. */
  readonly closed: Promise<void>;

  readonly #logger: Logger;
  readonly #drainMs: number;
  readonly #workers = new Set<WorkerProcess>();
  readonly #restarts = new Set<NodeJS.Timeout>();
  #phase: "starting" | "running" | "stopping" = "starting";
  #startError: Error | undefined;
  #killTimer: NodeJS.Timeout | undefined;
  #becomeReady!: () => void;
  #failReady!: (error: Error) => void;
  #becomeClosed!: () => void;

  constructor(count: number, { credits, drainMs, logger }: ConnectionManagerConfig) {
    this.#logger = logger;
    this.#drainMs = drainMs;
    this.ready = new Promise((resolve, reject) => {
      this.#becomeReady = resolve;
      this.#failReady = reject;
    });
    this.closed = new Promise((resolve) => {
      this.#becomeClosed = resolve;
    });
    for (let index = 0; index < count; index += 1) {
      // These shares add up to `credits`.
      this.#start(Math.floor((credits + index) / count), new Backoff(RESTART_BASE_MS, RESTART_MAX_MS));
    }
  }

  /** True while at least one worker can receive turns. */
  get connected(): boolean {
    return this.health().connected;
  }

  /** Returns the combined status of the workers. */
  health(): HostHealth {
    if (this.#phase === "stopping") {
      return { connected: false, nodes: [], reason: "the host is shutting down", workers: 0 };
    }
    const reports = [...this.#workers].flatMap(({ health }) => health ?? []);
    const workers = reports.filter(({ connected }) => connected).length;
    const reason = workers > 0 ? undefined : (reports[0]?.reason ?? "the workers are starting");
    return { connected: workers > 0, nodes: [...new Set(reports.flatMap(({ nodes }) => nodes))], reason, workers };
  }

  /** Drains all workers, and kills those that outlast the drain timeout. */
  stop(permanent: boolean): Promise<void> {
    if (this.#phase !== "stopping") {
      this.#phase = "stopping";
      this.#restarts.forEach((timer) => clearTimeout(timer));
      this.#workers.forEach((worker) => worker.stop(permanent));
      this.#killTimer = setTimeout(() => {
        this.#workers.forEach(({ pid }) => this.#logger.log("warn", "a worker did not exit within the drain timeout; killing it", { pid }));
        this.kill();
      }, this.#drainMs + EXIT_GRACE_MS);
      this.#closeIfDone();
    }
    return this.closed;
  }

  /** Ends all workers immediately. */
  kill(): void {
    this.#workers.forEach((worker) => worker.kill());
  }

  #start(credits: number, backoff: Backoff): void {
    const worker: WorkerProcess = new WorkerProcess(credits, {
      ready: () => {
        if (this.#phase === "starting" && [...this.#workers].every(({ readyAtMs }) => readyAtMs !== undefined)) {
          this.#phase = "running";
          this.#becomeReady();
        }
      },
      exited: (cause) => {
        this.#workers.delete(worker);
        if (this.#phase === "running") {
          this.#restart(worker, cause, credits, backoff);
        } else if (this.#phase === "starting") {
          this.#startError = startError(cause);
          void this.stop(false);
        } else {
          this.#closeIfDone();
        }
      },
    });
    this.#workers.add(worker);
  }

  #restart({ pid, readyAtMs = Infinity }: WorkerProcess, cause: Error, credits: number, backoff: Backoff): void {
    if (performance.now() - readyAtMs > STABLE_MS) {
      backoff.reset();
    }
    const delayMs = Math.ceil(backoff.next());
    this.#logger.log("error", "a worker died; restarting it", { pid, why: cause.message, delayMs });
    const timer = setTimeout(() => {
      this.#restarts.delete(timer);
      this.#start(credits, backoff);
    }, delayMs);
    this.#restarts.add(timer);
  }

  #closeIfDone(): void {
    if (this.#workers.size === 0) {
      clearTimeout(this.#killTimer);
      this.#becomeClosed();
      this.#failReady(this.#startError ?? new Error("The host was stopped before its actor types were registered."));
    }
  }
}

function startError(cause: Error): Error {
  const advice = "Each worker runs the program up to `await serve(…)`, so code that must run once, such as listening on a port, belongs after it.";
  return isCallboardError(cause) ? cause : new Error(`A worker failed to start: ${cause.message.replace(/\.$/, "")}. ${advice}`);
}
