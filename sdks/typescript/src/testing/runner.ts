/**
 * Runs the turns of a test with a node's timeouts, attempts and limits. A turn times out by either the kit's clock or
 * the real clock, because an action may wait for the test or for a real timer.
 */
import { setImmediate } from "node:timers/promises";

import type { Binding } from "../binding.js";
import type { RetryAdvice } from "../errors.js";
import { CallboardError, Code, errorToWire } from "../errors.js";
import { Retry } from "../gen/callboard/type/v1/type_pb.js";
import * as frames from "../host/frames.js";
import type { Logger } from "../logger.js";
import type { ActorImage, TurnCompletion, TurnSpec, TurnEnvironment } from "../turn/execution.js";
import { Execution } from "../turn/execution.js";
import { checkedEnd, SIZES } from "./limits.js";
import type { KitNamedTimers } from "./named-timers.js";
import { KitStreams } from "./streams.js";

/** The default call timeout and the default turn timeout. */
export const DEFAULT_TIMEOUT_MS = 30_000;
/** The maximum number of attempts of a turn that times out. */
const TURN_ATTEMPTS_MAX = 3;
/**
 * How long a node waits before the last attempt. The kit does not wait, but subtracts this time from the caller's
 * timeout.
 */
const LAST_ATTEMPT_PAUSE_MS = 3_000;
/** The longest delay that `setTimeout` takes. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** The result of a turn, with its reply metadata. */
export type KitEnd = TurnCompletion & { readonly replyMetadata: Record<string, string> };

/** The inputs of one turn. */
export interface KitTurn {
  /** The turn to run. Its `timeoutMs` is the action's turn timeout. */
  readonly spec: TurnSpec;
  readonly image: ActorImage;
  readonly now: () => number;
  /** The call's timeout: Infinity for a one-way call, or undefined for the default. */
  readonly callTimeoutMs: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Receives the messages of a streaming action. */
  readonly reader?: TurnEnvironment["message"] | undefined;
}

/** Runs one turn at a time. */
export class KitRunner {
  readonly streams = new KitStreams();
  readonly #binding: Binding;
  readonly #environment: Pick<TurnEnvironment, "call" | "logger">;
  readonly #timers: KitNamedTimers;
  #running: { readonly execution: Execution; readonly callerDeadlineMs: number } | undefined;

  constructor(binding: Binding, logger: Logger, timers: KitNamedTimers, call: TurnEnvironment["call"]) {
    this.#timers = timers;
    this.#binding = binding;
    this.#environment = { logger, call };
  }

  /** True while a turn runs. */
  get busy(): boolean {
    return this.#running !== undefined;
  }

  /** Runs a turn, and retries it if it times out. */
  async run(turn: KitTurn): Promise<KitEnd> {
    let leftMs = turn.callTimeoutMs ?? DEFAULT_TIMEOUT_MS;
    let streamed = false;
    const reader: TurnEnvironment["message"] = (execution, message) => {
      frames.message(0n, message, SIZES);
      streamed = true;
      turn.reader?.(execution, message);
    };
    for (let earlier = 0; earlier < TURN_ATTEMPTS_MAX; earlier += 1) {
      // The default call timeout prevents further attempts, but never interrupts a running attempt. Tests of long jobs
      // and slow readers therefore do not need to set a timeout.
      const callTimeoutMs = turn.callTimeoutMs === undefined ? Infinity : leftMs;
      const spec = { ...turn.spec, attempt: turn.spec.attempt + earlier, timeoutMs: Math.min(turn.spec.timeoutMs, callTimeoutMs) };
      const beganMs = turn.now();
      const realMs = performance.now();
      const end = await this.#attempt({ ...turn, spec, callTimeoutMs, reader });
      if (end !== undefined) {
        return end;
      }
      leftMs -= Math.max(spec.timeoutMs, turn.now() - beganMs, performance.now() - realMs);
      if (leftMs > 0 && streamed) {
        return failed(Code.ABORTED, "STREAM_INTERRUPTED", "The turn timed out after its first message.", "same-id");
      }
      leftMs = Math.ceil(leftMs) - (earlier === TURN_ATTEMPTS_MAX - 2 ? LAST_ATTEMPT_PAUSE_MS : 0);
      if (leftMs <= 0) {
        const message = "The turn exceeded the call's timeout. State and tags are unchanged; raise the timeout of the call.";
        return failed(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, "same-id");
      }
    }
    const message = "Each attempt of the turn timed out. State and tags are unchanged; make it shorter or raise its turnTimeout.";
    return failed(Code.ABORTED, "TURN_CRASHED_HOST", message, "never");
  }

