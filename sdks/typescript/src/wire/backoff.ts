/** Exponential backoff with full jitter, so that clients that lost the same server do not all reconnect at once. */
import { onAbort } from "../abort.js";

/**
 * The longest delay while a node is unavailable. A client with three addresses then finds a recovered node within a
 * second.
 */
export const RECONNECT_MAX_MS = 300;
/** The longest delay after a node has rejected a request, such as a call to a full mailbox. */
export const REFUSED_MAX_MS = 5_000;

/** Delays that grow from `baseMs` to `maxMs`. */
export class Backoff {
  readonly #baseMs: number;
  readonly #maxMs: number;
  #attempt = 0;

  constructor(baseMs: number, maxMs: number) {
    this.#baseMs = baseMs;
    this.#maxMs = maxMs;
  }

  /** Returns the next delay in milliseconds: a random value up to the current ceiling, which `maxMs` can lower. */
  next(maxMs = Infinity): number {
    const ceiling = Math.min(maxMs, this.#maxMs, this.#baseMs * 2 ** this.#attempt);
    this.#attempt = Math.min(this.#attempt + 1, 30);
    return Math.random() * ceiling;
  }

  /** Starts again from the base, after a success. */
  reset(): void {
    this.#attempt = 0;
  }
}

/** Waits for the delay, or until the signal is aborted. */
export function pause(delayMs: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      leaveSignal();
      resolve();
    };
    const timer = setTimeout(end, delayMs);
    const leaveSignal = onAbort(signal, end);
  });
}
