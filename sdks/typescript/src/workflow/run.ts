/** The client's handle for a run. The browser client uses it too, so this module must stay free of dependencies. */
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";

/** The progress of a run. Times are Unix milliseconds. */
export interface RunStatus {
  readonly id: string;
  readonly status: "running" | "blocked" | "compensating" | "completed" | "failed" | "cancelled" | "terminated";
  readonly startedAt: number;
  readonly finishedAt?: number | null;
  /** The operations that have not ended. */
  readonly waiting: readonly { readonly name: string; readonly kind: string; readonly state: string; readonly dueAt?: number | null }[];
  /** Why the run is blocked, or why it did not complete. */
  readonly reason?: string | null;
  /** The value of `wf.setStatus`, as JSON. */
  readonly customStatus?: unknown;
  /** Code that a replay may not repeat. */
  readonly warnings?: readonly { readonly reason: string; readonly message: string }[];
  /** The number of signals of each name that the function has not received. */
  readonly unreadSignals?: Readonly<Record<string, number>>;
  /** True while a step keeps failing. */
  readonly failing?: boolean;
}

/** The status and the custom status of a watched run. */
export interface RunUpdate<Status = unknown> extends Pick<RunStatus, "id" | "status"> {
  readonly customStatus: Status | undefined;
}

/** The reply to a start. `created` is false if the run already existed. */
export type RunStarted = Pick<RunStatus, "id" | "status"> & { readonly created: boolean };

type Watch = (options: { readonly signal?: AbortSignal }) => AsyncIterable<RunUpdate<any>>;
type ValueArgs<T, Options> = undefined extends T ? [value?: T, options?: Options] : [value: T, options?: Options];

/** The timeout of each request of a long wait. */
const POLL_MS = 30_000;
const FINISHED = ["completed", "failed", "cancelled", "terminated"];

/** One run of a workflow. Create the handle with `client.workflow`. */
export class WorkflowRun<Input, Result, Signals, Options extends { readonly timeout?: Duration }, Status = unknown> {
  readonly id: string;
  readonly #watch: Watch;
  readonly #call: (action: string, argument: unknown, options: Options | undefined) => Promise<any>;

  /** @internal */
  constructor(id: string, call: (action: string, argument: unknown, options: Options | undefined) => Promise<unknown>, watch: Watch) {
    this.#watch = watch;
    this.id = id;
    this.#call = call;
  }

  /** Starts the run. A repeated start changes nothing, and a start with another input fails with RUN_CONFLICT. */
  start(...[input, options]: ValueArgs<Input, Options>): Promise<RunStarted> {
    return this.#call("start", input, options);
  }

  /** Starts the run and waits like `result`. A later call may overtake it, so use `start` before you send a signal. */
  run(...[input, options]: ValueArgs<Input, Options>): Promise<Result> {
    return this.#wait("run", input, options);
  }

  /** Waits for the run's result or error. Without `options.timeout`, the wait has no limit. */
  result(options?: Options): Promise<Result> {
    return this.#wait("result", undefined, options);
  }

  /** Returns the run's status, and the operations that it waits for. */
  status(options?: Options): Promise<RunStatus> {
    return this.#call("status", undefined, options);
  }

  /** Sends a signal, which the run keeps until its function waits for it. */
  async signal<K extends keyof Signals & string>(name: K, ...[value, options]: ValueArgs<Signals[K], Options>): Promise<void> {
    await this.#call(`signal.${name}`, value, options);
  }

  /** Starts the run with `input` unless it exists, and sends it a signal, in one call. */
  signalWithStart<K extends keyof Signals & string>(name: K, value: Signals[K], ...[input, options]: ValueArgs<Input, Options>): Promise<RunStarted> {
    return this.#call("signalWithStart", { signal: name, value, input }, options);
  }

  /** Returns the value of `wf.setStatus`, or undefined. */
  customStatus(options?: Options): Promise<Status | undefined> {
    return this.#call("customStatus", undefined, options);
  }

  /** Yields the status and the custom status, and again after changes, until the run has finished. It can skip values. */
  async *watch(options: { readonly signal?: AbortSignal } = {}): AsyncGenerator<RunUpdate<Status>, void, undefined> {
    for await (const update of this.#watch(options)) {
      yield { ...update, customStatus: update.customStatus ?? undefined };
      if (FINISHED.includes(update.status)) {
        return;
      }
    }
  }

  /** Cancels the run, without waiting for its compensations. */
  async cancel(reason?: string, options?: Options): Promise<void> {
    await this.#call("cancel", reason === undefined ? undefined : { reason }, options);
  }

  async #wait(action: string, input: unknown, options: Options | undefined): Promise<Result> {
    const deadline = options?.timeout === undefined ? Infinity : Date.now() + toMillis(options.timeout);
    for (;;) {
      const leftMs = Math.max(1, deadline - Date.now());
      try {
        return await this.#call(action, input, { ...options, timeout: Math.min(leftMs, POLL_MS) } as Options);
      } catch (error) {
        // The run itself may have failed with this reason.
        const { reason, fromActor, metadata = {} } = error as { reason?: string; fromActor?: boolean; metadata?: object };
        if (reason !== "DEADLINE_EXCEEDED" || fromActor || "operation" in metadata || Date.now() >= deadline) {
          throw error;
        }
      }
    }
  }
}