  /** Aborts the attempts that time out by `untilMs`, moving the clock to each deadline. */
  async pass(untilMs: number, setNow: (nowMs: number) => void): Promise<void> {
    while (this.#running !== undefined) {
      const { execution, callerDeadlineMs } = this.#running;
      const deadlineMs = Math.min(execution.stream?.held === true ? Infinity : execution.deadlineMs, callerDeadlineMs);
      if (deadlineMs > untilMs) {
        return;
      }
      setNow(Math.max(deadlineMs, execution.environment.now()));
      execution.abort("timeout");
      // Lets the next attempt begin.
      await setImmediate();
    }
  }

  /** Runs one attempt. Returns undefined if it timed out. */
  async #attempt({ spec, image, now, callTimeoutMs = Infinity, signal, reader }: KitTurn): Promise<KitEnd | undefined> {
    const beganMs = performance.now();
    let activeMs = beganMs;
    const execution = new Execution(this.#binding, spec, {
      ...this.#environment,
      now,
      write: async (_turn, write) => this.streams.write(write),
      alive: () => undefined,
      active: () => void (activeMs = performance.now()),
      message: (turn, message) => reader?.(turn, message),
    });
    const realMsLeft = (): number =>
      Math.min(beganMs + callTimeoutMs, (execution.stream?.held === true ? performance.now() : activeMs) + spec.timeoutMs) - performance.now();
    let timer: NodeJS.Timeout | undefined;
    const watch = (): void => {
      timer = setTimeout(() => (realMsLeft() > 0 ? watch() : execution.abort("timeout")), Math.min(realMsLeft(), TIMER_MS_MAX));
      // A turn that a test leaves unfinished must not keep the process alive for long.
      if (realMsLeft() > DEFAULT_TIMEOUT_MS / 3 || execution.stream?.held === true) {
        timer.unref();
      }
    };
    const abort = (): void => execution.abort("cancelled");
    this.#running = { execution, callerDeadlineMs: now() + callTimeoutMs };
    signal?.addEventListener("abort", abort, { once: true });
    try {
      const end = await new Promise<TurnCompletion>((resolve) => {
        const ended = execution.start(image, resolve);
        return ended === undefined ? watch() : resolve(ended);
      });
      // Check the elapsed time too, because the timer cannot fire while an action blocks the thread. A node would
      // ignore the late result of such an action.
      if (execution.aborted === "timeout" || (execution.aborted === undefined && realMsLeft() < 0)) {
        return undefined;
      }
      const replyMetadata = execution.replyMetadata ?? {};
      const checked = checkedEnd(end, replyMetadata, this.#timers);
      execution.logIfDiscarded(end, checked);
      return { ...checked, replyMetadata: checked === end ? replyMetadata : {} };
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
      this.#running = undefined;
    }
  }
}

function failed(code: Code, reason: string, message: string, retry: RetryAdvice): KitEnd {
  const error = errorToWire(new CallboardError(code, reason, message), false);
  return { outcome: { case: "error", value: { ...error, retry: retry === "never" ? Retry.NEVER : Retry.SAME_ID } }, replyMetadata: {} };
}
