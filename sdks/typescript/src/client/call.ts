/**
 * Runs one logical call: its attempts, its retries and their common deadline. Every attempt has the same request id and
 * creation time, which makes retries safe.
 */
import { onAbort } from "../abort.js";
import { cancelledByCaller, CallboardError, Code } from "../errors.js";
import { Backoff, RECONNECT_MAX_MS, REFUSED_MAX_MS } from "../wire/backoff.js";
import type { QueueHandle } from "./call-order.js";
import type { Pin } from "./routing/pin.js";
import { afterPossibleRun, CONNECTION_LOST } from "./status.js";
import type { AttemptResult } from "./transport.js";

/** The first delay between attempts, in milliseconds. */
const RETRY_BASE_MS = 50;
/** The maximum age at which a call is still retried. The server retains outcomes for at least twice as long. */
const RETRY_HORIZON_MS = 5 * 60_000;

/**
 * How long past a call's deadline the client waits for an attempt that is in flight. The node reports the timeout
 * itself, and its error is more precise about whether the action ran.
 */
export const DEADLINE_GRACE_MS = 500;

/** The timeout, retry setting and abort signal of a call. */
export interface CallLimits {
  readonly timeoutMs: number;
  readonly retry: boolean;
  readonly signal: AbortSignal | undefined;
}

/** A call that can be attempted repeatedly until it completes or times out. */
export interface Attempts<R> {
  /** When the call was first made, in Unix milliseconds. */
  readonly createdAtMs: number;
  /** The request id to include in errors; empty if the call has none. */
  readonly requestId: string;
  /**
   * Sends one attempt and returns a function that cancels it. `done` is called once, unless the attempt is cancelled
   * first.
   */
  attempt(timeoutMs: number, done: (end: AttemptResult<R>) => void, afterRequestId: string, pin?: Pin): () => void;
  /** Puts the call into a queue, which then calls `send` for each attempt. Unset for unordered calls. */
  readonly enqueue?: ((send: (afterRequestId: string, pin: Pin) => void) => QueueHandle) | undefined;
}

/** Makes a call, with retries, and returns its result. */
export function runCall<R>(attempts: Attempts<R>, limits: CallLimits): Promise<R> {
  return new Promise((resolve, reject) => {
    new LogicalCall(attempts, limits, resolve, reject).start();
  });
}

class LogicalCall<R> {
  readonly #attempts: Attempts<R>;
  readonly #limits: CallLimits;
  readonly #resolve: (response: R) => void;
  readonly #reject: (error: unknown) => void;
  readonly #deadline: number;
  readonly #giveUp: number;
  #backoff: Backoff | undefined;
  #timer: NodeJS.Timeout | undefined;
  #retryTimer: NodeJS.Timeout | undefined;
  #cancel: (() => void) | undefined;
  #removeAbortListener: (() => void) | undefined;
  #lastError: CallboardError | undefined;
  #queueEntry: QueueHandle | undefined;
  #wasSent = false;
  #mayHaveRun = false;
  #isOver = false;

  constructor(
    attempts: Attempts<R>,
    limits: CallLimits,
    resolve: (response: R) => void,
    reject: (error: unknown) => void,
  ) {
    this.#attempts = attempts;
    this.#limits = limits;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#deadline = attempts.createdAtMs + limits.timeoutMs;
    this.#giveUp = Math.min(this.#deadline, attempts.createdAtMs + RETRY_HORIZON_MS);
  }

  start(): void {
    const { signal, timeoutMs } = this.#limits;
    if (signal?.aborted === true) {
      this.#reject(cancelledByCaller(signal));
      return;
    }
    this.#removeAbortListener = onAbort(signal, () => {
      this.#cancel?.();
      this.#finish();
      this.#reject(cancelledByCaller(signal));
    });
    // An attempt that is in flight at the deadline gets a grace period for its reply.
    this.#timer = setTimeout(() => {
      if (this.#cancel === undefined) {
        this.#onDeadline();
      } else {
        this.#timer = setTimeout(() => this.#onDeadline(), DEADLINE_GRACE_MS);
      }
    }, timeoutMs);
    try {
      this.#queueEntry = this.#attempts.enqueue?.((after, pin) => this.#attempt(after, pin));
    } catch (error) {
      this.#finish();
      this.#reject(error);
      return;
    }
    if (this.#queueEntry === undefined) {
      this.#attempt();
    }
  }

  #attempt(afterRequestId = "", pin?: Pin): void {
    this.#wasSent = true;
    const leftMs = Math.max(1, this.#deadline - Date.now());
    try {
      this.#cancel = this.#attempts.attempt(leftMs, (end) => this.#onEnd(end), afterRequestId, pin);
    } catch (error) {
      // The request cannot be encoded. Fail in a microtask, because the queue is sending this call and is not
      // reentrant.
      queueMicrotask(() => {
        this.#finish();
        this.#reject(error);
      });
    }
  }

  #onEnd(end: AttemptResult<R>): void {
    this.#cancel = undefined;
    if (this.#isOver) {
      // Ignore a result that arrives after the call has ended. The unary transport reports even cancelled attempts.
      return;
    }
    if (end.case === "response") {
      this.#queueEntry?.answered();
      this.#finish();
      this.#resolve(end.value);
      return;
    }
    const error = end.value;
    if (this.#queueEntry !== undefined && error.reason === "OUT_OF_ORDER" && !error.fromActor) {
      return Date.now() < this.#deadline ? this.#queueEntry.outOfOrder() : this.#onDeadline();
    }
    if (error.fromActor || error.retry === "never") {
      // Leave the queue even if the action requested a retry. The call has already run in its correct position, and its
      // retry may succeed only after a later call has run.
      this.#queueEntry?.answered();
      this.#queueEntry = undefined;
    }
    const retryable = this.#limits.retry && error.retry !== "never";
    this.#backoff ??= new Backoff(RETRY_BASE_MS, REFUSED_MAX_MS);
    const isUnavailable = error.code === Code.UNAVAILABLE && !error.fromActor;
    const delay = error.retryAfterMs + this.#backoff.next(isUnavailable ? RECONNECT_MAX_MS : Infinity);
    const inTime = Date.now() + delay < this.#giveUp;
    if (retryable && !inTime && error.reason === CONNECTION_LOST) {
      // The server never replied, so let the call fail at its deadline instead of with this error.
      this.#lastError = error;
      this.#queueEntry?.abandoned();
      return;
    }
    if (!retryable || !inTime) {
      this.#finish();
      this.#reject(this.#mayHaveRun ? afterPossibleRun(error) : error);
      return;
    }
    this.#mayHaveRun ||= error.retry === "same-id";
    this.#lastError = error;
    if (this.#queueEntry === undefined) {
      this.#retryTimer = setTimeout(() => this.#attempt(), delay);
    } else {
      this.#queueEntry.refused(delay);
    }
  }

  #onDeadline(): void {
    this.#cancel?.();
    this.#finish();
    const last = this.#lastError;
    const { requestId } = this.#attempts;
    const outcome = this.#wasSent
      ? "The action may have run; retry only with the same idempotency key."
      : "The call was not sent: earlier calls to the same actor were still being retried or awaited.";
    this.#reject(
      new CallboardError(
        Code.DEADLINE_EXCEEDED,
        "DEADLINE_EXCEEDED",
        `No reply within ${this.#limits.timeoutMs} ms. ${outcome}` +
          (last === undefined ? "" : ` The last attempt failed with ${last.reason}: ${last.message}`),
        { cause: last, metadata: requestId === "" ? {} : { request_id: requestId } },
      ),
    );
  }

  #finish(): void {
    this.#isOver = true;
    this.#queueEntry?.abandoned();
    clearTimeout(this.#timer);
    clearTimeout(this.#retryTimer);
    this.#removeAbortListener?.();
  }
}
